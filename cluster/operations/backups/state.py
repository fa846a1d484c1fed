"""Builds the state of one moment from scheduled backups, as a snapshot.

    choose a snapshot ─► fetch and check it ─► replay its changes up to the moment

If that snapshot is damaged, an earlier one and more changes give the same state. If a file of
changes is damaged, the state ends before it, and a warning names it.
"""

from __future__ import annotations

import os
import time
from collections.abc import Iterator
from contextlib import contextmanager, nullcontext, suppress
from datetime import datetime
from errno import EIO, ENOENT
from math import inf
from pathlib import Path
from shlex import quote
from typing import NamedTuple

from conclave.cluster.directories.known_clusters import describe
from conclave.cluster.directories.space import stopping_at_reserve
from conclave.cluster.host.refusal import FULL
from conclave.cluster.model.backup import LATEST, BackupState, ListedSnapshot, SnapshotList, is_s3
from conclave.cluster.model.errors import BadRequest, ClusterError
from conclave.cluster.model.moment import FORMS, parse_moment
from conclave.cluster.operations.backups import catalogue, lineage
from conclave.cluster.operations.backups.catalogue import DAMAGED, OTHER_HOME, time_text
from conclave.cluster.operations.backups.label import SUFFIXES, Backup
from conclave.cluster.operations.backups.read import check_checksum, opened, reading
from conclave.cluster.operations.backups.shelf import Shelf, unpacked
from conclave.cluster.operations.backups.shortfall import known_shortfall
from conclave.cluster.operations.changes.layout import MARK_MS, Batch, current
from conclave.cluster.operations.changes.replay import REPLAYING, Mismatch, Replay, Until
from conclave.cluster.operations.destination.encryption import Identity
from conclave.cluster.operations.destination.interface import destination_at
from conclave.cluster.operations.params import FromSource, OnState, RestoreSnapshot
from conclave.node.errors import ConfigError
from conclave.node.storage.snapshot_copy import AGE
from conclave.node.storage.snapshot_file import SnapshotFile


class Wanted(NamedTuple):
    """A state, as the user has named it."""

    source: str
    """`LATEST`, a directory with backups, or one snapshot. Paths are absolute, or S3 URLs."""
    at: str | None = None
    revision: int | None = None
    identity: str | None = None
    skip_hash_check: bool = False
    history: str | None = None
    """The ID of one history in the backups."""

    @classmethod
    def of(cls, source: str, params: OnState | FromSource) -> Wanted:
        """The state that the parameters of a command choose in a source."""
        skips = isinstance(params, RestoreSnapshot | FromSource) and params.skip_hash_check
        return cls(source, params.at, params.revision, params.identity, skips, params.history)

    @property
    def is_file(self) -> bool:
        """Whether the source is one snapshot. May raise `BadRequest` for S3."""
        return self.source != LATEST and _is_file(self.source)

    @property
    def needs_building(self) -> bool:
        """False for a file that can be read as it is, and for stores that were set aside."""
        is_chosen = (self.at, self.revision, self.history) != (None, None, None)
        if self.source == LATEST or is_s3(self.source) or is_chosen:
            return True
        with suppress(OSError):
            if os.path.isdir(self.source):
                return any(name.endswith(SUFFIXES) for name in os.listdir(self.source))
            if os.path.isfile(self.source):
                with open(self.source, "rb") as file:
                    return file.read(len(AGE)) == AGE
        return False


class State(NamedTuple):
    """The result."""

    snapshot: SnapshotFile
    facts: BackupState
    warnings: list[str]
    is_newest: bool = False
    """No saved change was left out on purpose, or is known to be damaged."""
    at_ms: float | None = None
    """The time that was asked for."""
    uncertain_ms: float = 0.0
    """The state may lack the writes of this period before it."""
    notes: tuple[str, ...] = ()
    """Why this state was chosen."""


