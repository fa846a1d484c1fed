"""A program whose kernel refuses some system calls, as containers, gVisor and WSL do.

    python -m tests.support.refusal EPERM memfd_create,prctl conclave up

The filter is seccomp's, as theirs is. It holds for the program and all that it starts.

Source: seccomp(2), and `struct sock_filter` in linux/filter.h.
"""

from __future__ import annotations

import ctypes
import errno
import os
import platform
import struct
import sys
from collections.abc import Iterable
from typing import Final

NUMBERS: Final = {
    "madvise": 28,
    "mincore": 27,
    "socket": 41,
    "setpriority": 141,
    "getpriority": 140,
    "sched_setparam": 142,
    "sched_getparam": 143,
    "sched_setscheduler": 144,
    "sched_getscheduler": 145,
    "sched_get_priority_max": 146,
    "sched_get_priority_min": 147,
    "mlock": 149,
    "prctl": 157,
    "setrlimit": 160,
    "sched_setaffinity": 203,
    "sched_getaffinity": 204,
    "fadvise64": 221,
    "waitid": 247,
    "ioprio_set": 251,
    "sync_file_range": 277,
    "fallocate": 285,
    "eventfd2": 290,
    "prlimit64": 302,
    "sched_setattr": 314,
    "getrandom": 318,
    "memfd_create": 319,
    "membarrier": 324,
    "copy_file_range": 326,
    "statx": 332,
    "rseq": 334,
    "pidfd_send_signal": 424,
    "io_uring_setup": 425,
    "pidfd_open": 434,
    "clone3": 435,
    "close_range": 436,
    "epoll_pwait2": 441,
}
"""Of x86-64."""
POSSIBLE: Final = platform.machine() == "x86_64"
PR_SET_NO_NEW_PRIVS, PR_SET_SECCOMP, SECCOMP_MODE_FILTER = 38, 22, 2
LOAD, JUMP_IF_EQUAL, RETURN = 0x20, 0x15, 0x06
ALLOW, REFUSE = 0x7FFF0000, 0x00050000
NUMBER, SECOND_ARGUMENT = 0, 24
"""Offsets in `struct seccomp_data`."""


def refuse(calls: Iterable[str], error: int) -> None:
    """Have the kernel answer these calls of this process and of its children with an error.

    `call=3` means only those whose second argument is 3.
    """
    rules = []
    for call in calls:
        name, _, second = call.partition("=")
        only = [(LOAD, 0, 0, SECOND_ARGUMENT), (JUMP_IF_EQUAL, 0, 1, int(second))] if second else []
        rules += [
            (LOAD, 0, 0, NUMBER),
            (JUMP_IF_EQUAL, 0, 1 + len(only), NUMBERS[name]),
            *only,
            (RETURN, 0, 0, REFUSE | error),
        ]
    rules.append((RETURN, 0, 0, ALLOW))
    code = ctypes.create_string_buffer(b"".join(struct.pack("=HBBI", *rule) for rule in rules))
    program = struct.pack("@HP", len(rules), ctypes.addressof(code))
    library = ctypes.CDLL(None, use_errno=True)
    if library.prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) or library.prctl(
        PR_SET_SECCOMP, SECCOMP_MODE_FILTER, program, 0, 0
    ):
        raise OSError(ctypes.get_errno(), "no filter")


if __name__ == "__main__":
    refuse(sys.argv[2].split(","), getattr(errno, sys.argv[1]))
    os.execvp(sys.argv[3], sys.argv[3:])
