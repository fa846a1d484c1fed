"""Starts a cluster from an etcd snapshot file.

All founding members use the same file. Its digest is stored when the cluster is created, so that a
member that first starts later cannot use another file.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterable
from functools import partial
from pathlib import Path

from conclave import progress
from conclave.node.errors import ConfigError
from conclave.node.machine.answer import Operation
from conclave.node.machine.restore import leases_and_auth, records
from conclave.node.storage.snapshot_copy import COPYING, check_room
from conclave.node.storage.snapshot_file import SnapshotFile, Summary
from conclave.store.engine import Reader
from conclave.store.space import reserve_for


def seed(path: Path, digest: str, state: Reader) -> Iterable[list[Operation]]:
    """The `first_state` of a founding member.

    Raises:
        ConfigError: the file has another digest or cannot be used.
    """
    snapshot = open_seed(path)
    if snapshot.digest != digest:
        raise ConfigError(f"{path} is not the snapshot file that this cluster was created from")
    yield from first_state(snapshot, state)


def open_seed(path: Path) -> SnapshotFile:
    """Open a founding member's file. The member does not know which others run on its machine, so
    an unpacked copy leaves the reserve of one. Raises like `seed`."""

    def check(step: progress.Step) -> None:
        if step.activity == COPYING:
            check_room(str(path), None, step.total - step.done + reserve_for(step.total))

    with progress.also_listening(check):
        return SnapshotFile.at(path)


def summary_if_restorable(snapshot: SnapshotFile) -> Summary:
    """The summary, after all checks of `first_state`. Raises like that."""
    with snapshot.decoding():
        deque(leases_and_auth(snapshot.items), 0)
    return snapshot.summary(strict=True)


def first_state(
    snapshot: SnapshotFile, state: Reader, bump_to: int = 0
) -> Iterable[list[Operation]]:
    """The initial state in batches. `state` shows the batches that were already stored.

    Raises:
        ConfigError: the snapshot cannot be used.
    """
    with snapshot.decoding():
        yield from records(partial(snapshot.items, bump_to=bump_to), state.get)
