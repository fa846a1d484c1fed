"""Takes one scheduled backup, and deletes those that it supersedes. It runs in the worker.

    receive ─► compare with the previous backup ─► compress ─► verify ─► encrypt ─► rename ─► delete

The uncompressed snapshots are files without a name. A killed worker leaves at most an unfinished
file, which the next backup deletes.
"""

from __future__ import annotations

import os
import re
from collections.abc import Callable
from contextlib import AbstractContextManager, ExitStack, suppress
from datetime import UTC, datetime
from pathlib import Path
from typing import Any, Final, NamedTuple, TypedDict

from msgspec.structs import replace

from conclave.cluster.backups import lineage
from conclave.cluster.backups.archive import Archive, Unreadable
from conclave.cluster.backups.catalogue import listed
from conclave.cluster.backups.changes.bookmark import Bookmark, read_bookmark
from conclave.cluster.backups.changes.layout import FOLDER, current, recording_prefix
from conclave.cluster.backups.destination.encryption import Identity
from conclave.cluster.backups.destination.interface import destination_at
from conclave.cluster.backups.histories.origin import First, Origin, origin_of
from conclave.cluster.backups.histories.survey import histories_in
from conclave.cluster.backups.label import ENVELOPE_SUFFIX, SUFFIXES, Backup, Label
from conclave.cluster.backups.record import (
    ELSEWHERE,
    Outline,
    check_mounted,
    home_id,
    record_with_token,
    remember_directory,
    write_record,
    writer_id,
)
from conclave.cluster.backups.schedule.deletion import Deletion
from conclave.cluster.backups.schedule.recording_end import reason_to_keep_changes
from conclave.cluster.backups.schedule.retention import expendable, expendable_changes
from conclave.cluster.backups.snapshots import files
from conclave.cluster.backups.snapshots.compression import has_content
from conclave.cluster.backups.snapshots.newest import Newest
from conclave.cluster.directories.missing import mount_point
from conclave.cluster.host.event import rfc3339
from conclave.cluster.host.ownership import make_folder
from conclave.cluster.host.refusal import FULL
from conclave.cluster.model.backup import ListedSnapshot, Undeleted
from conclave.cluster.model.errors import Degraded
from conclave.cluster.model.hints import command
from conclave.cluster.model.location import is_object_url
from conclave.cluster.resources.scratch import Scratch
from conclave.cluster.settings.backups import check_outside
from conclave.cluster.settings.config import ClusterPaths
from conclave.cluster.stores.contents.last_restore import forget_restore, last_restore
from conclave.node.errors import ConfigError
from conclave.node.storage.snapshot_file import SnapshotFile, Summary

WARNINGS_MAX: Final = 3
Choose = Callable[[], AbstractContextManager[Newest]]


class Settings(NamedTuple):
    """Those of a cluster's backups."""

    cluster: str
    data: Path
    location: str
    keep: int
    encrypt_to: str = ""
    before_compaction: bool = False
    cluster_id: int = 0
    """Both are as in `Label`."""


class Outcome(TypedDict):
    """The result of one turn of the schedule."""

    newest: ListedSnapshot
    recording: str
    """As in the label of `newest`."""
    outdated: str | None
    """The present recording, if it is of an earlier history. Its recorder has not noticed that."""
    is_new: bool
    """False = the previous backup has all data."""
    confirmed: str | None
    """When the snapshot was taken; None = no quorum has confirmed it."""
    doubt: str
    deleted: int
    undeleted: Undeleted | None
    beyond_limit: int
    """The files with the cluster's name that the schedule does not count."""
    warnings: list[str]
    suspects: list[str]
    """As in `Newest`."""


