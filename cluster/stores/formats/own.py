"""Reads and creates the stores of conclave's own nodes. Implements `Stores`."""

from __future__ import annotations

import shutil
from collections.abc import Collection, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from contextvars import copy_context
from dataclasses import replace
from functools import partial
from hashlib import sha256
from pathlib import Path
from typing import Final

from conclave.cluster.settings.config import Identity
from conclave.cluster.stores.formats.interface import Contents, copy_unchanged, raise_host_error
from conclave.node.raft.message import ConfState
from conclave.node.raft.storage import FOUNDING_INDEX, FOUNDING_TERM
from conclave.node.storage.cross_check import CrossCheck
from conclave.node.storage.disk import encode_conf
from conclave.node.storage.restore import first_state, summary_if_restorable
from conclave.node.storage.salvage import Salvaged
from conclave.node.storage.snapshot_file import SnapshotFile, Summary
from conclave.store.boot import FirstState, check_against_mark, open_store
from conclave.store.config import OFFLINE
from conclave.store.copy import clone_founder
from conclave.store.directory import DataDirectory
from conclave.store.errors import Damaged, DiskFailed, Quarantined
from conclave.store.leveldb import LevelDBEngine, describe_failure
from conclave.store.mark import Mark, MarkFigures
from conclave.store.record import Position
from conclave.store.repair import repair_copy

WRITE_FAILURES: Final[tuple[type[Exception], ...]] = (DiskFailed, *LevelDBEngine.failures)


class Inconsistent(Exception):
    """The current keys of a store differ from its history."""


class OwnStores:
    """LevelDB directories with their marks."""

    empty_bytes = 0

    def check(self) -> None:
        """No programs are needed."""

    def exists(self, database: Path) -> bool:
        return any(database.glob("MANIFEST-*"))

    def stamp(self, database: Path) -> str:
        """LevelDB only appends to files and creates new ones, so the sizes show each write."""
        try:
            paths = (*sorted(database.iterdir()), DataDirectory(database).mark_path)
            files = [(path, path.stat()) for path in paths]
        except OSError:
            return ""
        facts = [(path, each.st_ino, each.st_size, each.st_ctime_ns) for path, each in files]
        return sha256(ascii(facts).encode()).hexdigest()

    def read(self, database: Path, scratch: Path) -> Contents:
        mark = _read_mark(database, scratch)  # first: it is never ahead of a later copy
        try:
            with salvaged_copy(database, scratch) as (salvaged, repaired):
                return _describe(salvaged, mark, repaired)
        except Damaged as damage:
            return Contents("lost", damage.what, index=mark.last_index if mark else 0)

    def export(self, database: Path, scratch: Path, snapshot: Path) -> None:
        with salvaged_copy(database, scratch) as (salvaged, _):
            salvaged.export(snapshot)

    def size_for(self, summary: Summary) -> int:
        return summary.state_bytes

    def create(
        self,
        snapshot: SnapshotFile,
        folder: Path,
        old: Identity,
        *,
        learners: Collection[str],
        bump_to: int,
        may_keep_ids: bool,
    ) -> Identity:
        """Convert the snapshot for the first member, and copy its files for the others."""
        identity = old if may_keep_ids else _renewed(old)
        _create_first(folder, identity, learners, partial(first_state, snapshot, bump_to=bump_to))
        _clone_first(folder, identity)
        return identity


def create_from_store(
    database: Path,
    surveyed: Contents,
    scratch: Path,
    folder: Path,
    old: Identity,
    *,
    learners: Collection[str],
    bump_to: int,
) -> tuple[Identity, Summary]:
    """As `export` and `create` with new IDs, but the records are copied without a conversion.

    The snapshot is only checked and summarized. That needs a CPU, and the copies for the other
    members need the disk, so both run at the same time.

    Raises:
        Damaged: the store is corrupt, or its log has changed since it was `surveyed`.
        ConfigError: its snapshot could not be restored.
        Inconsistent: the new stores must be deleted. A conversion rebuilds the current keys.
    """
    identity, check, file = _renewed(old), CrossCheck(), scratch / "exported.db"
    with ThreadPoolExecutor(1, "store-copier") as thread:
        with salvaged_copy(database, scratch) as (salvaged, _):
            if (last := salvaged.image.last) != Position(surveyed.index, surveyed.term):
                raise Damaged(f"the log in {database} has changed, and ends at index {last.index}")
            records = salvaged.records_bumped(bump_to, check)
            _create_first(folder, identity, learners, lambda _: records)
            cloned = thread.submit(copy_context().run, _clone_first, folder, identity)
            salvaged.export(file)
        summary = summary_if_restorable(SnapshotFile.at(file))
        cloned.result()
    if not check.agrees(summary.keys):
        raise Inconsistent
    return identity, summary