def build(
    wanted: Wanted, cluster: str, data: Path | None, directory: Path, *, present: bool = False
) -> State:
    """Build a state in a file without a name.

    Args:
        data: as in `catalogue`.
        directory: for that file and others.
        present: only the cluster's present history counts.

    Raises:
        ClusterError: there is no such state, or it cannot be read.
    """
    data, until, source = data or describe(cluster).directory, _until(wanted), wanted.source
    if wanted.is_file:
        return _of_file(wanted, until, directory)
    location = _location(source, cluster, data)
    known = known_shortfall(cluster, data, location)
    shelf, found = shelf_of(wanted, cluster, data, present=present)
    with fetching(location, directory):
        state = _Builder(shelf, found, until, Identity(wanted.identity), directory).build(cluster)
    base = next(each for each in shelf.backups if each.path == state.facts["path"])
    is_last = all(not each["kept"] for each in found["snapshots"] if each["path"] == base.path)
    if state.is_newest and is_last and base.label.writer == known.writer:
        state.warnings.extend(filter(None, [known.lack(state.facts["revision"])]))
    if until == Until() and not base.label.keys and not state.facts["changes"]:
        state.warnings.append("the latest backup has no keys")
    if source != LATEST and (rival := _rival(base, shelf, found)):
        state.warnings.append(f"another machine has backed up a cluster of this name too: {rival}")
    return state


def shelf_of(
    wanted: Wanted, cluster: str, data: Path | None, *, present: bool = False
) -> tuple[Shelf, SnapshotList]:
    """The backups in a source that is not a file. The arguments and errors are as for `build`."""
    data, source = data or describe(cluster).directory, wanted.source
    shelf = catalogue.shelf_at(_location(source, cluster, data), data, is_named=source != LATEST)
    if source == LATEST:
        found = catalogue.listed_on(shelf, cluster, data, is_named=False)
    else:
        found = catalogue.of_one_cluster(shelf, cluster, data)
    if present:
        found["snapshots"] = [each for each in found["snapshots"] if not each["kept"]]
    return shelf, found


def _location(source: str, cluster: str, data: Path) -> str:
    if location := catalogue.directory_of(cluster, data) if source == LATEST else source:
        return location
    text = f"cluster {cluster!r} has no scheduled backups"
    raise BadRequest(text, hint=catalogue.WITHOUT_DIRECTORY)


def _rival(base: Backup, shelf: Shelf, found: SnapshotList) -> str:
    """A backup of another home that has not ended before those of `base` began; "" = none."""
    paths = {each["path"] for each in found["snapshots"]}
    backups = [each for each in shelf.backups if each.path in paths]
    began = min(each.label.time for each in backups if each.label.home == base.label.home)
    ends = {path: each["last_time"] for each in found["periods"] for path in each["snapshots"]}
    others = (each for each in reversed(backups) if each.label.home != base.label.home)
    return next((each.path for each in others if ends.get(each.path, each.label.time) > began), "")


@contextmanager
def fetching(location: str, directory: Path) -> Iterator[None]:
    """Explain an `OSError` of a block that reads backups into temporary files in a directory."""
    with catalogue.reading_backups(location):
        try:
            with stopping_at_reserve("the restored state", directory, REPLAYING):
                yield
        except OSError as error:
            if error.errno not in FULL:
                raise
            text = f"cannot write a temporary file in {directory}: {error.strerror}"
            raise ClusterError(text, hint="free space there") from error


def _until(wanted: Wanted) -> Until:
    if wanted.at is None:
        return Until(revision=wanted.revision or inf)
    if wanted.revision is not None:
        raise BadRequest("a time and a revision are mutually exclusive", hint="omit --at or --rev")
    moment, now_s = parse_moment(wanted.at), time.time()
    time_s = moment.timestamp() if isinstance(moment, datetime) else now_s - moment
    if not 0 <= time_s <= now_s:
        cause = f"in the future: it is now {time_text(now_s * 1e3)}" if time_s > 0 else "too early"
        raise BadRequest(f"{wanted.at} is {cause}", hint=FORMS)
    return Until(time_ms=round(time_s * 1e3))