def take(choose: Choose, settings: Settings) -> Outcome:
    """Bring the backups of a cluster up to date. `choose` opens the snapshot of a member.

    Raises:
        ClusterError: that has failed, and no backup was deleted.
    """
    with files.writing(f"a backup to {settings.location}", ELSEWHERE), ExitStack() as stack:
        scratch = Path(settings.location)
        if settings.encrypt_to or is_object_url(settings.location):
            scratch = stack.enter_context(Scratch(ClusterPaths(settings.data, Path()))).path
        series = _Series(settings, scratch)
        began = rfc3339(datetime.now(UTC))
        with choose() as member:
            snapshot, summary = files.receive_in(member.pieces, scratch)
        newest, is_new = series.add(snapshot, summary, member.doubt)
    confirmed, outline = None if member.doubt else began, lineage.outline_of(snapshot)
    series.save_record(newest, outline, confirmed)  # the recorder looks for the file that it names
    forget_restore(settings.data, series.restored)
    deleted = series.prune(newest)
    series.save_record(newest, outline, confirmed)  # with the files that were found damaged
    named = [each for each in series.found if each.label.cluster == settings.cluster]
    counted = sum(each.label.history == newest.label.history and each.is_usable for each in named)
    return {
        "newest": listed(newest),
        "recording": newest.label.recording,
        "outdated": series.outdated,
        "is_new": is_new,
        "confirmed": confirmed,
        "doubt": member.doubt,
        "deleted": deleted,
        "undeleted": series.undeleted,
        "beyond_limit": max(0, len(named) - (settings.keep or counted)),
        "warnings": [*member.warnings, *series.warnings][:WARNINGS_MAX],
        "suspects": list(member.suspects),
    }


def _is_seeded(snapshot: SnapshotFile) -> bool:
    """As `First.is_seeded`."""
    return 0 < snapshot.position()[1] < snapshot.revision() - 1


