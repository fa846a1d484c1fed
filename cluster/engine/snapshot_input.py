"""Reads and checks the snapshot that a user names. Both engines have etcd's format for it."""

from __future__ import annotations

import os
import sys
import tempfile
from collections.abc import Iterator
from contextlib import AbstractContextManager, contextmanager
from pathlib import Path
from shlex import quote
from typing import IO, Final, NamedTuple

from conclave.cluster.directories.space import stopping_at_reserve
from conclave.cluster.methods.data import RestoreSnapshot
from conclave.cluster.model.backup import SnapshotFacts, SnapshotStatus
from conclave.cluster.model.errors import BadRequest
from conclave.cluster.model.hints import Hint, command
from conclave.cluster.model.location import STDIN
from conclave.node.errors import ConfigError
from conclave.node.storage.snapshot_copy import COPYING
from conclave.node.storage.snapshot_file import SnapshotFile, Summary
from conclave.node.storage.snapshot_formats import SNAPSHOT_HINT, OtherLayer, Unusable, unreadable
from conclave.transport.readable import readable

WRITER_S: Final = 3.0
"""Time for another program to open a named pipe."""
NO_CHECKSUM: Final = (
    "the file has no checksum, like a copy of etcd's database, so its values cannot be verified"
)
STATUS_OF_STDIN: Final = command("snapshot.status", "-")


class Copy(NamedTuple):
    """A file that the caller of an operation has written for it, and does not change."""

    path: Path
    name: str
    """Of the original."""


Input = Path | IO[bytes] | Copy
"""A file, a named pipe, stdin, or a copy of one."""


def status(file: Input) -> SnapshotStatus:
    """Check all pages of a snapshot.

    Raises:
        ClusterError: it is not a whole snapshot.
    """
    with reading(file, STATUS_OF_STDIN):
        snapshot = open_snapshot(file, summarize=True)
        return status_of(snapshot, [] if snapshot.has_checksum else [NO_CHECKSUM])


def status_of(snapshot: SnapshotFile, warnings: list[str]) -> SnapshotStatus:
    """As `status`, for an open snapshot. Raises `ConfigError`."""
    summary = snapshot.summary()
    found = facts(snapshot.name, summary, warnings)
    return {**found, "backup": None, "checksum": summary.has_checksum}


def check_checksum(snapshot: SnapshotFile, *, skip: bool) -> list[str]:
    """Check that the values of a snapshot can be trusted. Returns the warnings.

    Raises:
        BadRequest: it has no checksum, and the user has not chosen to `skip` it.
    """
    if not (snapshot.has_checksum or skip or _is_from_etcdutl(Path(snapshot.name))):
        raise BadRequest(
            f"cannot use {snapshot.name}: {NO_CHECKSUM}",
            hint="use a file from snapshot save; if you trust this one, add --skip-hash-check",
        )
    return [] if snapshot.has_checksum else [NO_CHECKSUM]


def _is_from_etcdutl(file: Path) -> bool:
    """`etcdutl snapshot restore` verifies a checksum and then removes it."""
    from conclave.cluster.engine.etcd_log import is_as_restored  # rarely needed

    return file.match("member/snap/db") and is_as_restored(file.parents[2])


def open_snapshot(file: Input, *, summarize: bool = False) -> SnapshotFile:
    """Open a snapshot. A stream or a compressed file is copied to $TMPDIR.

    Raises:
        ConfigError: as `SnapshotFile`.
        DiskLow: nodes need the space there.
    """
    if isinstance(file, Path) and os.path.isfile(file):
        return open_regular(file, summarize=summarize)
    with _keeping_reserve():
        return private_copy(file, None)


def open_regular(path: Path, *, summarize: bool = False) -> SnapshotFile:
    """As `open_snapshot`, for a file that is read again later, and so must not be a pipe."""
    with _keeping_reserve():
        return SnapshotFile.at(path, summarize=summarize)


def _keeping_reserve() -> AbstractContextManager[None]:
    return stopping_at_reserve("a copy of the snapshot", Path(tempfile.gettempdir()), COPYING)


def facts(path: str, summary: Summary, warnings: list[str]) -> SnapshotFacts:
    """The fields that all documents about a file have."""
    return {
        "path": path,
        "bytes": summary.size_bytes,
        "sha256": summary.sha256,
        "revision": summary.revision,
        "keys": summary.keys,
        "warnings": warnings,
    }


def name_of(file: Input) -> str:
    """The path of a snapshot, or `stdin`."""
    if isinstance(file, Copy):
        return file.name
    return str(file) if isinstance(file, Path) else "stdin"


def private_copy(file: Input, directory: Path | None) -> SnapshotFile:
    """Copy a snapshot to a file without a name, so that no other program can change it.

    Raises:
        ConfigError: as `SnapshotFile`.
    """
    if isinstance(file, Copy):
        return SnapshotFile.at(file.path, file.name)
    with opened(file) as stream:
        return SnapshotFile.from_stream(stream, name_of(file), directory)


@contextmanager
def opened(file: Path | IO[bytes]) -> Iterator[IO[bytes]]:
    """Open a file or a named pipe.

    Raises:
        ConfigError: it, or the block, cannot read.
    """
    try:
        if not isinstance(file, Path):
            yield file
            return
        if str(file) == STDIN and file.is_socket():  # it cannot be opened
            yield sys.stdin.buffer
            return
        if file.exists() and not (file.is_file() or file.is_fifo()):
            raise Unusable(f"{file} is not a regular file", SNAPSHOT_HINT)
        with open(os.open(file, os.O_RDONLY | os.O_NONBLOCK), "rb") as stream:
            readable(stream.fileno(), timeout_s=WRITER_S)  # a pipe without a writer is empty
            os.set_blocking(stream.fileno(), True)
            yield stream
    except OSError as error:
        raise unreadable(name_of(file), error) from error


def restore_from_stdin(params: RestoreSnapshot) -> Hint:
    """The same restore for a snapshot on stdin. It cannot prompt for confirmation."""
    bump = params.bump
    return command(
        "snapshot.restore",
        "-",
        dry_run=params.dry_run,
        yes=not params.dry_run,
        keep_revisions=bump == 0,
        bump_revision=None if bump in ("auto", 0) else bump,
        skip_hash_check=params.skip_hash_check,
        disable_auth=params.disable_auth,
    )


@contextmanager
def reading(file: Input | None, from_stdin: Hint) -> Iterator[None]:
    """Explain why a block cannot read a snapshot. `from_stdin` is the user's command for a pipe."""
    try:
        yield
    except OtherLayer as error:
        shown = quote(str(file)) if isinstance(file, Path) else "FILE"
        pipeline = Hint(f"{error.command} {shown} | ", from_stdin)
        raise BadRequest(str(error), hint=pipeline) from error
    except Unusable as error:
        raise BadRequest(str(error), hint=error.hint) from error
    except ConfigError as error:
        hint = "use another copy of this backup, or an earlier backup"
        raise BadRequest(str(error), hint=hint) from error