def _renewed(old: Identity) -> Identity:
    return replace(Identity.draw(old.names), changed=old.changed)


def _create_first(
    folder: Path, identity: Identity, learners: Collection[str], state: FirstState
) -> None:
    conf = ConfState(
        tuple(sorted(member for name, member in identity.members if name not in learners)),
        tuple(sorted(member for name, member in identity.members if name in learners)),
    )
    name, member_id = identity.members[0]
    with _writing(folder):
        open_store(
            DataDirectory(folder / name / "db"),
            identity.cluster_id,
            member_id,
            OFFLINE,
            first_conf=encode_conf(conf),
            first_position=Position(FOUNDING_INDEX, FOUNDING_TERM),
            first_state=state,
        ).close()


def _clone_first(folder: Path, identity: Identity) -> None:
    (first, _), *others = identity.members
    with _writing(folder):
        for name, member_id in others:
            target = folder / name / "db"
            clone_founder(folder / first / "db", target, identity.cluster_id, member_id)


@contextmanager
def _writing(folder: Path) -> Iterator[None]:
    try:
        yield
    except WRITE_FAILURES as error:
        raise_host_error(describe_failure(error), folder)
        raise DiskFailed(describe_failure(error)) from error


def _read_mark(database: Path, scratch: Path) -> MarkFigures | None:
    """None = the mark is missing or corrupt."""
    copy = scratch / "mark"
    try:
        shutil.copyfile(DataDirectory(database).mark_path, copy)
        with closing(Mark(copy)) as mark:
            return mark.figures
    except (FileNotFoundError, Damaged):
        return None


@contextmanager
def salvaged_copy(database: Path, scratch: Path) -> Iterator[tuple[Salvaged, str]]:
    """Open a copy of a database. Also yields the damage that was repaired in the copy.

    Raises:
        Damaged: it is missing or corrupt.
    """
    if not DataDirectory(database).holds_database():
        raise Damaged("its database is missing")
    copy = scratch / "db"
    copy_unchanged(database, copy, _version)
    repaired = repair_copy(copy)
    try:
        with closing(LevelDBEngine(copy, OFFLINE)) as engine:
            yield Salvaged(engine), repaired
    except LevelDBEngine.failures as error:
        reason = describe_failure(error)
        raise_host_error(reason, copy)
        raise Damaged(reason.replace(str(copy), "db")) from error


def _version(database: Path) -> object:
    """The names of the files, and the size of the manifest. The write-ahead log may grow during a
    copy: LevelDB ignores an incomplete last record, as after a crash."""
    return {
        path.name: path.stat().st_size if path.name.startswith("MANIFEST") else 0
        for path in database.iterdir()
    }


def _describe(salvaged: Salvaged, mark: MarkFigures | None, repaired: str) -> Contents:
    image, conf = salvaged.image, salvaged.conf
    if not conf.voters or (mark is not None and not mark.write_seq and image.write_seq == 1):
        return Contents("empty", "it has not received its data yet")
    digest, state_bytes = salvaged.verify()
    found = Contents(
        "intact",
        term=image.last.term,
        index=image.last.index,
        revision=salvaged.machine.revision,
        digest=digest,
        uuid=image.meta.uuid.hex(),
        cluster_id=image.meta.cluster_id,
        member_id=image.meta.member_id,
        voters=frozenset(conf.voters),
        learners=frozenset(conf.learners),
        has_auth=salvaged.machine.auth.enabled,
        state_bytes=state_bytes,
    )
    if salvaged.machine.corrupt:
        return replace(found, condition="corrupt", detail="it has a CORRUPT alarm")
    if repaired:
        return replace(found, condition="unverified", detail=repaired)
    if mark is None:
        return replace(found, condition="unverified", detail="its mark is missing or corrupt")
    try:
        check_against_mark(image, mark, found.cluster_id, found.member_id)
    except Quarantined as doubt:
        return replace(found, condition="unverified", detail=doubt.reason)
    return found
