"""Creates the stores of conclave's nodes from a saved state, without copying its tables.

The members were saved at one moment, but had applied different parts of their logs. A bump in each
store would give the same entry different revisions. So all members get the store with the most
up-to-date log, which has every acknowledged write, and begin with that log applied.
"""

from __future__ import annotations

import errno
import os
import shutil
from collections.abc import Collection, Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from typing import NamedTuple

from conclave.cluster.settings.config import Identity
from conclave.cluster.stores.formats.own import OwnStores
from conclave.node.storage.salvage import Salvaged
from conclave.node.storage.snapshot_file import SnapshotFile
from conclave.store.config import OFFLINE
from conclave.store.copy import link_member, renew_mark
from conclave.store.leveldb import LevelDBEngine, describe_failure
from conclave.store.log import DurableLog
from conclave.store.record import Meta


class Saved(NamedTuple):
    """The store of a saved state from which all members continue."""

    database: Path
    revision: int
    has_auth: bool


def newest_store(databases: list[Path], scratch: Path) -> Saved:
    """Choose among the saved stores. Opening one changes it, so each is linked into `scratch`.

    Raises:
        OSError, StoreError: one cannot be read.
    """
    copies = {scratch / f"read-{number}" / "db": each for number, each in enumerate(databases)}
    for copy, database in copies.items():
        link_member(database, copy, sync=False)
    newest = max(copies, key=_last_entry)
    with _opened(newest) as engine:
        machine = Salvaged(engine).machine
        found = Saved(copies[newest], machine.revision, machine.auth.enabled)
    for copy in copies:
        shutil.rmtree(copy.parent)
    return found


def create_store(
    saved: Saved, folder: Path, identity: Identity, name: str, *, bump_to: int, sync: bool
) -> None:
    """Create one member's store. Raises like `newest_store`.

    Args:
        bump_to: as for `SnapshotFile.items`.
        sync: let the store survive a power cut.
    """
    target = folder / name / "db"
    meta = Meta(os.urandom(16), identity.cluster_id, identity.member_id(name))
    link_member(saved.database, target, sync=sync)
    with _opened(target) as engine:
        head = Salvaged(engine).commit_all(meta, bump_to)
    renew_mark(target, meta, head)


def convert(
    saved: Saved, folder: Path, identity: Identity, learners: Collection[str], bump_to: int
) -> None:
    """Create the stores of members whose IDs differ from the saved ones. It reads every key."""
    stores, scratch = OwnStores(), folder / "read"
    scratch.mkdir()
    stores.export(saved.database, scratch, scratch / "exported.db")
    snapshot = SnapshotFile.at(scratch / "exported.db")
    stores.create(snapshot, folder, identity, learners=learners, bump_to=bump_to, may_keep_ids=True)
    shutil.rmtree(scratch)


def _last_entry(database: Path) -> tuple[int, int]:
    with _opened(database) as engine:
        last = DurableLog(engine).load(tail_bytes_max=0).last
    return last.term, last.index


@contextmanager
def _opened(database: Path) -> Iterator[LevelDBEngine]:
    try:
        with closing(LevelDBEngine(database, OFFLINE)) as engine:
            yield engine
    except LevelDBEngine.failures as error:
        raise OSError(errno.EIO, describe_failure(error), str(database)) from error
