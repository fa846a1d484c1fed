"""Builds a member's store, and puts it in the place of the old data, which is set aside.

    member/building/    the new files, until they are complete. A start deletes it.
    member/staged/      the same after one rename, the commit. A start completes the steps.
      member/           receives each old file before the new one takes its place
    member/removed/OPERATION-TIME/      `staged` at the end. It is a valid `--data-dir` for the
                                        program that wrote the old files.

Each step is one rename, and follows from the files that exist.
"""

from __future__ import annotations

import os
import shutil
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from shlex import quote
from typing import Final

from conclave.cluster.resources.aside import move, set_aside, sync_tree
from conclave.node.errors import ConfigError
from conclave.node.flags.errors import Refused
from conclave.node.raft.message import ConfState
from conclave.node.raft.storage import FOUNDING_INDEX, FOUNDING_TERM
from conclave.node.storage.disk import encode_conf
from conclave.store import directory as store_directory
from conclave.store.boot import FirstState, open_store
from conclave.store.config import OFFLINE
from conclave.store.errors import StoreError
from conclave.store.leveldb import LevelDBEngine, describe_failure
from conclave.store.record import Position
from conclave.store.space import free_bytes, reserve_for
from conclave.tools.etcd.data_directory import DataDirectory, Record
from conclave.tools.etcd.identity import ClusterIdentity
from conclave.wording import format_needed

FOUNDING: Final = Position(FOUNDING_INDEX, FOUNDING_TERM)
GUARD: Final = "snap"
GUARD_TEXT: Final = (
    "This data directory belongs to conclave-etcd. etcd cannot read it.\n"
    "This file makes etcd fail here, instead of starting without data.\n"
)
NEW: Final = (GUARD, "db", "db.mark", "conclave.json")
"""The guard is first, so that etcd cannot start on a part of its files."""
WITHOUT_SUCCESSOR: Final = ("wal", "db.fatal")
FAILURES: Final[tuple[type[Exception], ...]] = (ConfigError, StoreError, *LevelDBEngine.failures)


def check_room(what: str, directory: Path, store_bytes: int, copies: int = 1) -> None:
    """Check that some stores of a size fit in a directory, and that a member can then run.

    Raises:
        Refused: they do not.
    """
    needed, free = copies * store_bytes + reserve_for(store_bytes), free_bytes(directory)
    if free < needed:
        raise Refused(
            f"there is not enough space for {what} in {directory}: {free >> 20} MiB are left, "
            f"but it needs about {format_needed(needed)}",
            f"free {format_needed(needed - free)} there (df -h {quote(str(directory))}), "
            "then try again",
        )


@contextmanager
def temporary(folder: Path, what: str) -> Iterator[Path]:
    """A new directory that is deleted after the block, unless the block renames it.

    Raises:
        Refused: the block has failed to read or write a store. `what` names its work.
    """
    try:
        folder.mkdir(mode=0o700)
        try:
            yield folder
        finally:
            shutil.rmtree(folder, ignore_errors=True)
    except FAILURES as error:
        reason = str(error) if isinstance(error, ConfigError) else describe_failure(error)
        raise Refused(f"{what} failed, and the old data is unchanged: {reason}") from error


def create_store(
    database: Path,
    identity: ClusterIdentity,
    state: FirstState,
    position: Position = FOUNDING,
    learners: frozenset[int] = frozenset(),
) -> None:
    """Create a store whose empty log follows `position`."""
    members = {each.id for each in identity.members}
    conf = ConfState(tuple(sorted(members - learners)), tuple(sorted(learners)))
    open_store(
        store_directory.DataDirectory(database),
        identity.cluster_id,
        identity.member_id,
        OFFLINE,
        first_conf=encode_conf(conf),
        first_position=position,
        first_state=state,
    ).close()


def finish_directory(new: DataDirectory, identity: ClusterIdentity, *, guarded: bool) -> None:
    """Add the other files to a new store, and make all of them durable."""
    store_directory.DataDirectory(new.database).lock_path.unlink(missing_ok=True)
    new.save(Record(identity=identity, join=False, served=True))
    if guarded:
        (new.member / GUARD).write_text(GUARD_TEXT)
    sync_tree(new.directory)


class Replacement:
    """The replacement of the data in a locked directory."""

    def __init__(self, data_dir: DataDirectory) -> None:
        self._member = data_dir.member
        self._building = self._member / "building"
        self._staged = self._member / "staged"
        self._old = self._staged / "member"

    @contextmanager
    def building(self, what: str) -> Iterator[DataDirectory]:
        """Let a block fill a new directory, and commit it. The block may use all of it besides
        `member` for temporary files. Raises like `temporary`."""
        with temporary(self._building, what) as folder:
            new = DataDirectory(folder)
            yield new
            move(new.member, self._staged)

    def resume(self) -> Path | None:
        """Complete an interrupted replacement, and return the place of the old data, if any."""
        shutil.rmtree(self._building, ignore_errors=True)
        if not self._staged.exists():
            return None
        if (self._member / GUARD).is_dir() and not (self._old / GUARD).exists():
            # etcd's files are all in place, and may be those of another restore by now.
            move(self._staged, self._building)
            shutil.rmtree(self._building)
            return None
        return self.install()

    def install(self) -> Path:
        """Complete a committed replacement, and return the place of the old data."""
        for name in NEW:
            if (self._staged / name).exists():
                set_aside(self._member / name, self._old)
                move(self._staged / name, self._member / name)
        for name in WITHOUT_SUCCESSOR:
            set_aside(self._member / name, self._old)
        operation = "etcd" if (self._old / GUARD).is_dir() else "force-new-cluster"
        now = time.strftime("%Y%m%dT%H%M%SZ", time.gmtime())
        place = self._member / "removed" / f"{operation}-{now}-{os.urandom(3).hex()}"
        place.parent.mkdir(exist_ok=True)
        move(self._staged, place)
        return place
