"""Makes all calls that sync files return at once, without a sync, in this process.

Written data is then only in the kernel's page cache. It survives the end of the process, even by
SIGKILL, but a power cut may lose it. So this is only for data that is deleted soon.

A seccomp filter answers the system calls, also those of LevelDB. Threads and children that are
created later inherit it. They can gain no privileges any more: setuid programs run as this user.

Source: seccomp(2); systemd-nspawn --suppress-sync does the same.
"""

from __future__ import annotations

import os
from struct import Struct
from typing import Final

# From the kernel's headers: BPF instructions, offsets in `seccomp_data`, results of a filter, and
# arguments of prctl(2) and seccomp(2).
_INSTRUCTION: Final = Struct("=HBBI")
_LOAD, _EQUAL, _RETURN = 0x20, 0x15, 0x06
_NUMBER_AT, _MACHINE_AT = 0, 4
_ALLOW, _ANSWER_ZERO = 0x7FFF0000, 0x00050000
_SET_NO_NEW_PRIVILEGES, _SET_FILTER, _KEEP_SPECULATION = 38, 1, 4
_MACHINES: Final = {
    "x86_64": (0xC000003E, 317, (26, 74, 75, 162, 277, 306)),
    "aarch64": (0xC00000B7, 277, (81, 82, 83, 84, 227, 267)),
}
"""By machine: its AUDIT_ARCH value, the number of the system call `seccomp`, and the numbers of
`msync`, `fsync`, `fdatasync`, `sync`, `sync_file_range` and `syncfs`."""


def skip_syncs() -> bool:
    """Let all calls of this thread that sync files return at once. False = the system refuses the
    filter, so files are synced."""
    import ctypes  # only few processes need it

    if (machine := _MACHINES.get(os.uname().machine)) is None:
        return False
    architecture, seccomp, syncs = machine
    rules = [
        (_LOAD, 0, 0, _MACHINE_AT),
        (_EQUAL, 0, len(syncs) + 1, architecture),
        (_LOAD, 0, 0, _NUMBER_AT),
        *((_EQUAL, len(syncs) - place, 0, number) for place, number in enumerate(syncs)),
        (_RETURN, 0, 0, _ALLOW),
        (_RETURN, 0, 0, _ANSWER_ZERO),
    ]
    code = ctypes.create_string_buffer(b"".join(_INSTRUCTION.pack(*rule) for rule in rules))
    program = Struct("@HP").pack(len(rules), ctypes.addressof(code))
    system = ctypes.CDLL(None)
    if system.prctl(_SET_NO_NEW_PRIVILEGES, 1, 0, 0, 0) != 0:
        return False
    return bool(system.syscall(seccomp, _SET_FILTER, _KEEP_SPECULATION, program) == 0)
