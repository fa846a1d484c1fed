"""Keeps LevelDB's background compaction and file deletion from blocking reads and writes.

LevelDB compacts on a thread of its own. Two things about it slow down all other threads:

- **Deletion.** LevelDB deletes old files while it holds the lock that every get and write takes.
  Freeing 16 MiB takes 10 to 140 ms on ext4 with `discard`. A file that is still open only loses its
  name. So this module keeps all files open and closes deleted ones on its own thread, which then
  waits for the file system.
- **Processor time.** A compaction runs long, and most often under load. It is not urgent, so its
  thread gets a lower priority.

Source: `DBImpl::DeleteObsoleteFiles` of LevelDB 1.22, which plyvel contains.
"""

import os
import resource
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Final

LOOK_INTERVAL_S: Final = 0.25
"""Time between two calls of `look`. Files that are created and deleted in between are not held."""
QUIET_INTERVAL_S: Final = 1.0
"""The same while nothing changes. Files are deleted only after megabytes of writes."""
NICENESS: Final = 10
"""Niceness added to LevelDB's thread. Each step is about a fifth less of a contested processor."""
_DESCRIPTORS_SHARE: Final = 8
"""Use at most one in this many file descriptors of the process. Clients need the others."""
_FILE_TIME_NS: Final = 20_000_000
"""More than the granularity of file times, which is a kernel tick."""
_FILES: Final = (".ldb", ".log")


class Background:
    """Holds the files of one database open and lowers the priority of LevelDB's thread.

    Create it before the database is opened: threads that exist by then are not LevelDB's.
    """

    def __init__(self, path: Path, *, lowers_priority: bool = True) -> None:
        """`path` is the directory of the database."""
        self._path = path
        self._lowers_priority = lowers_priority
        self._known = _thread_ids()
        """Threads that existed before the database, or whose priority is decided."""
        self._new: set[int] = set()
        """Threads that were not in `_known` at the last look."""
        self._held: dict[str, int] = {}
        """The descriptors of the open files, by name."""
        self._pauses = 0
        """The number of threads inside `holding_nothing`."""
        self._lock = threading.Lock()
        """Guards `_held` and `_pauses`."""
        self._seen_ns = 0
        """The directory's modification time at the last look, see `final_time`."""
        self._stopped = threading.Event()
        self._thread = threading.Thread(target=self._run, name="store-background", daemon=True)

    def start(self) -> None:
        """Start the thread. The database must be open."""
        self._thread.start()

    def close(self) -> None:
        """End the thread and close all files. Idempotent."""
        self._stopped.set()
        if self._thread.ident is not None:
            self._thread.join()
        while self._held:
            os.close(self._held.popitem()[1])

    def look(self) -> bool:
        """Lower the priority of LevelDB's thread, open new files and close deleted ones; False =
        nothing has changed.

        Raises:
            OSError: for example, no descriptor was free. The next look tries again.
        """
        changed_ns = os.stat(self._path).st_mtime_ns
        if changed_ns == self._seen_ns and not self._new:
            return False  # a compaction, for which LevelDB starts its thread, creates files
        if self._lowers_priority:
            self._lower_priority()
        with self._lock:
            if not self._pauses:
                self._keep_open(self._newest_files())
                self._seen_ns = final_time(changed_ns)
        return True

    @contextmanager
    def holding_nothing(self) -> Iterator[None]:
        """Let each deletion free its space at once, for a compaction on a low disk."""
        with self._lock:
            self._pauses += 1
            self._seen_ns = 0
            self._keep_open([])
        try:
            yield
        finally:
            with self._lock:
                self._pauses -= 1

    def _run(self) -> None:
        interval_s = LOOK_INTERVAL_S
        while not self._stopped.wait(interval_s):
            with suppress(OSError):
                interval_s = LOOK_INTERVAL_S if self.look() else QUIET_INTERVAL_S

    def _newest_files(self) -> list[str]:
        """The newest files, as many as may be open. New files are the ones that are deleted soon:
        all logs, and the tables of the upper levels."""
        most = resource.getrlimit(resource.RLIMIT_NOFILE)[0] // _DESCRIPTORS_SHARE
        names = (name for name in os.listdir(self._path) if name.endswith(_FILES))
        return sorted(names, key=lambda name: (len(name), name))[-most:]  # 999999 before 1000000

    def _keep_open(self, names: list[str]) -> None:
        """Hold exactly these files open. Closes first, to free descriptors."""
        for name in self._held.keys() - set(names):
            os.close(self._held.pop(name))
        for name in names:
            if name not in self._held:
                with suppress(FileNotFoundError):
                    self._held[name] = os.open(self._path / name, os.O_RDONLY | os.O_CLOEXEC)

    def _lower_priority(self) -> None:
        """Lower the priority of LevelDB's thread, which LevelDB starts at its first compaction.

        A new thread is judged only at the second look, when Python's and ZeroMQ's threads can be
        recognized. A mistake would last, because a priority cannot be raised again.
        """
        new = _thread_ids() - self._known
        settled = new & self._new
        self._new = new
        own = {thread.native_id for thread in threading.enumerate()} if settled else set()
        for thread in settled:
            self._known.add(thread)
            with suppress(OSError):  # it has ended
                if thread not in own and not _thread_name(thread).startswith(b"ZMQ"):
                    niceness = os.getpriority(os.PRIO_PROCESS, thread)
                    os.setpriority(os.PRIO_PROCESS, thread, niceness + NICENESS)


def final_time(changed_ns: int) -> int:
    """Return the time of a file's last change, or 0 if a further change could get the same time.

    File times are wall clock time. If the clock jumps, a caller may look once more than needed.
    """
    return changed_ns if abs(time.time_ns() - changed_ns) > _FILE_TIME_NS else 0


def _thread_ids() -> set[int]:
    return {int(thread) for thread in os.listdir("/proc/self/task")}


def _thread_name(thread: int) -> bytes:
    return Path(f"/proc/self/task/{thread}/comm").read_bytes()
