"""Verifies all backups in a destination. The schedule may add and delete files meanwhile."""

from __future__ import annotations

import os
import time
from collections.abc import Callable, Iterator
from contextlib import suppress
from errno import EIO
from itertools import islice, pairwise
from pathlib import Path
from typing import Final, TypeVar

from conclave import progress
from conclave.cluster.backups import catalogue
from conclave.cluster.backups.archive import Archive, Unreadable
from conclave.cluster.backups.changes.bookmark import Bookmark, read_bookmark
from conclave.cluster.backups.changes.layout import (
    FOLDER,
    NAME,
    RECORDING,
    Batch,
    ChangeFile,
    current,
    recording_prefix,
)
from conclave.cluster.backups.changes.replay import Replay, Until
from conclave.cluster.backups.destination import encryption
from conclave.cluster.backups.destination.encryption import Identity, NoKey
from conclave.cluster.backups.destination.interface import destination_at
from conclave.cluster.backups.histories.choice import Asked, Plan
from conclave.cluster.backups.histories.history import History
from conclave.cluster.backups.histories.reader import Reader, facts_of
from conclave.cluster.backups.histories.survey import histories_in, missing_end
from conclave.cluster.backups.histories.unread import needed_for_end
from conclave.cluster.backups.label import BACKUP_NAME, ENVELOPE_SUFFIX, Backup
from conclave.cluster.backups.record import home_id, write_verification
from conclave.cluster.backups.shortfall import known_shortfall
from conclave.cluster.backups.snapshots.contents import Contents, contents_of
from conclave.cluster.backups.state import fetching
from conclave.cluster.backups.verification.orphans import (
    expired_changes,
    orphan_problems,
    unexpired,
)
from conclave.cluster.backups.verification.trial import failure_of
from conclave.cluster.model.backup import Problem, StartedState, Verification
from conclave.cluster.model.errors import BadRequest, NotExact
from conclave.cluster.model.hints import Hint, command, either, then
from conclave.cluster.times.lookup import time_text
from conclave.node.errors import ConfigError
from conclave.node.storage.restore import summary_if_restorable
from conclave.node.storage.snapshot_file import SnapshotFile

PROBLEMS_MAX: Final = 100
UNREADABLE_MAX: Final = 1_000
T = TypeVar("T")
R = TypeVar("R")


def verify(
    cluster: str, data: Path, location: str | None, identity: str | None, directory: Path
) -> Verification:
    """Verify a location, or the backups with the cluster's name in its own. A result for its own
    directory is recorded. `directory` is an empty one, for temporary files.

    Raises:
        ClusterError: there are no backups, or they could not be checked.
    """
    own = catalogue.directory_of(cluster, data)
    if not (place := location or own):
        text = f"cluster {cluster!r} has no scheduled backups"
        hint = either(command("snapshot.verify", "DIR"), catalogue.ADD_SCHEDULE)
        raise BadRequest(text, hint=hint)
    began_s, destination = time.time(), destination_at(place)
    saved = read_bookmark(data, destination.location, None)  # first, so that the list has it
    known = known_shortfall(cluster, data, destination.location)
    with fetching(place, directory):
        archive = Archive(destination, data, rechecks=True)
        is_checked = _recordings_of(archive, None if location else cluster, known.writer)
        orphans = orphan_problems(archive, cluster, data, is_checked)
        result = _Check(archive, Identity(identity), data, directory).run(
            None if location else cluster, saved, orphans
        )
        result["warnings"] += islice(expired_changes(archive, data, is_checked), PROBLEMS_MAX)
        if own_backups := [each for each in archive.backups if each.label.writer == known.writer]:
            result["unsaved"] = known.lack(archive.reach(own_backups[-1])) or ""
    result |= {"time": time_text(began_s), "ms": (time.time() - began_s) * 1e3}
    if destination.location == own:
        with suppress(OSError):  # the cluster was wiped, or belongs to another user
            write_verification(data, result)
    return result


def _recordings_of(archive: Archive, cluster: str | None, writer: str) -> Callable[[str], bool]:
    """Chooses those of one cluster of this machine, or all."""
    if cluster is None:
        return lambda _: True
    writers = {writer, *(e.label.writer for e in archive.backups if e.label.home == home_id())}
    prefixes = tuple(recording_prefix(cluster, each) for each in writers)
    return lambda name: name.startswith(prefixes)


def _unreadable_end(archive: Archive, cluster: str, histories: list[History]) -> Problem | None:
    """Only a file that the newest state needs is a problem. Old ones are archived on purpose."""
    own = [each for each in histories if each.label.cluster == cluster]
    if (name := needed_for_end(archive, cluster, own)) is None:
        return None
    error, location = archive.unreadable[name], archive.destination.location
    return {
        "path": location,  # the file would count as damaged
        "text": f"the newest state needs {error.url}, which cannot be read: {error.strerror}",
        "hint": str(then(error.hint, command("snapshot.verify", location))),
    }


