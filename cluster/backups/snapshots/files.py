"""Writes a snapshot so that its path is always whole, and no other backup is lost.

The functions raise `ClusterError`. They fill no disk on which nodes run.
"""

from __future__ import annotations

import fcntl
import glob
import os
import tempfile
from collections.abc import Callable, Iterable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from itertools import chain, count
from pathlib import Path
from typing import IO, Final, NamedTuple

import msgspec

from conclave import progress
from conclave.cluster.backups.destination.directory import sync_names
from conclave.cluster.backups.destination.encryption import encrypt
from conclave.cluster.backups.destination.errors import hint_of
from conclave.cluster.backups.destination.interface import Destination, destination_at
from conclave.cluster.backups.label import (
    ENVELOPE_SUFFIX,
    PLAIN_HEADER,
    Backup,
    Envelope,
    Label,
)
from conclave.cluster.backups.lineage import reason_to_keep
from conclave.cluster.backups.snapshots.compression import (
    COMPRESSING,
    compressed,
    has_content,
    sha256_of,
)
from conclave.cluster.backups.snapshots.newest import Newest
from conclave.cluster.directories.space import DiskLow, check_room, stopping_at_reserve
from conclave.cluster.engine.snapshot_input import facts, open_snapshot
from conclave.cluster.model.backup import BackupState, SavedSnapshot
from conclave.cluster.model.errors import BadRequest, ClusterError
from conclave.cluster.model.hints import Hint, again, quoted
from conclave.cluster.model.location import is_object_url
from conclave.node.errors import ConfigError
from conclave.node.storage.snapshot_copy import PIECE_BYTES
from conclave.node.storage.snapshot_file import SnapshotFile, Summary
from conclave.node.storage.snapshot_formats import NotSnapshot, Unusable
from conclave.progress import RECEIVING

UNFINISHED: Final = ".conclave-part"
WRITE_BACK_BYTES: Final = 4 << 20
COMPARISONS_MAX: Final = 10
"""Another save may replace the previous file while it is compared."""


class Kept(NamedTuple):
    """Why a previous file gets another name, and the end of that name."""

    reason: str
    suffix: str

    def warning(self, place: object) -> str:
        return f"the previous file {self.reason}, and was kept as {place}"


def save(member: Newest, location: str, *, compress: bool = False) -> SavedSnapshot:
    """Save the snapshot of a member at a path or a URL."""
    if is_object_url(location):
        summary, kept = upload(member.pieces, location, compress=compress)
    else:
        summary, kept = write(member.pieces, Path(location), compress=compress)
    warnings = [*filter(None, [member.doubt]), *member.warnings, *kept]
    if location.endswith(".gz") and not compress:
        warnings.append(f"{location} is not compressed; to compress it, add --compress")
    found = facts(location, summary, warnings)
    return {**found, "backup": None, "node": member.node, "quorum": not member.doubt}


def export(
    snapshot: SnapshotFile, state: BackupState, warnings: list[str], path: str, *, compress: bool
) -> SavedSnapshot:
    """Save a state from the scheduled backups."""
    saved = save(Newest("", "", snapshot.pieces(), tuple(warnings)), path, compress=compress)
    return {**saved, "backup": state}


def upload(pieces: Iterable[bytes], url: str, *, compress: bool) -> tuple[Summary, list[str]]:
    """As `write`, to an object store. The new and the previous file pass through $TMPDIR."""
    folder, _, name = url.rpartition("/")
    destination, warnings = destination_at(folder), list[str]()
    unchecked = f"nothing was saved, because any previous {url} cannot be checked"
    with writing("a temporary file", "export TMPDIR=DIR"), tempfile.TemporaryDirectory() as scratch:
        new, old = Path(scratch, "new"), Path(scratch, "old")
        with _requesting(unchecked):  # before a member does any work
            if not _has_object(destination, name) and (
                destination.sizes(name) or destination.folders(name)
            ):
                example = quoted(f"{url}/snapshot.db")
                raise BadRequest(f"{url} is a folder", hint=f"name a file, such as {example}")
        with open(new, "w+b") as file:
            snapshot, summary = _fill(pieces, file, new, compress=compress)
        with _requesting(unchecked):
            if _download(destination, name, old) and (kept := _reason_to_keep(old, snapshot)):
                names = _names_beside(name, kept.suffix)
                free = next(each for each in names if not _has_object(destination, each))
                destination.adopt(old, free)
                warnings.append(kept.warning(f"{folder}/{free}"))
        with _requesting(f"cannot save {url}"):
            destination.adopt(new, name)
    return summary, warnings


def _has_object(destination: Destination, name: str) -> bool:
    with suppress(FileNotFoundError), destination.opened(name) as file:
        return bool(file.seek(0, os.SEEK_END))  # some programs make empty objects for folders
    return False