class _Series:
    """The backups of one cluster in one destination. The methods may raise `OSError`."""

    def __init__(self, settings: Settings, scratch: Path) -> None:
        """`scratch` is for the files that are not encrypted."""
        self._settings, self._scratch, data = settings, scratch, settings.data
        self._destination = destination = destination_at(settings.location)
        if destination.path:
            check_outside(settings.location, data)
        with files.writing(data / "backups.json", ""):
            self._record = record_with_token(data).about(destination.location)
        self._writer = writer_id(data, self._record)
        bookmark = self._bookmark()
        self._recording, self._batches = (
            (bookmark.recording, bookmark.number) if bookmark else ("", 0)
        )
        self.restored = last_restore(data)
        self.outdated: str | None = None
        """As in `Outcome`."""
        self._archive = Archive(destination, data)
        self.found = self._archive.backups
        """Of all clusters, the newest last."""
        self.warnings: list[str] = []
        self.undeleted, self._expired = self._record.undeleted, self._record.expired
        """Both are as in `Record`."""
        self._damaged = {*self._record.damaged} & self._archive.sizes.keys()
        """The names of those that a backup has found to be."""
        if destination.path:
            if not self._own():
                check_mounted(self._record)
            make_folder(destination.path)

    def _own(self) -> list[Backup]:
        return [each for each in self.found if each.label.writer == self._writer]

    def _bookmark(self) -> Bookmark | None:
        """That of the present recording."""
        settings = self._settings
        found = read_bookmark(settings.data, self._destination.location, settings.encrypt_to)
        return found if found and self._has_recorded(found.recording) else None

    def _has_recorded(self, recording: str) -> bool:
        return recording.startswith(recording_prefix(self._settings.cluster, self._writer))

    def add(self, snapshot: SnapshotFile, summary: Summary, doubt: str) -> tuple[Backup, bool]:
        """Return a verified backup with the data of a snapshot, and whether it is a new file.

        Raises:
            Degraded: no quorum has confirmed the snapshot, and it adds no revision.
        """
        settings, time = self._settings, rfc3339(datetime.now(UTC))
        sequence, name = self._next_name(time)
        continued: Label | None = None
        for previous in reversed(self._own()):
            if (old := self._open(previous)) is None:
                continue
            label = previous.label
            if doubt and summary.revision <= label.revision and previous.is_readable:
                raise Degraded(f"{doubt}, and has no newer ones", hint=command("status"))
            watched = label.recording == self._recording != ""
            reason = lineage.reason_to_keep(old, snapshot, watched=watched)
            if not (reason or watched):
                reason = reason_to_keep_changes(
                    self._archive, settings.data, previous, old, snapshot
                )
            if not reason and self._is_replaced(label, snapshot):
                reason = lineage.OTHER_LOG
            if reason:
                self.warnings.append(f"the earlier backups stay, because the last one {reason}")
            elif self._could_stand_in(previous, summary) and lineage.has_all(old, snapshot):
                return previous, False
            else:
                continued = label
            del old  # frees its disk space
            break
        if continued is None:
            origin = self._origin_of(snapshot)
        else:
            origin = Origin(continued.parent, continued.found)
        history = continued.history if continued else sequence
        earlier = (each.label.recording for each in self._own() if each.label.history != history)
        if self._recording and self._recording in earlier:
            self.outdated = self._recording
        label = Label(
            name=name,
            cluster=settings.cluster,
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
            recording="" if self.outdated else self._recording,
            batches=self._batches,
            before_compaction=settings.before_compaction,
            cluster_id=settings.cluster_id,
            parent=origin.parent,
            found=origin.found,
        )
        added = files.add(snapshot, label, self._destination, self._scratch, settings.encrypt_to)
        self.found.append(added)
        return added, True

    def _is_replaced(self, previous: Label, snapshot: SnapshotFile) -> bool:
        """A restore begins a history even if it has given up nothing, as in an empty cluster."""
        return self.restored is not None or (previous.revision == 1 and _is_seeded(snapshot))

    def _origin_of(self, snapshot: SnapshotFile) -> Origin:
        is_seeded = _is_seeded(snapshot)

        def is_related(backup: Backup) -> bool | None:
            """Two new clusters may begin with the same writes."""
            if (old := self._open(backup)) is None:
                return None
            if is_seeded:
                return lineage.shares_writes(old, snapshot)
            return backup.label.revision > 1 and not lineage.reason_to_keep(old, snapshot)

        settings = self._settings
        named = (each for each in self.found if each.label.cluster == settings.cluster)
        first = First(self._writer, settings.cluster_id, snapshot.revision(), is_seeded)
        return origin_of(first, self.restored, histories_in(self._archive, named), is_related)

    def _could_stand_in(self, previous: Backup, summary: Summary) -> bool:
        label, is_encrypted = previous.label, bool(self._settings.encrypt_to)
        if self._settings.before_compaction:  # the file needs that mark, and the present time
            return False
        if previous.label.name in self._archive.unreadable or self._lacks_changes(previous):
            return False
        wanted = (True, summary.keys, self._recording, is_encrypted)
        return (label.quorum, label.keys, label.recording, bool(previous.file_sha256)) == wanted

    def _lacks_changes(self, backup: Backup) -> bool:
        """Whether the newest state needs a file after the backup that cannot be read."""
        files = [each for each in self._archive.after(backup) if not backup.label.has(each)]
        self._archive.try_reading(oldest := files[:1])
        return any(each.name in self._archive.unreadable for each in oldest)

    def _next_name(self, time: str) -> tuple[int, str]:
        """The next sequence number, and an unused name with it."""
        unread = (each.sequence for each in self._archive.unread())
        sequence = max([0, *unread, *(each.label.sequence for each in self.found)])
        moment, suffix = re.sub(r"[-:]|\.\d+", "", time), SUFFIXES[bool(self._settings.encrypt_to)]
        while True:
            sequence += 1
            name = f"{self._settings.cluster}-{sequence:06}-{moment}-{self._writer[:6]}{suffix}"
            if name not in self._archive.sizes and not os.path.lexists(self._archive.path_of(name)):
                return sequence, name

    def _open(self, backup: Backup) -> SnapshotFile | Outline | None:
        """None = it is damaged, or nothing is known about its content. A download is avoided."""
        record, is_local = self._record, self._destination.path is not None
        is_outlined = record.newest is not None and record.newest["path"] == backup.path
        outline = record.outline if is_outlined else None
        if backup.is_damaged:
            return None
        if not backup.is_readable:
            return outline
        if backup.file_sha256 or (outline and not is_local):
            return outline if self._is_intact(backup) else None
        try:
            return self._archive.snapshot(backup, Identity(None), self._scratch)
        except Unreadable:
            self._replace(backup, is_readable=False)
            return outline
        except (ConfigError, OSError) as error:
            if isinstance(error, OSError) and (error.errno in FULL or not is_local):
                raise
        self._mark_damaged(backup)
        return None

    def _is_intact(self, backup: Backup) -> bool:
        """An object store is trusted until the next verification."""
        try:
            if self._destination.path is None:
                return True
            if backup.file_sha256:
                self._archive.check_encrypted(backup)
                return True
            if has_content(Path(backup.path), backup.label.sha256):
                return True
        except Unreadable:
            self._replace(backup, is_readable=False)
            return False
        except ConfigError:
            pass
        self._mark_damaged(backup)
        return False

    def _replace(self, backup: Backup, **facts: Any) -> None:
        self.found[self.found.index(backup)] = backup._replace(**facts)

    def _mark_damaged(self, backup: Backup) -> None:
        self._replace(backup, is_damaged=True)
        self._damaged.add(backup.label.name)
        self.warnings.append(f"{backup.path} is damaged or was changed, and stays")

    def prune(self, newest: Backup) -> int:
        """Delete the expendable files that are as they were written, and return the number of
        snapshots. The backup itself has succeeded, so an error is only a warning."""
        deletion, before = Deletion(self._destination), len(self.found)
        expired = expendable(self.found, newest, self._settings.keep)
        deletion.of_snapshots(expired, self._is_intact, self.found.remove)
        deletion.of_files(self._lone_envelopes())
        try:
            self._prune_changes([e for e in self._own() if e not in expired], newest, deletion)
        except OSError as error:
            deletion.note(error, FOLDER)
        if undeleted := deletion.undeleted():
            self.warnings.append(f"cannot delete {undeleted['path']}: {undeleted['reason']}")
        self.undeleted, self._expired = undeleted, self._expired if undeleted else {}
        return before - len(self.found)

    def _lone_envelopes(self) -> list[str]:
        """A backup that has failed may have left its label."""
        end, sizes = f"-{self._writer[:6]}{SUFFIXES[1]}{ENVELOPE_SUFFIX}", self._archive.sizes
        labels = (name for name in sizes if name.endswith(end))
        return [name for name in labels if name.removesuffix(ENVELOPE_SUFFIX) not in sizes]

    def _prune_changes(self, left: list[Backup], newest: Backup, deletion: Deletion) -> None:
        """A recording that has begun during this backup has no snapshot yet, and stays."""
        names = set(filter(self._has_recorded, self._archive.recordings()))
        if (present := self._bookmark()) and present.recording != self._recording:
            names.discard(present.recording)
        changes = {name: self._archive.changes(name) for name in names}
        unread = [e for e in self._archive.unread() if self._writer.startswith(e.writer)]
        old = expendable_changes(left, newest, self._settings.keep, changes, unread)
        longest = {each for files in changes.values() for each in current(files)}
        self._expired = {each.recording: each.number for each in old if each in longest}
        deletion.of_files([each.name for each in old])
        for name in names - {self._recording} if self._destination.path else ():
            with suppress(OSError):  # it is not empty
                os.rmdir(self._archive.path_of(f"{FOLDER}/{name}"))

    def save_record(self, newest: Backup, outline: Outline, confirmed: str | None) -> None:
        """Without the record, older backups only stay. So a full disk is no reason to fail."""
        settings, directory = self._settings, self._destination.path
        record = replace(
            self._record,
            mount=mount_point(directory) if directory else "",
            newest=listed(newest),
            outline=outline,
            label=newest.label,
            recording=newest.label.recording,
            confirmed=confirmed or self._record.confirmed,
            damaged=sorted(self._damaged),
            undeleted=self.undeleted,
            expired=self._expired,
        )
        with suppress(OSError):
            write_record(settings.data, record)
        remember_directory(settings.cluster, self._destination.location)
