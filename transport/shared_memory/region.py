"""A region: a file of fixed size that several processes map. Basis of `page` and `document`.

The supervisor reserves a region. Members and readers map it by path. The path may be a memfd of
another process (`/proc/<pid>/fd/<n>`), which leaves no file in /dev/shm and ends with the last
process that maps it. Python's `shared_memory` is not used, because its resource tracker removes a
segment as soon as any process that has attached to it ends.
"""

from __future__ import annotations

import errno
import fcntl
import mmap
import os

from conclave import syscalls
from conclave.transport.errors import TransportError

_FILL_BYTES = 1 << 20


class RegionUnusable(TransportError):
    """A region that cannot be mapped: missing, too small, or of another kind."""

    def __init__(self, path: str, fact: str) -> None:
        """`fact` says what is wrong with the region."""
        super().__init__(f"shared region {path}: {fact}")
        self.path = path


def reserve(file: str | int, size: int) -> None:
    """Allocate `size` zero bytes for a new file, given by path or descriptor.

    Setting only the size would reserve no memory: on a full tmpfs, the first access to a page then
    causes SIGBUS. A memfd is sealed, if possible, because access after a reduction of its size
    causes SIGBUS, too.

    Raises:
        OSError: ENOSPC if there is not enough memory, or the file cannot be created.
    """
    if isinstance(file, int):
        try:
            os.posix_fallocate(file, 0, size)
        except OSError as error:
            if error.errno == errno.ENOSPC:
                raise
            _fill(file, size)  # the system does not support the call here
        _seal(file)
        return
    descriptor = os.open(file, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600)
    try:
        reserve(descriptor, size)
    finally:
        os.close(descriptor)


def map_region(path: str, size_min: int, *, writable: bool) -> mmap.mmap:
    """Map a complete region. The mapping keeps no descriptor open.

    Raises:
        RegionUnusable: the file is missing, not accessible, or smaller than `size_min`.
    """
    try:
        descriptor = os.open(path, (os.O_RDWR if writable else os.O_RDONLY) | os.O_CLOEXEC)
    except OSError as error:
        raise RegionUnusable(path, os.strerror(error.errno or 0)) from error
    try:
        size = os.fstat(descriptor).st_size
        if size < size_min:
            raise RegionUnusable(path, f"{size} bytes instead of {size_min}")
        access = mmap.PROT_READ | (mmap.PROT_WRITE if writable else 0)
        return mmap.mmap(descriptor, size, mmap.MAP_SHARED, access)
    finally:
        os.close(descriptor)


def _fill(descriptor: int, size: int) -> None:
    start = 0
    while start < size:  # a write can be short at a limit; the next one then raises the error
        start += os.pwrite(descriptor, bytes(min(_FILL_BYTES, size - start)), start)


def _seal(descriptor: int) -> None:
    try:
        seals = fcntl.fcntl(descriptor, syscalls.F_GET_SEALS)
    except OSError:
        return  # a regular file: only memfds have seals
    if not seals & syscalls.F_SEAL_SEAL:
        wanted = syscalls.F_SEAL_SHRINK | syscalls.F_SEAL_GROW | syscalls.F_SEAL_SEAL
        fcntl.fcntl(descriptor, syscalls.F_ADD_SEALS, wanted)
