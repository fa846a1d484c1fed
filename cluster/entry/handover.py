"""Gives the supervisor's worker the snapshot that its caller has named.

The worker cannot read the caller's pipes, nor the files of another account or container. For those,
the caller writes a copy into the cluster's directory. It does the same for a state from scheduled
backups. It has the credentials and the key, and its plan and the application share that copy.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import IO

from conclave.cluster.backups.snapshots.files import writing
from conclave.cluster.backups.snapshots.read import name_of, opened, reading
from conclave.cluster.backups.state import State
from conclave.cluster.directories.space import check_room, stopping_at_reserve
from conclave.cluster.settings.config import ClusterPaths
from conclave.cluster.stores.contents.scratch import Scratch, disk_refusal, give_to_owner
from conclave.node.storage.snapshot_copy import COPYING, NoCopy, unpack


@contextmanager
def shared_directory(data: Path) -> Iterator[Path]:
    """A temporary directory that this process and the supervisor of a data directory can use."""
    paths = ClusterPaths(data, Path())
    with Scratch(paths) as scratch:
        give_to_owner(paths, scratch.path)
        yield scratch.path


@contextmanager
def copy_in(data: Path, file: Path | IO[bytes], command: str) -> Iterator[Path]:
    """A copy of a snapshot for the supervisor of a data directory. `command` is as for `reading`.

    Raises:
        ClusterError: it is not a snapshot, or there is no room for it.
    """
    paths = ClusterPaths(data, Path())
    with shared_directory(data) as directory:
        copy = directory / "snapshot.db"
        with reading(file, command), open(copy, "xb", buffering=0) as target:
            try:
                with (
                    opened(file) as stream,
                    stopping_at_reserve("a copy of the snapshot", data, COPYING),
                ):
                    unpack(stream, name_of(file), target, data)
            except NoCopy as error:
                raise disk_refusal(error.error, paths) from error
        give_to_owner(paths, copy)
        yield copy


@contextmanager
def state_in(data: Path, build: Callable[[Path], State]) -> Iterator[tuple[Path, State]]:
    """As `copy_in`, for a state that has to be built. `build` gets a directory for its files."""
    paths = ClusterPaths(data, Path())
    with shared_directory(data) as directory:
        state, copy = build(directory), directory / "snapshot.db"
        with writing(copy, ""), open(copy, "xb") as target:
            check_room("a copy of the snapshot", data, state.snapshot.database.used_bytes)
            target.writelines(state.snapshot.pieces())
        give_to_owner(paths, copy)
        yield copy, state
