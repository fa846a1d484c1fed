/* With LD_PRELOAD, adds the seconds in the file $WORK/offset to a process's wall clock.
   The file is mapped, so a step reaches all processes at once. Go programs do not see it. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <fcntl.h>
#include <stdint.h>
#include <sys/mman.h>
#include <time.h>
#include <unistd.h>

static int (*true_clock)(clockid_t, struct timespec *);
static volatile int64_t *offset_s;

__attribute__((constructor)) static void map_offset(void) {
    int file = open("/dev/shm/work/offset", O_RDONLY);
    void *mapped = mmap(NULL, sizeof *offset_s, PROT_READ, MAP_SHARED, file, 0);
    if (mapped != MAP_FAILED) offset_s = mapped;
    close(file);
}

int clock_gettime(clockid_t clock, struct timespec *now) {
    if (!true_clock) true_clock = dlsym(RTLD_NEXT, "clock_gettime");
    int code = true_clock(clock, now);
    if (code == 0 && clock == CLOCK_REALTIME && offset_s) now->tv_sec += *offset_s;
    return code;
}
