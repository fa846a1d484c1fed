"""Copies a snapshot from a stream to a temporary file, without the layers around it.

    first bytes ─► gzip, zstd, xz, bzip2, age ─► its content ─┐
         ▲     ├─► tar, ZIP ───────────────────► each file ───┤
         │     └─► anything else is a part                    │
         └────────────────────────────────────────────────────┘

Exactly one part must be a snapshot. A small file can unpack to any size. A database begins with
its size, so other content, and a database that does not fit on the disk, are refused before the
first byte is written. Only age and a ZIP file in a stream need a temporary file of their own.
"""

from __future__ import annotations

import errno
import sys
import zlib
from collections.abc import Callable, Generator, Iterator
from contextlib import ExitStack, closing, contextmanager
from importlib import import_module
from pathlib import Path
from tempfile import TemporaryFile, gettempdir
from typing import IO, Any, Final, NamedTuple, Protocol, cast

from conclave import progress
from conclave.node.errors import ConfigError
from conclave.node.storage import snapshot_formats as formats
from conclave.node.storage.snapshot_formats import Encrypted, NotSnapshot, Unusable
from conclave.store.bolt.reader import newest_meta
from conclave.store.errors import Damaged
from conclave.store.space import RESERVE_BYTES_MIN, free_bytes
from conclave.wording import format_needed, listed

PIECE_BYTES: Final = 1 << 20
DATABASE_BYTES_MAX: Final = 128 << 30
"""Sixteen times the largest database that etcd recommends."""
UNUSED_BYTES_MAX: Final = 64 << 20
"""bbolt grows its file ahead of its pages. A copy may have twice their size, and this much more."""
LAYERS_MAX: Final = 8
MEMBERS_MAX: Final = 100_000
"""Of all archives in one file."""
LISTED_MAX: Final = 10
ZSTD: Final = "compression.zstd" if sys.version_info >= (3, 14) else "backports.zstd"
ZSTD_WINDOW_BITS: Final = 31
"""As `zstd --long=31` writes it."""
COPYING: Final = "reading the snapshot"
"""The activity that writes a temporary copy. Its total tells how much space that needs."""


class NoCopy(Unusable):
    """A temporary copy cannot be written."""

    def __init__(self, name: str, directory: Path | None, error: OSError) -> None:
        text = f"cannot copy {name} to {directory or '$TMPDIR'}: {error.strerror}"
        super().__init__(text, "export TMPDIR=DIR")
        self.error = error


class Readable(Protocol):
    def read(self, size: int, /) -> bytes: ...


class Writable(Protocol):
    def write(self, piece: bytes, /) -> int: ...


Decrypt = Callable[[Readable, Writable, str], None]
"""Decrypts a stream of age with some name. It raises `ConfigError` only for damage."""


class Layer:
    """A stream whose first bytes are known, although a pipe cannot seek."""

    def __init__(
        self, stream: Readable, corrupt: str = "", errors: tuple[type[Exception], ...] = ()
    ) -> None:
        """The `errors` of its reads become a `ConfigError` that begins with `corrupt`."""
        self._stream, self._corrupt, self._errors = stream, corrupt, errors
        self.failure: BaseException | None = None
        """It is raised again, because the libraries around this layer may hide it."""
        self.start = self.unread = self._read(formats.START_BYTES)

    def read(self, size: int, /) -> bytes:
        if not self.unread:
            return self._read(size)
        taken, self.unread = self.unread[:size], self.unread[size:]
        return taken + self._read(size - len(taken)) if len(taken) < size else taken

    def _read(self, size: int) -> bytes:
        if self.failure is None:
            try:
                return self._stream.read(size)
            except BaseException as error:
                is_damage = isinstance(error, self._errors) and not getattr(error, "errno", None)
                self.failure = ConfigError(f"{self._corrupt}: {error}") if is_damage else error
        raise self.failure


class _Copy:
    """Writes to an unbuffered file, and never fills the disk."""

    def __init__(self, file: IO[bytes], name: str, directory: Path | None, size: int = 0) -> None:
        self.file, self._name, self._directory, self._size = file, name, directory, size
        self.done = self._checked = 0
        self.failure: BaseException | None = None
        """As in `Layer`."""

    def write(self, piece: bytes, /) -> int:
        try:
            if (end := self.done + len(piece)) > self._checked:
                self._check_room(end)
            with _copying(self._name, self._directory):
                while self.done < end:
                    self.done += self.file.write(piece[self.done - end :])
        except BaseException as error:
            self.failure = error
            raise
        return len(piece)

    def _check_room(self, end: int) -> None:
        if end > 2 * DATABASE_BYTES_MAX:
            raise _too_large(self._name)
        self._checked = max(end, self.done + PIECE_BYTES)
        total = max(self._size, end if self._size else self._checked)
        progress.report(COPYING, self.done, total)
        check_room(self._name, self._directory, total - self.done + RESERVE_BYTES_MIN)


