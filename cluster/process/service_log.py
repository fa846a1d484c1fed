"""The log of a service, and the times of its lines.

The service's program writes the log. Its runner, the parent process, records when the log grows.

    log          what the program prints, with or without times
    log.times    a pair (time, size of the log) for each growth
    log.old      the end of the log before it became too long, with log.old.times
"""

from __future__ import annotations

import os
import struct
import time
from bisect import bisect_right
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

LOG_BYTES_MAX = 64 << 20
"""A longer log is emptied. Its end is kept in a file beside it."""
LOG_BYTES_KEPT = 1 << 20
GROWTH = struct.Struct("<dQ")
"""Seconds since the epoch, and the size of the log in bytes at that time."""


class LogFile:
    """Records the growth of a log, and rotates it. Call `look` a few times a second."""

    def __init__(self, path: str) -> None:
        self._path = path
        self._size = -1
        with suppress(OSError):
            found = os.stat(path)
            earlier = GROWTH.pack(found.st_mtime, found.st_size)
            _write(f"{path}.times", earlier, os.O_APPEND)

    def look(self) -> None:
        """Note the time if the log has grown, and empty it if it is too long."""
        with suppress(OSError):  # a full disk, or a folder that was deleted
            size = os.stat(self._path).st_size
            if size != self._size:
                self._size = size
                _write(f"{self._path}.times", GROWTH.pack(time.time(), size), os.O_APPEND)
            if size > LOG_BYTES_MAX:
                self._rotate()

    def _rotate(self) -> None:
        """Keep the end of the log, and empty it. The program continues to write to it."""
        with open(self._path, "r+b") as log:
            start = log.seek(-LOG_BYTES_KEPT, os.SEEK_END)
            _write(f"{self._path}.old", log.read(), os.O_TRUNC)
            log.truncate(0)
        kept = (row for row in growth_of(Path(self._path)) if row[1] > start)
        rows = b"".join(GROWTH.pack(at, size - start) for at, size in kept)
        _write(f"{self._path}.old.times", rows, os.O_TRUNC)
        _write(f"{self._path}.times", b"", os.O_TRUNC)
        self._size = -1


def _write(path: str, content: bytes, mode: int) -> None:
    descriptor = os.open(path, os.O_WRONLY | os.O_CREAT | mode, 0o600)
    with open(descriptor, "wb") as file:
        file.write(content)


def parts_of(log: Path) -> Iterator[Path]:
    """The files of a log, oldest first."""
    yield log.with_name(f"{log.name}.old")
    yield log


def growth_of(log: Path) -> list[tuple[float, int]]:
    """When the log had which size; [] = it is no log of a service."""
    try:
        content = log.with_name(f"{log.name}.times").read_bytes()
    except OSError:
        return []
    return list(GROWTH.iter_unpack(content[: len(content) // GROWTH.size * GROWTH.size]))


class LineTimes:
    """When the lines of a log were written, to a fraction of a second."""

    def __init__(self, log: Path) -> None:
        self._rows = growth_of(log)
        self._sizes = [size for _, size in self._rows]

    def __bool__(self) -> bool:
        return bool(self._rows)

    def at(self, offset: int) -> float:
        """The time of the line that begins at an offset, in seconds since the epoch."""
        place = bisect_right(self._sizes, offset)
        return self._rows[place][0] if place < len(self._rows) else time.time()
