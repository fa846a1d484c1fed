"""Linux system calls and constants that Python does not always have. Every folder may import this.

The Pythons of conda-forge and uv are built against an old libc. They lack names such as
`os.pidfd_open`, although the running kernel has the call. Each function here is Python's own if
Python has it, and calls the kernel by number otherwise. Both raise OSError. `make check` bans
Python's names in all other modules.

Sources: syscall(2), seccomp(2), and the kernel's headers unistd.h, fcntl.h, memfd.h, mount.h,
prctl.h, tcp.h and wait.h.
"""

from __future__ import annotations

import ctypes
import errno
import os
import signal
import struct
import sys
from collections.abc import Callable, Mapping, Sequence
from typing import Final

MFD_CLOEXEC: Final = 1
MFD_ALLOW_SEALING: Final = 2
EFD_CLOEXEC: Final = os.O_CLOEXEC
EFD_NONBLOCK: Final = os.O_NONBLOCK
F_ADD_SEALS: Final = 1033
F_GET_SEALS: Final = 1034
F_SEAL_SEAL: Final = 1
F_SEAL_SHRINK: Final = 2
F_SEAL_GROW: Final = 4
P_PIDFD: Final = 3
TCP_NOTSENT_LOWAT: Final = 25

_PR_SET_PDEATHSIG: Final = 1
_PR_SET_CHILD_SUBREAPER: Final = 36
_AT_FDCWD: Final = -100
_AT_RECURSIVE: Final = 0x8000
_MOUNT_ATTR_RDONLY: Final = 1
_SHARED_NUMBERS: Final = {"pidfd_send_signal": 424, "pidfd_open": 434, "mount_setattr": 442}
_NUMBERS: Final = {
    "x86_64": {"eventfd2": 290, "memfd_create": 319, **_SHARED_NUMBERS},
    "aarch64": {"eventfd2": 19, "memfd_create": 279, **_SHARED_NUMBERS},
}
# BPF instructions, offsets in `seccomp_data`, results of a filter, and arguments of prctl(2) and
# seccomp(2).
_INSTRUCTION: Final = struct.Struct("=HBBI")
_LOAD, _EQUAL, _RETURN = 0x20, 0x15, 0x06
_NUMBER_AT, _MACHINE_AT = 0, 4
_ALLOW, _ANSWER_ZERO = 0x7FFF0000, 0x00050000
_SET_NO_NEW_PRIVILEGES, _SET_FILTER, _KEEP_SPECULATION = 38, 1, 4
_SECCOMP: Final = {"x86_64": (0xC000003E, 317), "aarch64": (0xC00000B7, 277)}
"""By machine: its AUDIT_ARCH value, and the number of the system call `seccomp`."""
_libc: Final = ctypes.CDLL(None, use_errno=True)


def _syscall(name: str, *arguments: int | bytes) -> int:
    machine = os.uname().machine
    # A 32-bit Python on a 64-bit kernel has other numbers than the machine's name suggests.
    if machine not in _NUMBERS or sys.maxsize < 2**32:
        raise OSError(errno.ENOSYS, f"this Python was built without {name}")
    words = [
        each if isinstance(each, bytes) else ctypes.c_long(each)
        for each in (_NUMBERS[machine][name], *arguments)
    ]
    return _checked(_libc.syscall(*words))


def _checked(result: int) -> int:
    if result < 0:
        code = ctypes.get_errno()
        raise OSError(code, os.strerror(code))
    return result


def _pidfd_open(pid: int) -> int:
    return _syscall("pidfd_open", pid, 0)


def _pidfd_send_signal(pidfd: int, number: int) -> None:
    _syscall("pidfd_send_signal", pidfd, number, 0, 0)


def _memfd_create(name: str, flags: int = MFD_CLOEXEC) -> int:
    return _syscall("memfd_create", os.fsencode(name), flags)


def _eventfd(initial: int, flags: int = EFD_CLOEXEC) -> int:
    return _syscall("eventfd2", initial, flags)


def _eventfd_read(descriptor: int) -> int:
    return int.from_bytes(os.read(descriptor, 8), sys.byteorder)


def _eventfd_write(descriptor: int, value: int) -> None:
    os.write(descriptor, value.to_bytes(8, sys.byteorder))


pidfd_open: Callable[[int], int] = getattr(os, "pidfd_open", _pidfd_open)
pidfd_send_signal: Callable[[int, int], None] = getattr(
    signal, "pidfd_send_signal", _pidfd_send_signal
)
memfd_create: Callable[..., int] = getattr(os, "memfd_create", _memfd_create)
eventfd: Callable[..., int] = getattr(os, "eventfd", _eventfd)
eventfd_read: Callable[[int], int] = getattr(os, "eventfd_read", _eventfd_read)
eventfd_write: Callable[[int, int], None] = getattr(os, "eventfd_write", _eventfd_write)


def die_with_parent(number: int = signal.SIGKILL) -> None:
    """Let the kernel kill this process when the thread that has created it ends, if it allows."""
    _libc.prctl(_PR_SET_PDEATHSIG, number, 0, 0, 0)


def adopt_orphans() -> None:
    """Become the parent of descendants whose own parent ends, if the kernel allows."""
    _libc.prctl(_PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0)


def skip(numbers_by_machine: Mapping[str, Sequence[int]]) -> bool:
    """Let these system calls of this thread succeed without any effect. False = the system refuses.

    Threads and children that are created later inherit the seccomp filter. They can gain no
    privileges any more: setuid programs run as this user.
    """
    if (machine := os.uname().machine) not in _SECCOMP:
        return False
    (architecture, seccomp), numbers = _SECCOMP[machine], numbers_by_machine[machine]
    rules = [
        (_LOAD, 0, 0, _MACHINE_AT),
        (_EQUAL, 0, len(numbers) + 1, architecture),
        (_LOAD, 0, 0, _NUMBER_AT),
        *((_EQUAL, len(numbers) - place, 0, number) for place, number in enumerate(numbers)),
        (_RETURN, 0, 0, _ALLOW),
        (_RETURN, 0, 0, _ANSWER_ZERO),
    ]
    code = ctypes.create_string_buffer(b"".join(_INSTRUCTION.pack(*rule) for rule in rules))
    program = struct.pack("@HP", len(rules), ctypes.addressof(code))
    if _libc.prctl(_SET_NO_NEW_PRIVILEGES, 1, 0, 0, 0) != 0:
        return False
    return bool(_libc.syscall(seccomp, _SET_FILTER, _KEEP_SPECULATION, program) == 0)


def unshare(flags: int) -> None:
    """Move this thread into new namespaces."""
    _checked(_libc.unshare(flags))


def mount(
    source: str | os.PathLike[str], target: str | os.PathLike[str], kind: str, flags: int
) -> None:
    """Mount a file system of a kind, or with other flags a file or directory."""
    names = map(os.fsencode, (source, target, kind))
    _checked(_libc.mount(*names, ctypes.c_ulong(flags), None))


def make_read_only(target: str | os.PathLike[str]) -> None:
    """Make a mount and all mounts below it read-only. This needs Linux 5.12."""
    attributes = struct.pack("4Q", _MOUNT_ATTR_RDONLY, 0, 0, 0)
    path = os.fsencode(target)
    _syscall("mount_setattr", _AT_FDCWD, path, _AT_RECURSIVE, attributes, len(attributes))
