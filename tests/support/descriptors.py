"""Checks that an object leaves its file descriptors alone after it has closed them.

The kernel gives the number of a closed descriptor to the next file that is opened. A second `close`
of that number raises no error: it closes that other file. ZeroMQ then aborts the process.
"""

from __future__ import annotations

import fcntl
import os
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from tempfile import TemporaryFile


@contextmanager
def descriptors_reused(close: Callable[[], object]) -> Iterator[None]:
    """Call `close`, and give the freed numbers to a file that the block must not close or write."""
    with TemporaryFile() as other:
        before = _open_descriptors()
        close()
        freed = before - _open_descriptors()
        assert freed, "no descriptor was closed"
        reused = {fcntl.fcntl(other, fcntl.F_DUPFD_CLOEXEC, number) for number in sorted(freed)}
        try:
            yield
        finally:
            intact = {number for number in reused if _is_same_file(number, other.fileno())}
            for number in intact:
                os.close(number)
        assert intact == reused, "a descriptor of another file was closed"
        assert os.fstat(other.fileno()).st_size == 0, "another file was written"


def _open_descriptors() -> set[int]:
    listed = os.listdir("/proc/self/fd")  # includes the descriptor of the listing itself
    return {int(name) for name in listed if os.path.lexists(f"/proc/self/fd/{name}")}


def _is_same_file(one: int, other: int) -> bool:
    try:
        return os.path.sameopenfile(one, other)
    except OSError:
        return False