class _Part(NamedTuple):
    """A file without layers. It can be read until the next one is taken."""

    member: str | None
    """Its path in the innermost archive; None = it is in none."""
    name: str
    content: Layer | ConfigError
    """A database, or why it cannot be read as one."""
    is_blank: bool = False
    """It is empty, or begins with zeros."""

    @property
    def may_be_snapshot(self) -> bool:
        is_other = self.is_blank or isinstance(self.content, NotSnapshot)
        return not is_other or formats.is_named_like_snapshot(self.member or "")


class _Unwrapping:
    """The parts of one file."""

    def __init__(self, directory: Path | None, decrypt: Decrypt | None) -> None:
        self._directory, self._decrypt = directory, decrypt
        self._members = self._skipped_bytes = 0
        self.later_changes: str | None = None

    def parts(self, stream: IO[bytes], name: str) -> Generator[_Part, None, None]:
        return self._parts(Layer(stream), stream if stream.seekable() else None, name, None, 0)

    def _parts(
        self, layer: Layer, file: IO[bytes] | None, name: str, member: str | None, depth: int
    ) -> Generator[_Part, None, None]:
        """`file` has the same content as `layer`, and can seek."""
        with ExitStack() as files:
            while kind := formats.layer_of(layer.start):
                if (depth := depth + 1) > LAYERS_MAX:
                    raise Unusable(f"{name} has more than {LAYERS_MAX} layers")
                if kind == "tar":
                    yield from self._of_members(self._in_tar(layer, name), name, depth)
                    return
                if kind == "ZIP":
                    file = file or self._spooled(layer, name, files, _copy_stream)
                    yield from self._of_members(_in_zip(file, name), name, depth)
                    return
                if kind != "age":
                    layer, file = _decompressed(kind, layer, name), None
                elif self._decrypt is None:
                    raise Encrypted(name)
                else:
                    layer.unread = layer.unread.lstrip()  # age permits that before its armor
                    layer = Layer(file := self._spooled(layer, name, files, self._decrypt))
            if formats.is_database(layer.start):
                yield _Part(member, name, layer)
            else:
                refusal = formats.refusal_of(layer.start, name, is_outermost=not depth)
                yield _Part(member, name, refusal, is_blank=not any(layer.start[:512]))

    def _of_members(
        self, members: Iterator[tuple[str, Layer | None]], archive: str, depth: int
    ) -> Iterator[_Part]:
        for path, layer in members:
            self._members += 1
            if self._members > MEMBERS_MAX:
                raise Unusable(f"{archive} has more than {MEMBERS_MAX:,} files")
            self.later_changes = self.later_changes or formats.later_changes_in(path)
            if layer is None:
                continue
            name = f"{path} in {archive}"
            try:
                yield from self._parts(layer, None, name, path, depth)
            except ConfigError as error:
                if layer.failure or isinstance(error, NoCopy):
                    raise
                yield _Part(path, name, error)

    def _in_tar(self, layer: Layer, name: str) -> Iterator[tuple[str, Layer | None]]:
        """Each entry, with its content if it is a regular file."""
        import tarfile  # few files need it

        corrupt, stream = f"{name} is corrupt: tar", cast("IO[bytes]", layer)
        try:
            with tarfile.open(fileobj=stream, mode="r|", bufsize=1 << 16) as archive:
                for each in archive:
                    file = archive.extractfile(each) if each.isfile() else None
                    content = Layer(file, corrupt, (tarfile.TarError,)) if file else None
                    yield each.name, content
                    if content:
                        self._skip(content, name)
        except tarfile.TarError as error:
            raise layer.failure or ConfigError(f"{corrupt}: {error}") from error
        self._skip(layer, name)  # the layers around it have their checksums at the end

    def _skip(self, layer: Layer, name: str) -> None:
        while piece := layer.read(PIECE_BYTES):
            self._skipped_bytes += len(piece)
            if self._skipped_bytes > DATABASE_BYTES_MAX:
                raise _too_large(name)
            progress.report("searching the archive", self._skipped_bytes)

    def _spooled(self, layer: Layer, name: str, files: ExitStack, write: Decrypt) -> IO[bytes]:
        """A temporary file with what a function makes of a layer."""
        copy = _Copy(files.enter_context(_temporary(name, self._directory)), name, self._directory)
        try:
            write(layer, copy, name)
        finally:
            if failure := layer.failure or copy.failure:
                raise failure
        copy.file.seek(0)
        return files.enter_context(open(copy.file.fileno(), "rb", closefd=False))


@contextmanager
def plain_copy(
    stream: IO[bytes], name: str, directory: Path | None, decrypt: Decrypt | None = None
) -> Iterator[IO[bytes]]:
    """As `unpack`, into a file without a name. `directory`: None = $TMPDIR."""
    with _temporary(name, directory) as file:
        unpack(stream, name, file, directory, decrypt)
        yield file