def _is_file(source: str) -> bool:
    if not is_s3(source):
        return not os.path.isdir(source)
    folder, _, name = source.rpartition("/")
    with catalogue.reading_backups(source), suppress(FileNotFoundError):
        if name and is_s3(folder):
            with destination_at(folder).opened(name) as file:
                return bool(
                    file.seek(0, os.SEEK_END)
                )  # some programs make empty objects for folders
    return False


def _of_file(wanted: Wanted, until: Until, directory: Path) -> State:
    """One snapshot, or an earlier revision of its history."""
    path = wanted.source
    if wanted.at:
        raise BadRequest(
            f"{path} is a single snapshot, which has no times of its revisions",
            hint="omit --at, or name the directory of the backups, or latest",
        )
    folder, _, name = path.rpartition("/")
    with (
        fetching(path, directory) if is_s3(path) else nullcontext(),
        reading(Path(path), "conclave snapshot status -"),
        destination_at(folder).opened(name) if is_s3(path) else opened(Path(path)) as file,
    ):
        is_encrypted = file.peek(len(AGE)).startswith(AGE)  # type: ignore[attr-defined]
        snapshot = unpacked(
            file, path, Identity(wanted.identity) if is_encrypted else None, directory
        )
        warnings = check_checksum(snapshot, skip=wanted.skip_hash_check)
        oldest, newest = lineage.compacted(snapshot) or 1, snapshot.revision()
        if not oldest <= (revision := wanted.revision or newest) <= newest:
            raise BadRequest(
                f"{path} has the revisions {oldest} to {newest}, but not {revision}",
                hint="omit --rev, or name the directory of the backups, or latest",
            )
        snapshot = Replay(snapshot, (), until).write(directory)
    return State(
        snapshot, {"path": path, "revision": revision, "changes": 0, "time": None}, warnings
    )


