"""Copies a snapshot from a stream, gzip or ZIP to a temporary file, without compression.

A small file can unpack to any size. A database begins with its size, so other content, and a
database that does not fit on the disk, are refused before the first byte is written.
"""

from __future__ import annotations

import errno
import gzip
import zlib
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from tempfile import TemporaryFile, gettempdir
from typing import IO, Final

from conclave import progress
from conclave.node.errors import ConfigError
from conclave.store.bolt.reader import newest_meta
from conclave.store.errors import Damaged
from conclave.store.space import RESERVE_BYTES_MIN, free_bytes
from conclave.wording import format_needed

GZIP: Final = b"\x1f\x8b"
GZIP_ERRORS: Final = (gzip.BadGzipFile, EOFError, zlib.error)
ZIP: Final = b"PK\x03\x04"
AGE: Final = b"age-encr"
OTHER_COMPRESSIONS: Final = {b"\x28\xb5\x2f\xfd": "zstd", b"\xfd7zXZ": "xz", b"BZh": "bzip2"}
MAGIC_BYTES: Final = 8
PIECE_BYTES: Final = 1 << 20
DATABASE_BYTES_MAX: Final = 128 << 30
"""Sixteen times the largest database that etcd recommends."""
UNUSED_BYTES_MAX: Final = 64 << 20
"""bbolt grows its file ahead of its pages. A copy may have twice their size, and this much more."""
COPYING: Final = "reading the snapshot"
"""The activity that writes a temporary copy. Its total tells how much space that needs."""


class Compressed(ConfigError):
    """The file is compressed by another program than gzip or zip."""

    def __init__(self, name: str, program: str) -> None:
        super().__init__(
            f"{name} is compressed with {program}, but only gzip and ZIP are supported"
        )
        self.program = program


class Encrypted(ConfigError):
    """The file is encrypted with age."""


class NoCopy(ConfigError):
    """A temporary copy cannot be written. The snapshot itself may be intact."""

    def __init__(self, name: str, directory: Path | None, error: OSError) -> None:
        super().__init__(f"cannot copy {name} to {directory or '$TMPDIR'}: {error.strerror}")
        self.error = error


def is_packed(start: bytes, name: str) -> bool:
    """Whether a file with these first `MAGIC_BYTES` has to be unpacked.

    Raises:
        Compressed, Encrypted: another program has to do that.
    """
    for magic, program in OTHER_COMPRESSIONS.items():
        if start.startswith(magic):
            raise Compressed(name, program)
    if start.startswith(AGE):
        raise Encrypted(f"{name} is encrypted")
    return start.startswith((GZIP, ZIP))


@contextmanager
def plain_copy(stream: IO[bytes], name: str, directory: Path | None) -> Iterator[IO[bytes]]:
    """As `unpack`, into a file without a name. `directory`: None = $TMPDIR."""
    with ExitStack() as stack:
        with _copying(name, directory):
            file = stack.enter_context(TemporaryFile(dir=directory, buffering=0))
        unpack(stream, name, file, directory)
        yield file


def unpack(stream: IO[bytes], name: str, file: IO[bytes], directory: Path | None) -> None:
    """Read a stream to its end, into an unbuffered file on the disk of a directory.

    The copy never fills the disk. To leave the members their reserve, listen to `COPYING`.

    Raises:
        ConfigError: the stream is not a database, or it cannot be copied.
        OSError: it cannot be read.
    """
    pieces = _unpacked(stream, name)
    piece = next(pieces, b"")
    size, done = _database_bytes(piece, name), 0
    while piece:
        total = max(size, done + len(piece))
        if total > 2 * size + UNUSED_BYTES_MAX:
            raise ConfigError(f"{name} continues far beyond the end of its database")
        progress.report(COPYING, done, total)
        check_room(name, directory, total - done + RESERVE_BYTES_MIN)
        done += len(piece)
        with _copying(name, directory):
            while piece:
                piece = piece[file.write(piece) :]
        piece = next(pieces, b"")


def check_room(name: str, directory: Path | None, needed_bytes: int) -> None:
    """Raise `NoCopy` if the directory of a copy has less space."""
    with _copying(name, directory):
        if (free := free_bytes(directory or Path(gettempdir()))) < needed_bytes:
            text = f"{free >> 20} MiB are free, but {format_needed(needed_bytes)} are needed"
            raise OSError(errno.ENOSPC, text)


class _Rewound:
    """A stream whose first bytes were read already. A pipe cannot seek."""

    def __init__(self, start: bytes, rest: IO[bytes]) -> None:
        self._start = start
        self._rest = rest

    def read(self, size: int, /) -> bytes:
        taken, self._start = self._start[:size], self._start[size:]
        return taken + self._rest.read(size - len(taken))

    def seek(self, offset: int, /) -> int:
        raise OSError(errno.ESPIPE, "a stream cannot seek")


def _unpacked(stream: IO[bytes], name: str) -> Iterator[bytes]:
    start = stream.read(MAGIC_BYTES)
    if start.startswith(ZIP):
        yield from _unzipped(stream, name)
        return
    whole = _Rewound(start, stream)
    plain = gzip.GzipFile(fileobj=whole, mode="rb") if is_packed(start, name) else whole
    try:
        while piece := plain.read(PIECE_BYTES):
            yield piece
    except GZIP_ERRORS as error:
        raise ConfigError(f"{name} is corrupt: gzip: {error}") from error


def _unzipped(file: IO[bytes], name: str) -> Iterator[bytes]:
    """k3s and RKE2 pack only the snapshot. RKE adds the state of its cluster."""
    from zipfile import BadZipFile, ZipFile  # few files need it

    if not file.seekable():
        raise ConfigError(f"{name} is a ZIP file, which cannot be read from a pipe; name the file")
    try:
        with ZipFile(file) as archive:
            members = [each for each in archive.infolist() if _is_database(archive.open(each))]
            if len(members) != 1:
                count = len(members) or "no"
                raise ConfigError(
                    f"{name} is a ZIP file with {count} etcd snapshots; unzip it first"
                )
            with archive.open(members[0]) as plain:
                while piece := plain.read(PIECE_BYTES):
                    yield piece
    except (BadZipFile, EOFError, zlib.error, RuntimeError) as error:  # the last for a password
        raise ConfigError(f"cannot unpack the ZIP file {name}: {error}") from error


def _is_database(content: IO[bytes]) -> bool:
    with content, suppress(Damaged):
        newest_meta(content.read(PIECE_BYTES))
        return True
    return False


def _database_bytes(first_piece: bytes, name: str) -> int:
    if not first_piece:
        raise ConfigError(f"{name} is empty")
    try:
        size = newest_meta(first_piece).used_bytes
    except Damaged as damage:
        raise ConfigError(f"{name} is not an etcd snapshot: {damage.what}") from damage
    if size > DATABASE_BYTES_MAX:
        raise ConfigError(f"{name} is larger than {DATABASE_BYTES_MAX >> 30} GiB")
    return size


@contextmanager
def _copying(name: str, directory: Path | None) -> Iterator[None]:
    try:
        yield
    except OSError as error:
        raise NoCopy(name, directory, error) from error