def _download(destination: Destination, name: str, path: Path) -> bool:
    """False = there is no such file."""
    if not _has_object(destination, name):
        return False
    with destination.opened(name) as source, open(path, "wb") as target:
        check_room("the previous file", path.parent, size := source.seek(0, os.SEEK_END))
        source.seek(0)
        while piece := source.read(PIECE_BYTES):
            progress.report("reading the previous file", target.tell(), size)
            target.write(piece)
    return True


@contextmanager
def _requesting(failure: str) -> Iterator[None]:
    try:
        yield
    except OSError as error:
        hint = hint_of(error, "export TMPDIR=DIR")
        raise ClusterError(f"{failure}: {error.strerror}", hint=hint) from error


def write(
    pieces: Iterable[bytes], path: Path, *, compress: bool = False
) -> tuple[Summary, list[str]]:
    """Write a snapshot to a new file beside `path`, check it, and rename it to `path`.

    A previous file that the snapshot does not supersede gets another name. The returned warnings
    say so.
    """
    with writing(path, "rerun with a different FILE"):
        if path.exists() and not path.is_file():
            raise ClusterError(
                f"cannot write {path}: not a regular file",
                hint="use a regular file, or - for stdout",
            )
        with _unfinished(path.parent, f"{path.name[:48]}.") as (file, unfinished):
            snapshot, summary = _fill(pieces, file, Path(unfinished), compress=compress)
            warnings: list[str] = []
            for _ in range(COMPARISONS_MAX):
                compared = _stamp(path)
                warnings += _keep_previous(path, snapshot)
                if _stamp(path) in (compared, None):
                    break
            os.replace(unfinished, path)
            sync_names(path.parent)
    return summary, warnings


def _fill(
    pieces: Iterable[bytes], file: IO[bytes], path: Path, *, compress: bool
) -> tuple[SnapshotFile, Summary]:
    """Write a snapshot to the empty file at a path, check it, and sync it."""
    if compress:
        snapshot, summary = receive_in(pieces, path.parent)
        _compress(snapshot, PLAIN_HEADER, file, path)
    else:
        snapshot, summary = _receive(_written_back(pieces, file.fileno()), file, path.parent)
        os.fsync(file.fileno())
    return snapshot, summary


def write_new(
    pieces: Iterable[bytes],
    directory: Path,
    name_of: Callable[[SnapshotFile], str],
    encrypt_to: str,
) -> tuple[Path, Summary]:
    """Write a snapshot under a name that depends on its content, in a block of `writing`. With
    `encrypt_to`, the plain copy never has a name."""
    with _unfinished(directory, "new.") as (file, unfinished):
        if encrypt_to:
            with tempfile.TemporaryFile(dir=directory) as plain:
                snapshot, summary = _receive(pieces, plain, directory)
                check_room("the encrypted snapshot", directory, summary.size_bytes)
                plain.seek(0)
                encrypt(plain, file, encrypt_to)
        else:
            snapshot, summary = _receive(_written_back(pieces, file.fileno()), file, directory)
        file.flush()
        os.fsync(file.fileno())
        os.replace(unfinished, path := directory / name_of(snapshot))
    sync_names(directory)
    return path, summary


def hold(pieces: Iterable[bytes]) -> tuple[SnapshotFile, Summary]:
    """Write a snapshot to a file without a name in $TMPDIR, and check it."""
    with writing("a temporary file", "export TMPDIR=DIR"):
        return receive_in(pieces, Path(tempfile.gettempdir()))


def receive_in(pieces: Iterable[bytes], directory: Path) -> tuple[SnapshotFile, Summary]:
    """As `hold`, for a block of `writing`."""
    with tempfile.TemporaryFile(dir=directory) as file:
        return _receive(pieces, file, directory)  # the snapshot is mapped, so it outlasts the file


def add(
    snapshot: SnapshotFile, label: Label, destination: Destination, scratch: Path, encrypt_to: str
) -> Backup:
    """Write a scheduled backup under an unused name, in a block of `writing`.

    It is compressed and read back, and only then encrypted.

    Args:
        scratch: for the drafts. It is the destination, if that is a directory without encryption.
    """
    prefix, name, file_sha256 = f"{label.cluster}-{label.home}.", label.name, ""
    with ExitStack() as drafts:
        file, path = drafts.enter_context(_unfinished(scratch, prefix))
        _compress(snapshot, label.header(), file, Path(path))
        if encrypt_to:
            check_room("the backup", directory := destination.path or scratch, file.tell())
            plain, (file, path) = file, drafts.enter_context(_unfinished(directory, prefix))
            plain.seek(0)
            encrypt(plain, file, encrypt_to)
            file.seek(0)
            os.fsync(file.fileno())
            file_sha256 = sha256_of(file)
            envelope = Envelope(label, os.path.getsize(path), file_sha256)
            destination.write(name + ENVELOPE_SUFFIX, msgspec.json.encode(envelope) + b"\n")
        size = os.path.getsize(path)
        destination.adopt(Path(path), name)
    return Backup(f"{destination.location}/{name}", label, size, file_sha256=file_sha256)