class _Builder:
    """One state from one shelf."""

    def __init__(
        self, shelf: Shelf, found: SnapshotList, until: Until, identity: Identity, directory: Path
    ) -> None:
        self._shelf, self._found, self._until = shelf, found, until
        self._identity, self._directory = identity, directory
        self._backups = {each.path: each for each in shelf.backups}
        self._rows = [e for e in found["snapshots"] if e["kept"] not in (DAMAGED, OTHER_HOME)]
        self._warnings: list[str] = []

    def build(self, cluster: str) -> State:
        for row in self._candidates(cluster):
            backup = self._backups[row["path"]]
            try:
                state = self._replayed(backup)
            except ConfigError as error:
                self._warnings.append(f"a snapshot was skipped: {error}")
                continue
            if self._until.revision in (inf, state.facts["revision"]):
                return state
        raise BadRequest(
            f"the backups in {self._found['directory']} that lead to this state are damaged",
            hint=f"conclave snapshot verify {quote(self._found['directory'])}",
            data={"cause": "\n".join(dict.fromkeys(self._warnings))},
        )

    def _candidates(self, cluster: str) -> list[ListedSnapshot]:
        """The snapshots with which the state can begin, the best first. They are of one history."""
        until, rows = self._until, self._rows
        if until == Until() or not rows:
            chosen, self._warnings = catalogue.choose_latest(cluster, self._found)
            rows = rows[: rows.index(chosen) + 1]
        elif until.time_ms < inf:
            rows = [each for each in rows if _ms(each["time"]) <= until.time_ms]
        else:
            rows = [each for each in rows if self._has(each, until.revision)]
        if not rows:
            raise self._not_covered()
        if rows[-1]["kept"] and until != Until():
            self._warnings.append(f"this state is {rows[-1]['kept']}")
        histories = [self._backups[each["path"]].label.history for each in rows]
        same = [each for each, n in zip(rows, histories, strict=True) if n == histories[-1]]
        # Only recorded changes have the leases and users of an earlier revision.
        earlier = [each for each in reversed(same) if each["revision"] <= until.revision]
        return earlier + [each for each in same if each["revision"] > until.revision]

    def _has(self, row: ListedSnapshot, revision: float) -> bool:
        return row["compacted"] <= revision <= self._shelf.reach(self._backups[row["path"]])

    def _not_covered(self) -> BadRequest:
        until, rows, location = self._until, self._rows, self._found["directory"]
        hint = f"conclave snapshot ls {quote(location)}"
        if until.time_ms < inf:
            text = f"the backups in {location} begin at {rows[0]['time']}"
            return BadRequest(f"{text}, after {time_text(until.time_ms)}", hint=hint)
        reaches = (self._shelf.reach(self._backups[each["path"]]) for each in rows)
        before = max((each for each in reaches if each < until.revision), default=0)
        nearest = f"; the last one before it is {before}" if before else ""
        return BadRequest(
            f"no backup in {location} has revision {until.revision}{nearest}", hint=hint
        )

    def _replayed(self, backup: Backup) -> State:
        label, until = backup.label, self._until
        base = self._shelf.snapshot(backup, self._identity, self._directory)
        replay = Replay(base, batches_after(self._shelf, backup, self._identity), until)
        snapshot, revision = replay.write(self._directory), replay.revision
        time_ms = replay.time_ms or (_ms(label.time) if revision == label.revision else None)
        reached = f"revision {revision}" + (f", of {time_text(time_ms)}" if time_ms else "")
        uncertain_ms, is_newest = until.time_ms - (time_ms or 0), False
        if replay.mismatch:
            self._warnings.append(f"{replay.mismatch}; the state ends before that, at {reached}")
        elif replay.next is not None and not replay.next.is_late:
            uncertain_ms = min(uncertain_ms, MARK_MS)
        elif replay.next is None and until.revision == inf:
            if later := self._later_revision(backup, revision):
                text = f"no changes are saved between {reached}, and revision {later}"
                self._warnings.append(f"{text}; the state ends before them")
            else:
                uncertain_ms, is_newest = 0.0 if label.recording else uncertain_ms, True
        facts: BackupState = {
            "path": backup.path,
            "revision": revision,
            "changes": max(0, revision - label.revision),
            "time": time_text(time_ms) if time_ms else None,
        }
        if until.time_ms == inf:
            return State(snapshot, facts, self._warnings, is_newest)
        return State(snapshot, facts, self._warnings, is_newest, until.time_ms, uncertain_ms)

    def _later_revision(self, backup: Backup, revision: int) -> int:
        """The next revision of the same history that a file has, though none leads to it."""
        label, backups = backup.label, self._backups.values()
        later = [
            each.label.revision
            for each in backups
            if (each.label.writer, each.label.history) == (label.writer, label.history)
        ]
        changes = current(self._shelf.changes(label.recording))
        later += [each.after + 1 for each in changes if each.last > max(each.after, revision)]
        return min((each for each in later if each > revision), default=0)


def batches_after(shelf: Shelf, backup: Backup, identity: Identity) -> Iterator[Batch]:
    """The batches for the `Replay` of a snapshot."""
    for file in shelf.after(backup):
        try:
            yield from shelf.batches(file, identity)
        except ConfigError as error:
            raise Mismatch(str(error)) from error
        except OSError as error:
            is_bad_disk = error.errno == EIO and shelf.destination.path
            if error.errno != ENOENT and not is_bad_disk:
                raise  # the next attempt may read it, and so must not restore less
            raise Mismatch(f"cannot read {shelf.path_of(file.name)}: {error.strerror}") from error


def _ms(time: str) -> float:
    with suppress(ValueError):
        return round(datetime.fromisoformat(time).timestamp() * 1e3)
    return inf
