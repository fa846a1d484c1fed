"""Makes all calls that sync files return at once, without a sync, in this process.

Written data is then only in the kernel's page cache. It survives the end of the process, even by
SIGKILL, but a power cut may lose it. So this is only for data that is deleted soon.

The kernel skips the system calls, also those of LevelDB (`syscalls.skip`).

Source: systemd-nspawn --suppress-sync does the same.
"""

from __future__ import annotations

from typing import Final

_SYNCS: Final = {"x86_64": (26, 74, 75, 162, 277, 306), "aarch64": (81, 82, 83, 84, 227, 267)}
"""The numbers of `msync`, `fsync`, `fdatasync`, `sync`, `sync_file_range` and `syncfs`."""


def skip_syncs() -> bool:
    """Let all calls of this thread that sync files return at once. False = the system refuses the
    filter, so files are synced."""
    from conclave import syscalls  # only few processes need ctypes

    return syscalls.skip(_SYNCS)