def _compress(snapshot: SnapshotFile, header: bytes, file: IO[bytes], path: Path) -> None:
    with stopping_at_reserve("the snapshot", path.parent, COMPRESSING):
        file.writelines(_written_back(compressed(snapshot.pieces(), header), file.fileno()))
    file.flush()
    os.fsync(file.fileno())
    if not has_content(path, snapshot.digest):
        raise ClusterError(
            f"a file in {path.parent} differs from what was written", hint="check that disk"
        )


def _receive(
    pieces: Iterable[bytes], file: IO[bytes], directory: Path
) -> tuple[SnapshotFile, Summary]:
    try:
        with stopping_at_reserve("the snapshot", directory, RECEIVING):
            snapshot = SnapshotFile.receive(pieces, file, "it")
        return snapshot, snapshot.summary()
    except ConfigError as error:
        raise ClusterError(
            "the received snapshot is corrupt", hint=again(), data={"cause": str(error)}
        ) from error


def _reason_to_keep(path: Path, new: SnapshotFile) -> Kept | None:
    """None = the file at `path` has no last copy of any write."""
    try:
        old = open_snapshot(path)
        reason = reason_to_keep(old, new)
        return Kept(reason, f"revision-{old.revision()}") if reason else None
    except (ConfigError, DiskLow) as error:
        if isinstance(error, Unusable | DiskLow) and not isinstance(error, NotSnapshot):
            return Kept("could not be compared", "previous")
        return None  # it is damaged, or not a snapshot


def _names_beside(name: str, suffix: str) -> Iterator[str]:
    return chain([f"{name}.{suffix}"], (f"{name}.{suffix}-{number}" for number in count(2)))


def _keep_previous(path: Path, new: SnapshotFile) -> Iterator[str]:
    """Give the file at `path` a second name if it may have the last copy of some writes."""
    if not path.exists() or not (why := _reason_to_keep(path, new)):
        return
    paths = map(path.with_name, _names_beside(path.name, why.suffix))
    kept = next(each for each in paths if not os.path.lexists(each))
    try:
        os.link(path, kept, follow_symlinks=False)
    except OSError:  # the file system has no hard links, or the file is another user's
        os.rename(path, kept)
    sync_names(path.parent)
    yield why.warning(kept)


@contextmanager
def _unfinished(directory: Path, prefix: str) -> Iterator[tuple[IO[bytes], str]]:
    """A new, locked file, and its name. It is deleted unless the block renames it."""
    _remove_abandoned(directory, prefix)
    descriptor, name = tempfile.mkstemp(UNFINISHED, prefix, directory)
    try:
        with open(descriptor, "w+b") as file:
            with suppress(OSError):  # some network file systems have no locks
                fcntl.flock(file, fcntl.LOCK_EX)
            yield file, name
    finally:
        with suppress(OSError):
            os.unlink(name)


def _stamp(path: Path) -> tuple[int, int] | None:
    with suppress(FileNotFoundError):
        found = path.stat()
        return found.st_ino, found.st_mtime_ns
    return None


@contextmanager
def writing(what: object, elsewhere: str | None) -> Iterator[None]:
    """`elsewhere` tells how to choose another place; None = there is no other."""
    try:
        yield
    except DiskLow as error:
        hint = error.advice
        if elsewhere:
            hint = Hint(hint, f"; or {elsewhere} on another disk")
        raise ClusterError(error.message, hint=hint, data=error.data) from error
    except OSError as error:
        reason = error.strerror or str(error)
        reason = reason[:1].lower() + reason[1:]
        raise ClusterError(
            f"cannot write {what}: {reason}", hint=hint_of(error, elsewhere or "")
        ) from error


def _written_back(pieces: Iterable[bytes], descriptor: int) -> Iterator[bytes]:
    """Let Linux write each part of the file to the disk as it arrives. One large sync at the end
    would stall the members that share the disk."""
    start = end = 0
    for piece in pieces:
        yield piece
        end += len(piece)
        if end - start >= WRITE_BACK_BYTES:
            with suppress(OSError):  # it is only advice
                os.posix_fadvise(descriptor, start, end - start, os.POSIX_FADV_DONTNEED)
            start = end


def _remove_abandoned(directory: Path, prefix: str) -> None:
    """Delete the files of killed saves. A running save locks its file before the first byte."""
    for path in directory.glob(f"{glob.escape(prefix)}*{UNFINISHED}"):
        with suppress(OSError):
            if path.is_file() and path.stat().st_size:
                with open(path, "rb") as file:
                    fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
                    path.unlink()
