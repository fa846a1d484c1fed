"""Takes one scheduled backup, and deletes those that it supersedes. It runs in the worker.

    receive ─► compare with the previous backup ─► compress ─► verify ─► rename ─► delete

The uncompressed snapshots are files without a name in the directory of the backups. A killed
worker leaves at most an unfinished file, which the next backup deletes.
"""

from __future__ import annotations

import os
import re
from collections.abc import Callable
from contextlib import AbstractContextManager, suppress
from datetime import UTC, datetime
from pathlib import Path
from typing import Final, TypedDict

from msgspec.structs import replace

from conclave.cluster.directories.missing import mount_point
from conclave.cluster.directories.space import stopping_at_reserve
from conclave.cluster.host.event import rfc3339
from conclave.cluster.host.ownership import make_folder
from conclave.cluster.host.places import is_mount_point
from conclave.cluster.model.backup import ListedSnapshot
from conclave.cluster.model.errors import ClusterError, Degraded
from conclave.cluster.operations.backups import files, lineage
from conclave.cluster.operations.backups.catalogue import backups_in, listed
from conclave.cluster.operations.backups.compression import has_content
from conclave.cluster.operations.backups.label import SUFFIX, Backup, Label
from conclave.cluster.operations.backups.newest import Newest
from conclave.cluster.operations.backups.record import (
    home_id,
    read_record,
    remember_directory,
    write_record,
    writer_id,
)
from conclave.cluster.operations.backups.retention import expendable
from conclave.cluster.settings.config import check_backup_directory
from conclave.node.errors import ConfigError
from conclave.node.storage.snapshot_copy import COPYING, NoCopy
from conclave.node.storage.snapshot_file import SnapshotFile, Summary

NICENESS: Final = 5
"""The nodes come first, but a busy machine must not starve the backups."""
WARNINGS_MAX: Final = 3
ELSEWHERE: Final = "choose another --backup-to"
Choose = Callable[[], AbstractContextManager[Newest]]


class Outcome(TypedDict):
    """The result of one turn of the schedule."""

    newest: ListedSnapshot
    is_new: bool
    """False = the previous backup has all data."""
    confirmed: str | None
    """When the snapshot was taken; None = no quorum has confirmed it."""
    doubt: str
    deleted: int
    beyond_limit: int
    """The files with the cluster's name that exceed the number to keep."""
    warnings: list[str]
    suspects: list[str]
    """As in `Newest`."""


def take(choose: Choose, cluster: str, data: Path, directory: Path, keep: int) -> Outcome:
    """Bring the backups of a cluster up to date. `choose` opens the snapshot of a member.

    Raises:
        ClusterError: that has failed, and no backup was deleted.
    """
    with files.writing(f"a backup to {directory}", ELSEWHERE):
        series = _Series(cluster, data, directory)
        time = rfc3339(datetime.now(UTC))
        with choose() as member:
            snapshot, summary = files.receive_in(member.pieces, directory)
        newest, is_new = series.add(snapshot, summary, time, member.doubt)
    deleted = series.prune(newest, keep)
    confirmed = None if member.doubt else time
    series.save_record(newest, confirmed)
    named = sum(each.label.cluster == cluster for each in series.found)
    return {
        "newest": listed(newest),
        "is_new": is_new,
        "confirmed": confirmed,
        "doubt": member.doubt,
        "deleted": deleted,
        "beyond_limit": max(0, named - keep),
        "warnings": [*member.warnings, *series.warnings][:WARNINGS_MAX],
        "suspects": list(member.suspects),
    }


