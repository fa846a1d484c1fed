"""The interface `Stores`, and the description of what a store contains.

A *store* is the data of one member: the directory `db` in its node's directory, and for conclave's
own nodes the mark beside it. A store is only read through a copy, because opening a database
changes its files.
"""

from __future__ import annotations

import errno
import os
import shutil
from collections.abc import Callable, Collection
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Final, Protocol

from conclave import progress
from conclave.cluster.model.recovery import Condition
from conclave.cluster.settings.config import Identity

if TYPE_CHECKING:
    from conclave.node.storage.snapshot_file import SnapshotFile, Summary

COPY_ATTEMPTS: Final = 10
OF_THE_HOST: Final = frozenset(
    {errno.ENOSPC, errno.EDQUOT, errno.EFBIG, errno.EMFILE, errno.ENFILE, errno.ENOMEM}
    | {errno.EACCES, errno.EPERM, errno.EROFS}
)
"""These errors say nothing about the data. A store must not count as lost because of them."""


@dataclass(frozen=True, slots=True)
class Contents:
    """The data that one store still has."""

    condition: Condition
    detail: str = ""
    """The reason for the condition."""
    term: int = 0
    index: int = 0
    """The last log entry. For a lost store, the last one that it is known to have had."""
    revision: int | None = None
    """The revision after that entry; None = unknown."""
    revision_min: int = 0
    """If it is unknown: the revision before the entries that were not applied."""
    revision_max: int = 0
    """If it is unknown: the revision if each of those entries is a write."""
    digest: bytes = b""
    """Equal for stores with the same keys, leases and users; b"" = unknown."""
    compacted: int = 0
    checksums: tuple[tuple[int, int], ...] = ()
    """The last revisions, each with the checksum of the history from `compacted` to it."""
    uuid: str = ""
    cluster_id: int = 0
    member_id: int = 0
    voters: frozenset[int] = frozenset()
    learners: frozenset[int] = frozenset()
    """Zeros and empty values mean that the store does not tell."""
    has_auth: bool | None = None
    """Authentication is enabled; None = unknown."""
    state_bytes: int = 0
    """The estimated size of its data in a new store; 0 = unknown."""


class Changing(Exception):
    """A store cannot be copied, because its member keeps writing to it."""


class Stores(Protocol):
    """The stores of one engine: `own.OwnStores` or `etcd.EtcdStores`.

    `scratch` is an empty directory, which the caller deletes.
    """

    empty_bytes: int
    """The disk space of a store without data."""

    def check(self) -> None:
        """Check that the programs for `export` and `create` exist.

        Raises:
            ClusterError: one is missing.
        """

    def exists(self, database: Path) -> bool:
        """Whether the main files of a store are there. They are not read."""

    def stamp(self, database: Path) -> str:
        """A text that changes with each write to a store; "" = its files do not show that."""

    def read(self, database: Path, scratch: Path) -> Contents:
        """Read and verify a whole store.

        Raises:
            OSError, Changing: it cannot be copied.
        """

    def export(self, database: Path, scratch: Path, snapshot: Path) -> None:
        """Write a snapshot file of a readable store, with all of its log applied."""

    def size_for(self, summary: Summary) -> int:
        """The estimated size of a snapshot's data in a store, as its quota counts it."""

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
        """Create `folder/NODE/db` for each node of `old`, and return the IDs in these stores.

        Args:
            bump_to: as for `SnapshotFile.items`.
        """


def copy_unchanged(source: Path, target: Path, version: Callable[[Path], object]) -> None:
    """Copy a directory, until its `version` is the same before and after the copy.

    Raises:
        OSError: a file cannot be read or written.
        Changing: the version has changed in each attempt.
    """
    for _ in range(COPY_ATTEMPTS):
        shutil.rmtree(target, ignore_errors=True)
        with suppress(FileNotFoundError):  # the member has just deleted a file
            before = version(source)
            _copy_files(source, target)
            if version(source) == before:
                return
    raise Changing(source)


def _copy_files(source: Path, target: Path) -> None:
    """Unlike `shutil.copytree`, this keeps the number of an error."""
    target.mkdir()
    paths = list(source.iterdir())
    for done, path in enumerate(paths, 1):
        if path.is_dir():
            _copy_files(path, target / path.name)
        elif path.is_file() and path.suffix != ".tmp":  # etcd's reserve for its next log file
            shutil.copyfile(path, target / path.name)
            progress.report("copying a store", done, len(paths))


def raise_host_error(message: str, path: Path) -> None:
    """Raise the error of the host that the message of a library ends with, if there is one."""
    for number in OF_THE_HOST:
        if message.endswith(os.strerror(number)):
            raise OSError(number, os.strerror(number), str(path))
