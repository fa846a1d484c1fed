"""Reads the snapshot that a user names, and writes one so that its path is always whole."""

from __future__ import annotations

import fcntl
import glob
import os
import sys
import tempfile
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from pathlib import Path
from shlex import quote
from typing import IO, Final

from conclave.node.errors import ConfigError
from conclave.node.storage.snapshot_file import Compressed, SnapshotFile, Summary
from conclave.store.directory import sync_path
from conclave.tools.cli.framework.exit import Exit, Failure
from conclave.tools.cli.framework.session import write_bytes
from conclave.transport.readable import readable

UNFINISHED: Final = ".conclave-part"
WRITE_BACK_BYTES: Final = 4 << 20
WRITER_S: Final = 3.0
"""Time for another program to open a named pipe."""
NO_CHECKSUM: Final = (
    "the file has no checksum, like a copy of etcd's database, so its values cannot be verified"
)


def read(file: str, command: str) -> tuple[SnapshotFile, Summary]:
    """Open and check a file, a pipe, or stdin for `-`.

    Args:
        command: the user's command for a snapshot on stdin, for a hint.

    Raises:
        Failure: it is not a whole snapshot.
    """
    try:
        snapshot = _open(file)
        return snapshot, snapshot.summary()
    except Compressed as error:
        hint = f"{error.program} -dc {'FILE' if file == '-' else quote(file)} | {command}"
        raise Failure(str(error), code=Exit.USAGE, hint=hint) from error
    except ConfigError as error:
        hint = "use another copy of this backup, or an earlier backup"
        raise Failure(str(error), code=Exit.USAGE, hint=hint) from error


def _open(file: str) -> SnapshotFile:
    path = Path(file)
    if file == "-" and not (path.is_file() and _stdin_is_empty()):  # `save -` can create ./-
        if sys.stdin.isatty():
            raise Failure(
                "cannot read a snapshot from a terminal",
                code=Exit.USAGE,
                hint="name a file, or pipe the snapshot into the command",
            )
        return SnapshotFile.from_stream(sys.stdin.buffer, "stdin")
    if path.is_fifo():  # such as <(zstd -dc FILE); without a writer, it is empty
        with open(os.open(path, os.O_RDONLY | os.O_NONBLOCK), "rb") as pipe:
            readable(pipe.fileno(), timeout_s=WRITER_S)
            os.set_blocking(pipe.fileno(), True)
            return SnapshotFile.from_stream(pipe, file)
    return SnapshotFile.at(path)


def _stdin_is_empty() -> bool:
    return sys.stdin.isatty() or not sys.stdin.buffer.peek(1)  # type: ignore[union-attr]


def save(
    pieces: Iterable[bytes], path: Path, before_rename: Callable[[Summary], object] = lambda _: None
) -> Summary:
    """Write a snapshot to a new file beside `path`, check it, and rename it to `path`.

    Raises:
        Failure: the file cannot be written, or the snapshot is damaged.
    """
    if path.exists() and not path.is_file():
        raise Failure(
            f"cannot write {path}: not a regular file",
            hint="use a regular file, or - for stdout",
        )
    prefix, unfinished = f"{path.name[:48]}.", ""
    try:
        _remove_abandoned(path.parent, prefix)
        descriptor, unfinished = tempfile.mkstemp(UNFINISHED, prefix, path.parent)
        with open(descriptor, "w+b") as file:
            with suppress(OSError):  # some network file systems have no locks
                fcntl.flock(file, fcntl.LOCK_EX)
            _, summary = _receive(_written_back(pieces, descriptor), file)
            os.fsync(descriptor)
            before_rename(summary)
            os.replace(unfinished, path)
    except OSError as error:
        raise _write_failure(path, error, "rerun with a different FILE") from error
    finally:
        with suppress(OSError):
            os.unlink(unfinished)
    with suppress(OSError):  # a directory may be writable, and not readable
        sync_path(path.parent)
    return summary


def keep_if_newer(path: Path, new: Summary) -> Iterator[str]:
    """Copy the snapshot at `path` to another name if it is ahead of `new`, and yield a warning. It
    may have the last copy of its writes."""
    try:
        old = SnapshotFile.at(path)
        revision = old.summary().revision
    except ConfigError:
        return
    if revision > new.revision:
        kept = path.with_name(f"{path.name}.revision-{revision}")
        if kept.exists():
            kept = kept.with_name(f"{kept.name}-{old.digest[:16]}")
        save(old.pieces(), kept)
        yield f"the previous file had the higher revision {revision}, and was kept as {kept}"


def save_to_stdout(pieces: Iterable[bytes]) -> Summary:
    """Check a snapshot in a temporary file first, so that no reader gets a damaged one."""
    try:
        with tempfile.TemporaryFile() as file:
            snapshot, summary = _receive(pieces, file)
    except OSError as error:
        raise _write_failure("a temporary file", error, "export TMPDIR=DIR") from error
    for piece in snapshot.pieces():
        write_bytes(piece)
    return summary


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


def _receive(pieces: Iterable[bytes], file: IO[bytes]) -> tuple[SnapshotFile, Summary]:
    try:
        snapshot = SnapshotFile.receive(pieces, file, "it")
        return snapshot, snapshot.summary()
    except ConfigError as error:
        raise Failure(
            "the received snapshot is corrupt", cause=str(error), hint="rerun the command"
        ) from error


def _write_failure(what: object, error: OSError, hint: str) -> Failure:
    return Failure(f"cannot write {what}: {(error.strerror or str(error)).lower()}", hint=hint)


def _remove_abandoned(directory: Path, prefix: str) -> None:
    """Delete the files of killed saves. A running save locks its file before the first byte."""
    for path in directory.glob(f"{glob.escape(prefix)}*{UNFINISHED}"):
        with suppress(OSError):
            if path.is_file() and path.stat().st_size:
                with open(path, "rb") as file:
                    fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
                    path.unlink()