class _Series:
    """The backups of one cluster in one directory. The methods may raise `OSError`."""

    def __init__(self, cluster: str, data: Path, directory: Path) -> None:
        check_backup_directory(str(directory), data)
        self._cluster, self._data, self._directory = cluster, data, directory
        self._record = read_record(data).about(str(directory))
        if not self._record.token:
            self._record = replace(self._record, token=os.urandom(16).hex())
            with files.writing(data / "backups.json", ""):
                write_record(data, self._record)
        self._writer = writer_id(data, self._record)
        self.found: list[Backup] = []
        """Of all clusters, the newest last."""
        self.warnings: list[str] = []
        with suppress(FileNotFoundError):
            self.found = backups_in(directory, self._record.damaged)
        self._check_mounted()
        make_folder(directory)

    def _own(self) -> list[Backup]:
        return [each for each in self.found if each.label.writer == self._writer]

    def _check_mounted(self) -> None:
        """Without its disk, the path leads to the disk that has the mount point."""
        mount = self._record.mount
        if mount and not self._own() and not is_mount_point(Path(mount)):
            raise ClusterError(
                f"the disk of {self._directory} is no longer mounted at {mount}",
                hint=f"mount it, or {ELSEWHERE}",
            )

    def add(
        self, snapshot: SnapshotFile, summary: Summary, time: str, doubt: str
    ) -> tuple[Backup, bool]:
        """Return a verified backup with the data of a snapshot, and whether it is a new file.

        Raises:
            Degraded: no quorum has confirmed the snapshot, and it adds no revision.
        """
        sequence, name = self._next_name(time)
        history = sequence
        for previous in reversed(self._own()):
            if (old := self._open(previous)) is None:
                continue
            label = previous.label
            if doubt and summary.revision <= label.revision:
                raise Degraded(f"{doubt}, and has no newer ones", hint="conclave status")
            if reason := lineage.reason_to_keep(old, snapshot):
                self.warnings.append(f"the earlier backups stay, because the last one {reason}")
            elif label.quorum and label.keys == summary.keys and lineage.has_all(old, snapshot):
                return previous, False
            else:
                history = label.history
            del old  # frees its disk space
            break
        label = Label(
            name=name,
            cluster=self._cluster,
            home=home_id(),
            writer=self._writer,
            sequence=sequence,
            history=history,
            time=time,
            revision=summary.revision,
            compacted=lineage.compacted(snapshot),
            keys=summary.keys,
            size_bytes=summary.size_bytes,
            sha256=summary.sha256,
            quorum=not doubt,
        )
        path = self._directory / label.name
        files.add(snapshot, label.header(), path, f"{self._cluster}-{label.home}.")
        self.found.append(Backup(path, label, path.stat().st_size))
        return self.found[-1], True

    def _next_name(self, time: str) -> tuple[int, str]:
        """The next sequence number, and an unused name with it."""
        sequence = max((each.label.sequence for each in self.found), default=0)
        moment = re.sub(r"[-:]|\.\d+", "", time)
        while True:
            sequence += 1
            name = f"{self._cluster}-{sequence:06}-{moment}-{self._writer[:6]}{SUFFIX}"
            if not os.path.lexists(self._directory / name):
                return sequence, name

    def _open(self, backup: Backup) -> SnapshotFile | None:
        """None = it is damaged."""
        if backup.is_damaged:
            return None
        try:
            with (
                open(backup.path, "rb") as file,
                stopping_at_reserve("the previous backup", self._directory, COPYING),
            ):
                snapshot = SnapshotFile(file, backup.path.name, directory=self._directory)
            if snapshot.digest == backup.label.sha256:
                return snapshot
        except NoCopy as error:
            raise error.error from error
        except (ConfigError, OSError):
            pass
        self._mark_damaged(backup)
        return None

    def _mark_damaged(self, backup: Backup) -> None:
        self.found[self.found.index(backup)] = backup._replace(is_damaged=True)
        self.warnings.append(f"{backup.path} is damaged or was changed, and stays")

    def prune(self, newest: Backup, keep: int) -> int:
        """Delete the expendable files that are as they were written, and return their number.
        The backup itself has succeeded, so an error is only a warning."""
        deleted = 0
        for each in expendable(self.found, newest, keep):
            try:
                if has_content(each.path, each.label.sha256):
                    each.path.unlink()
                    self.found.remove(each)
                    deleted += 1
                else:
                    self._mark_damaged(each)
            except OSError as error:
                self.warnings.append(f"cannot delete {each.path}: {error.strerror}")
        return deleted

    def save_record(self, newest: Backup, confirmed: str | None) -> None:
        """The record only saves work, so a full disk is no reason to fail."""
        record = replace(
            self._record,
            mount=mount_point(self._directory),
            newest=listed(newest),
            confirmed=confirmed or self._record.confirmed,
            damaged=[each.path.name for each in self._own() if each.is_damaged],
        )
        with suppress(OSError):
            write_record(self._data, record)
        remember_directory(self._cluster, str(self._directory))