class _Check:
    """One verification. The methods may raise `OSError` and `NoKey`."""

    def __init__(self, archive: Archive, identity: Identity, data: Path, directory: Path) -> None:
        self._archive, self._identity, self._data, self._directory = (
            archive,
            identity,
            data,
            directory,
        )
        self._problems: dict[str, str] = {}
        self._read: set[ChangeFile] = set()
        self._replays = self._encrypted = 0
        self._started: list[StartedState] = []

    def run(
        self, cluster: str | None, saved: Bookmark | None, orphans: list[Problem]
    ) -> Verification:
        """Check the backups of one cluster of this machine, or all."""
        archive = self._archive
        own = cluster, home_id()
        backups = [
            e for e in archive.backups if not cluster or (e.label.cluster, e.label.home) == own
        ]
        self._check_labels(cluster)
        if not (backups or self._problems or orphans or archive.unread(cluster)):
            text = f"there are no scheduled backups in {archive.destination.location}"
            single = command("snapshot.status", archive.destination.location)
            hint = either("check the path, and that the files have their own names", single)
            raise BadRequest(text, hint=Hint(hint, "  # for a single snapshot"))
        for source in dict.fromkeys((each.label.cluster, each.label.home) for each in backups):
            self._check_cluster([e for e in backups if (e.label.cluster, e.label.home) == source])
        recordings = {each.label.recording for each in backups} - {""}
        for recording in sorted(recordings):
            self._check_files(recording)
            if self._gaps(recording, backups, saved):  # a deletion or a new file may explain them
                archive.changes(recording, again=True)
                self._problems |= self._gaps(recording, Archive(archive.destination).backups, saved)
        files = [each for name in recordings for each in current(archive.changes(name))]
        self._check_disk()
        clusters, histories = (
            [cluster] if cluster else archive.clusters(),
            histories_in(archive, backups),
        )
        problems: list[Problem] = [{"path": p, "text": t} for p, t in self._problems.items()]
        problems += filter(None, (_unreadable_end(archive, name, histories) for name in clusters))
        return {
            "directory": archive.destination.location,
            "time": "",
            "problems": [*problems, *orphans][:PROBLEMS_MAX],
            "unreadable": catalogue.unreadable_in(archive, clusters, histories)[-UNREADABLE_MAX:],
            "snapshots": sum(each.label.name not in archive.unreadable for each in backups),
            "change_files": sum(each.name not in archive.unreadable for each in files),
            "replays": self._replays,
            "started": self._started,
            "unsaved": "",
            "warnings": list(islice(self._strays(recordings), PROBLEMS_MAX)),
            "encrypted": self._encrypted,
            "ms": 0.0,
        }

    def _check_disk(self) -> None:
        """A file that its disk cannot read is damaged."""
        for name, error in self._archive.unreadable.items():
            if error.errno == EIO and self._archive.destination.path:
                self._problems[error.url] = self._archive.why_unreadable(name)

    def _check_labels(self, cluster: str | None) -> None:
        """Find the backups that no list shows any more."""
        archive, labelled = self._archive, {each.label.name for each in self._archive.backups}
        clusters = archive.clusters()
        for name in sorted(archive.sizes.keys() - labelled - archive.unreadable.keys()):
            # A copy that the user has renamed may have the form of a name, and another cluster's.
            parts = BACKUP_NAME.fullmatch(name)
            is_backup = parts and (
                parts[1] == cluster if cluster else parts[1] in clusters or not clusters
            )
            is_decrypted = f"{name}{encryption.SUFFIX}" in labelled
            if is_backup and not is_decrypted and name in archive.destination.sizes():
                is_encrypted = name.endswith(encryption.SUFFIX)
                label = f"its label {name}{ENVELOPE_SUFFIX}" if is_encrypted else "its label"
                path = archive.path_of(name)
                self._problems[path] = f"{path} is corrupt: {label} is missing or unreadable"

    def _strays(self, recordings: set[str]) -> Iterator[str]:
        """Find what was renamed or unpacked, and so may leave the end of the changes missing."""
        archive = self._archive
        for name in archive.recordings():
            if not RECORDING.fullmatch(name):
                yield f"{self._folder(name)} is ignored, because of its name"
            elif name in recordings and f"{FOLDER}/{name}" not in archive.unreadable:
                for each, size in sorted(archive.destination.sizes(f"{FOLDER}/{name}").items()):
                    if size and not NAME.fullmatch(each) and not each.startswith("."):
                        yield f"{self._folder(name)}/{each} is ignored, because of its name"

    def _check_cluster(self, backups: list[Backup]) -> None:
        """Check the snapshots, and start the states that a restore from the directory offers."""
        previous = None
        for number, backup in enumerate(backups):
            progress.report("verifying the snapshots", number, len(backups))
            if (checked := self._noting(backup.path, self._check_snapshot, backup)) is None:
                continue
            if previous and previous[0].label.recording == backup.label.recording:
                self._compare(*previous, backup, checked[1])
            previous = backup, checked[0]
        del previous, checked  # frees their disk space
        self._check_end(histories_in(self._archive, backups)[-1])
        if self._identity.path or not backups[-1].file_sha256:
            self._start_newest(backups)

    def _check_end(self, history: History) -> None:
        is_closed = f"{FOLDER}/{history.label.recording}" in self._archive.unreadable
        if not is_closed and (text := missing_end(self._archive, history)):
            self._problems[self._folder(history.label.recording)] = text

    def _check_snapshot(self, backup: Backup) -> tuple[SnapshotFile, Contents] | None:
        if not backup.is_readable:
            return None
        if backup.file_sha256 and not self._identity.path:
            self._encrypted += 1
            self._archive.check_encrypted(backup)
            return None
        snapshot = self._archive.snapshot(backup, self._identity, self._directory)
        summary_if_restorable(snapshot)
        return snapshot, contents_of(snapshot)

    def _compare(self, old: Backup, base: SnapshotFile, new: Backup, wanted: Contents) -> None:
        revision = new.label.revision
        if not old.label.revision < revision <= self._archive.reach(old):
            return  # the changes were thinned out, or `_gaps` finds what is missing
        replay = self._replay(old, base, Until(revision))
        found = contents_of(replay.write(self._directory))
        if replay.revision == revision:
            self._replays += 1
        if (replay.revision == revision and found != wanted) or replay.mismatch:
            self._problems[self._folder(old.label.recording)] = (
                f"{old.path} and its changes do not give the keys of {new.path}: "
                f"{replay.mismatch or 'a member may have had other data than the majority'}"
            )

    def _start_newest(self, backups: list[Backup]) -> None:
        """The damage that refuses the newest state is a problem of its own."""
        reader = Reader(self._archive, backups, None, self._identity, self._directory)
        try:
            self._start(*reader.read(Asked()))
        except NotExact as refusal:
            for each in refusal.data["candidates"]:
                with suppress(NotExact, NoKey):
                    self._start(*reader.read(Asked(each["revision"], None, each["history"])))
        for name, text in reader.holdings.damaged.items():
            if name in self._archive.unreadable:
                continue
            if os.path.basename(name) in self._archive.destination.sizes(os.path.dirname(name)):
                self._problems.setdefault(self._archive.path_of(name), text)

    def _start(self, plan: Plan, state: SnapshotFile, replay: Replay) -> None:
        contents = contents_of(state)
        if failure := failure_of(state, contents, self._data, self._directory):
            text = f"a cluster with {plan.span.snapshot.path} and its changes {failure}"
            self._problems[self._archive.destination.location] = text
        else:
            self._started.append({**facts_of(plan, replay), "keys": contents.keys})

    def _replay(self, backup: Backup, base: SnapshotFile, until: Until) -> Replay:
        """It ends in silence before a damaged file, which is a problem of its own."""

        def batches() -> Iterator[Batch]:
            for file in self._archive.after(backup):
                if (found := self._batches_of(file)) is None:
                    return
                yield from found

        return Replay(base, batches(), until)

    def _batches_of(self, file: ChangeFile) -> Iterator[Batch] | None:
        self._read.add(file)
        return self._noting(self._archive.path_of(file.name), self._check_file, file)

    def _check_file(self, file: ChangeFile) -> Iterator[Batch] | None:
        if file.is_encrypted and not self._identity.path:
            self._archive.stored(file)
            self._encrypted += 1
            return None
        return self._archive.batches(file, self._identity)

    def _check_files(self, recording: str) -> None:
        files = [
            each for each in current(self._archive.changes(recording)) if each not in self._read
        ]
        for number, file in enumerate(files):
            progress.report("verifying the changes", number, len(files))
            self._batches_of(file)

    def _gaps(
        self, recording: str, backups: list[Backup], saved: Bookmark | None
    ) -> dict[str, str]:
        """Files are deleted from the beginning, up to a snapshot. Any other file is missed."""
        if f"{FOLDER}/{recording}" in self._archive.unreadable:
            return {}
        files, folder = unexpired(self._archive, self._data, recording), self._folder(recording)
        revisions = [each.label.revision for each in backups if each.label.recording == recording]
        spans = [(a.last, b.after) for a, b in pairwise(files) if not b.follows(a)]
        if files and (earlier := [each for each in revisions if each < files[0].after]):
            first = files[0]
            if not any(first.after <= each <= first.last for each in revisions):
                spans.append((max(earlier), first.after))
        last = max([*revisions, *(each.last for each in files)], default=0)
        if saved and saved.recording == recording and saved.revision > last:
            spans.append((last, saved.revision))
        return {
            f"{folder}/*-{after}-*": f"a file of changes is missing in {folder}: "
            + (f"revisions {after + 1} to {end}" if end > after else f"after revision {after}")
            for after, end in spans
        }

    def _folder(self, recording: str) -> str:
        return self._archive.path_of(f"{FOLDER}/{recording}")

    def _noting(self, path: str, check: Callable[[T], R], file: T) -> R | None:
        """None = the file is damaged or unreadable, or the schedule has deleted it."""
        try:
            return check(file)
        except (FileNotFoundError, Unreadable):
            pass
        except ConfigError as error:
            self._problems[path] = str(error)
        except OSError as error:
            if error.errno != EIO or self._archive.destination.path is None:
                raise
            self._problems[path] = f"cannot read {path}: {error.strerror}"
        return None