def unpack(
    stream: IO[bytes],
    name: str,
    file: IO[bytes],
    directory: Path | None,
    decrypt: Decrypt | None = None,
) -> None:
    """Read a stream to its end, into an unbuffered file on the disk of a directory.

    The copy never fills the disk. To leave the members their reserve, listen to `COPYING`.

    Raises:
        ConfigError: the stream does not have exactly one database, or that cannot be copied.
        OSError: it cannot be read.
    """
    unwrapping, found, error = _Unwrapping(directory, decrypt), list[str](), None
    with closing(unwrapping.parts(stream, name)) as parts:
        for part in (each for each in parts if each.member is None or each.may_be_snapshot):
            if isinstance(part.content, ConfigError):
                error = part.content
            elif not found:
                _copy_database(part.content, part.name, file, directory)
            found.append(part.member or name)
    if unwrapping.later_changes and found:
        raise Unusable(
            f"{name} also has {unwrapping.later_changes}, so its snapshot may lack later writes",
            "unpack it, and name that directory, or the snapshot alone",
        )
    if len(found) > 1:
        members = found[:LISTED_MAX]
        members += [f"{len(found) - LISTED_MAX} more"] if len(found) > LISTED_MAX else []
        text = f"{name} has {len(found)} files that may be snapshots: {listed(members)}"
        raise Unusable(text, "unpack it, and name one of them")
    if not found:
        raise NotSnapshot(name, "it is an archive without one")
    if error:
        raise error


def may_have_snapshot(
    stream: IO[bytes], name: str, directory: Path | None, decrypt: Decrypt | None
) -> bool:
    """False if a stream certainly has no snapshot. Raises `OSError` or `NoCopy`."""
    try:
        with closing(_Unwrapping(directory, decrypt).parts(stream, name)) as parts:
            return any(each.may_be_snapshot for each in parts)
    except NoCopy:
        raise
    except ConfigError:
        return True


def check_room(name: str, directory: Path | None, needed_bytes: int) -> None:
    """Raise `NoCopy` if the directory of a copy has less space."""
    with _copying(name, directory):
        if (free := free_bytes(directory or Path(gettempdir()))) < needed_bytes:
            text = f"{free >> 20} MiB are free, but {format_needed(needed_bytes)} are needed"
            raise OSError(errno.ENOSPC, text)


def _copy_database(layer: Layer, name: str, file: IO[bytes], directory: Path | None) -> None:
    try:
        size = newest_meta(layer.start).used_bytes
    except Damaged as damage:
        raise ConfigError(f"{name} is not an etcd snapshot: {damage.what}") from damage
    if size > DATABASE_BYTES_MAX:
        raise _too_large(name)
    copy = _Copy(file, name, directory, size)
    while piece := layer.read(PIECE_BYTES):
        if copy.done + len(piece) > 2 * size + UNUSED_BYTES_MAX:
            raise ConfigError(f"{name} continues far beyond the end of its database")
        copy.write(piece)


def _copy_stream(source: Readable, target: Writable, _name: str) -> None:
    while piece := source.read(PIECE_BYTES):
        target.write(piece)


def _decompressed(kind: str, layer: Layer, name: str) -> Layer:
    """The libraries are imported here, because a build of Python may lack some."""
    source: Any = layer
    errors: tuple[type[Exception], ...] = (EOFError, OSError, zlib.error)
    try:
        if kind == "gzip":
            import gzip

            content: Readable = gzip.GzipFile(fileobj=source, mode="rb")
        elif kind == "bzip2":
            import bz2

            content = bz2.BZ2File(source)
        elif kind == "xz":
            import lzma

            content, errors = lzma.LZMAFile(source), (EOFError, lzma.LZMAError)  # noqa: SIM115
        else:
            zstd = import_module(ZSTD)
            window = {zstd.DecompressionParameter.window_log_max.value: ZSTD_WINDOW_BITS}
            content, errors = zstd.ZstdFile(source, options=window), (EOFError, zstd.ZstdError)
    except ImportError as error:
        text = f"{name} is compressed with {kind}, but this Python lacks the module {error.name}"
        raise Unusable(text) from error
    return Layer(content, f"{name} is corrupt: {kind}", errors)


def _in_zip(file: IO[bytes], name: str) -> Iterator[tuple[str, Layer | None]]:
    """As `_in_tar`. k3s and RKE2 pack only the snapshot. RKE adds the state of its cluster."""
    from zipfile import BadZipFile, ZipFile  # few files need it

    corrupt, errors = f"cannot unpack the ZIP file {name}", (BadZipFile, EOFError, zlib.error)
    try:
        with ZipFile(file) as archive:
            for each in archive.infolist():
                with archive.open(each) as content:
                    yield each.filename, None if each.is_dir() else Layer(content, corrupt, errors)
    except errors as error:
        raise ConfigError(f"{corrupt}: {error}") from error
    except RuntimeError as error:
        text = f"{corrupt}: it has a password, or an unsupported kind of compression"
        raise Unusable(text) from error


def _too_large(name: str) -> Unusable:
    return Unusable(f"{name} is larger than {DATABASE_BYTES_MAX >> 30} GiB", formats.SNAPSHOT_HINT)


def _temporary(name: str, directory: Path | None) -> IO[bytes]:
    with _copying(name, directory):
        return TemporaryFile(dir=directory, buffering=0)


@contextmanager
def _copying(name: str, directory: Path | None) -> Iterator[None]:
    try:
        yield
    except OSError as error:
        raise NoCopy(name, directory, error) from error
