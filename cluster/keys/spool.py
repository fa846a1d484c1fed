"""A sequence of records that moves from memory to a temporary file when it grows."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from tempfile import SpooledTemporaryFile, gettempdir
from typing import Final, Generic, TypeVar

import msgspec

from conclave.cluster.directories.space import check_room, running_reserve
from conclave.cluster.model.errors import ClusterError

MEMORY_BYTES: Final = 32 << 20
CHUNK_BYTES: Final = 256 << 10
RECORD_BYTES: Final = 100
"""Memory for a record besides its key and value."""
T = TypeVar("T")


class Spool(Generic[T]):
    """Add all records, then read them in the same order. The file has no name.

    All methods may raise ClusterError if $TMPDIR has no room.
    """

    def __init__(self, kind: type[T], memory_bytes: int = MEMORY_BYTES) -> None:
        self._decoder = msgspec.msgpack.Decoder(list[kind])  # type: ignore[valid-type]
        self._memory_bytes = memory_bytes
        self._file = SpooledTemporaryFile(memory_bytes)  # noqa: SIM115  see `close`
        self._lengths: list[int] = []
        """Of the chunks in the file."""
        self._chunk: list[T] = []
        self._chunk_bytes = 0

    def add(self, record: T, size_bytes: int) -> None:
        self._chunk.append(record)
        self._chunk_bytes += size_bytes + RECORD_BYTES
        if self._chunk_bytes < CHUNK_BYTES:
            return
        encoded = msgspec.msgpack.encode(self._chunk)
        with _explained():
            if self._file.tell() + len(encoded) > self._memory_bytes:
                directory = Path(gettempdir())
                check_room(
                    "a copy of the keys", directory, len(encoded), running_reserve(directory)
                )
            self._file.write(encoded)
            self._file.flush()
        self._lengths.append(len(encoded))
        self._chunk, self._chunk_bytes = [], 0

    def __iter__(self) -> Iterator[T]:
        offset = 0
        for length in self._lengths:
            with _explained():
                self._file.seek(offset)
                encoded = self._file.read(length)
            offset += length
            yield from self._decoder.decode(encoded)
        yield from self._chunk

    def close(self) -> None:
        with suppress(OSError):
            self._file.close()


@contextmanager
def _explained() -> Iterator[None]:
    try:
        yield
    except OSError as error:
        text = f"cannot keep a copy of the keys in $TMPDIR: {error.strerror}"
        raise ClusterError(text, hint="export TMPDIR=DIR") from error
