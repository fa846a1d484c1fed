"""A temporary file on the data disk, which exists only while the disk can spare it."""

from __future__ import annotations

import os
from collections.abc import Callable
from contextlib import suppress
from tempfile import TemporaryFile
from threading import Thread
from typing import IO

from conclave.store.room import Room

LARGE_FILE_BYTES = 8 << 20
"""The kernel takes long to free a larger file, so another thread closes it."""


class Spool:
    """Holds bytes while the disk has room. It never raises an error of the disk, but discards all
    bytes.

    The file uses at most half of the space above the reserve, because the client may save its copy
    on the same disk.
    """

    def __init__(self, room: Room | None = None) -> None:
        """Without `room`, the spool is discarded from the start."""
        self._file: IO[bytes] | None = None
        self._size = 0
        self._spare_bytes: Callable[[], int] = lambda: 0
        if room is not None:
            reserve = room.reserve_bytes()
            self._spare_bytes = lambda: room.free_bytes() - reserve
            with suppress(OSError):
                self._file = TemporaryFile(buffering=0, dir=room.path.parent)  # noqa: SIM115

    @property
    def is_discarded(self) -> bool:
        """Whether the bytes are gone."""
        return self._file is None

    def append(self, data: bytes | bytearray) -> None:
        """Add bytes at the end."""
        if self._file is not None and self._spare_bytes() >= self._size + 2 * len(data):
            self._size += len(data)
            with suppress(OSError):
                if self._file.write(data) == len(data):
                    return
        self.discard()

    def read(self, offset: int, bytes_max: int) -> bytes:
        """The bytes from `offset` on, which is below the size; b"" = they are discarded."""
        if self._file is not None:
            with suppress(OSError):
                if data := os.pread(self._file.fileno(), bytes_max, offset):
                    return data
        self.discard()
        return b""

    def check_room(self) -> None:
        """Discard the bytes if other writers have used the space meanwhile."""
        if self._file is not None and self._spare_bytes() < 0:
            self.discard()

    def discard(self) -> None:
        """Delete the file. Idempotent."""
        file, self._file = self._file, None
        if file is None:
            return
        if self._size > LARGE_FILE_BYTES:
            with suppress(RuntimeError):  # no thread is available
                Thread(target=_close, args=(file,), name="spool-closer", daemon=True).start()
                return
        _close(file)


def _close(file: IO[bytes]) -> None:
    with suppress(OSError):  # a network file system reports a failed write only now
        file.close()
