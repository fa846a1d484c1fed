"""Lists scheduled backups from their labels, and names the newest in hints. It needs no
supervisor.

The functions block while the disk of the backups hangs, so a supervisor calls them in its worker.
Their `data` is the cluster's data directory, by default the one that its name leads to.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Sequence
from contextlib import suppress
from datetime import UTC, datetime
from operator import itemgetter
from pathlib import Path
from threading import Thread
from typing import Final, NamedTuple

from conclave.cluster.backups.archive import Archive, archive_at, of_one_cluster, reading_backups
from conclave.cluster.backups.changes.layout import ChangeFile, following
from conclave.cluster.backups.histories.choice import Asked, Holdings, Plan, choose
from conclave.cluster.backups.histories.history import History
from conclave.cluster.backups.histories.periods import periods_of
from conclave.cluster.backups.histories.survey import histories_in
from conclave.cluster.backups.histories.unread import unread_in, unreadable_files
from conclave.cluster.backups.label import Backup
from conclave.cluster.backups.record import (
    damaged_paths,
    home_id,
    read_record,
    read_verification,
    remembered_directory,
    writer_id,
)
from conclave.cluster.backups.shortfall import known_shortfall
from conclave.cluster.directories.known_clusters import describe
from conclave.cluster.model.backup import (
    LATEST,
    Candidate,
    ListedSnapshot,
    SnapshotList,
    SnapshotRow,
    UnreadableFile,
    Verification,
)
from conclave.cluster.model.errors import BadRequest, ClusterError, NotExact
from conclave.cluster.model.hints import Command, Hint, command, either
from conclave.cluster.settings.config import load
from conclave.cluster.stores.contents.survivor import NewestBackup
from conclave.cluster.times.lookup import time_text
from conclave.wording import counted

DAMAGED: Final = "damaged or changed"
UNREADABLE: Final = "cannot be read"
EARLIER_HISTORY: Final = "from before a restore or a recovery"
EARLIER_CLUSTER: Final = "from before a wipe, or of another data directory"
OTHER_HOME: Final = "of another machine or user"
ADD_SCHEDULE: Final = "add --backup-every 1h --backup-to DIR to up or connect"
WITHOUT_DIRECTORY: Final = either(command("snapshot.ls", "DIR"), ADD_SCHEDULE)
PLACEHOLDER: Final = "FILE"
HINT_S: Final = 2.0
TRIED_MAX: Final = 128
"""A list tries to read so many of the newest files of changes. Each takes a request."""
UNITS: Final = (("day", 86_400), ("hour", 3_600), ("minute", 60))


def listing(cluster: str, directory: str | None = None, data: Path | None = None) -> SnapshotList:
    """All backups in a directory, or by default those with the cluster's name in its own.

    Raises:
        BadRequest: the directory cannot be read.
    """
    data = data or describe(cluster).directory
    if not (place := directory or directory_of(cluster, data)):
        return {"snapshots": [], "periods": [], "unreadable": [], "directory": "", "verified": None}
    return listed_on(
        archive_at(place, data, is_named=bool(directory)), cluster, data, is_named=bool(directory)
    )


def listed_on(archive: Archive, cluster: str, data: Path, *, is_named: bool) -> SnapshotList:
    """As `listing`."""
    found = [each for each in archive.backups if is_named or each.label.cluster == cluster]
    home = home_id()
    names = {each.label.cluster for each in found if each.label.home == home}
    places = {name: data if name == cluster else describe(name).directory for name in names}
    writers = {writer_id(each, read_record(each)) for each in (data, *places.values())}
    clusters = archive.clusters() if is_named else [cluster]
    return _document(archive, clusters, data, writers, home)


def _document(
    archive: Archive, clusters: list[str], data: Path, writers: Collection[str], home: str
) -> SnapshotList:
    """`writers` and `home` are those whose backups count as the user's present ones."""
    found = [each for each in archive.backups if each.label.cluster in clusters]
    histories = {each.label.writer: each.label.history for each in found}
    location = archive.destination.location

    def kept(backup: Backup) -> str:
        label = backup.label
        if not backup.is_usable:
            return DAMAGED if backup.is_damaged else UNREADABLE
        if label.writer not in writers:
            return EARLIER_CLUSTER if label.home == home else OTHER_HOME
        return "" if label.history == histories[label.writer] else EARLIER_HISTORY

    def row(backup: Backup) -> SnapshotRow:
        label = backup.label
        return {**listed(backup, kept(backup)), "history": label.history_id, "parent": label.parent}

    verified = read_verification(data, location)
    with reading_backups(location):
        recorded = histories_in(archive, found)
        archive.try_reading(_sample(archive, recorded, verified))
        damaged = {path.removeprefix(f"{location}/") for path in damaged_paths(data, location)}
        periods = [
            e for each in recorded for e in periods_of(each, {*damaged, *archive.unreadable})
        ]
        unreadable = unreadable_in(archive, clusters, recorded)
    return {
        "snapshots": [*map(row, found)],
        "periods": periods,
        "unreadable": unreadable,
        "directory": location,
        "verified": verified,
    }


def _sample(
    archive: Archive, histories: Sequence[History], verified: Verification | None
) -> Iterator[ChangeFile]:
    """The changes that a list tries to read. A rule that goes by age begins with the first file
    after a snapshot."""
    files = [file for each in histories for files in each.recordings.values() for file in files]
    yield from files[-TRIED_MAX:]
    for history in histories:
        for label in (each.label for each in history.snapshots):
            yield from following(history.recordings.get(label.recording, []), label.revision)[:1]
    if verified and (known := {each["path"] for each in verified["unreadable"]}):
        yield from (each for each in files if archive.path_of(each.name) in known)


def unreadable_in(
    archive: Archive, clusters: Iterable[str], histories: Sequence[History]
) -> list[UnreadableFile]:
    """The files of some clusters that the archive has failed to read. Raises `OSError`."""
    return [
        file
        for name in clusters
        for file in unreadable_files(
            archive, name, [e for e in histories if e.label.cluster == name]
        )
    ]


def listed(backup: Backup, kept: str = "") -> ListedSnapshot:
    """The JSON document of a backup."""
    label = backup.label
    return {
        "path": backup.path,
        "time": label.time,
        "cluster": label.cluster,
        "revision": label.revision,
        "compacted": label.compacted,
        "keys": label.keys,
        "bytes": label.size_bytes,
        "file_bytes": backup.file_bytes,
        "quorum": label.quorum,
        "kept": kept,
    }


def directory_of(cluster: str, data: Path) -> str:
    """The directory in a cluster's settings, or else that of its last backup; "" = none."""
    configured = ""
    with suppress(ClusterError):  # the backups matter most when the data is damaged
        if (stored := load(data / "cluster.json")) and stored[0].name == cluster:
            configured = stored[0].backup_to
    return configured or remembered_directory(cluster)


def asked_by(data: Path) -> Asked:
    """The request `latest` of the cluster with a data directory."""
    return Asked(home=home_id(), writer=writer_id(data, read_record(data)))


def is_own(backup: Backup, data: Path) -> bool:
    """Whether the cluster with this data directory has written a backup."""
    return backup.label.writer == writer_id(data, read_record(data))


def name_backup(hint: Hint, cluster: str, data: Path | None = None) -> Hint:
    """Put the cluster's backups into a hint that restores from FILE, and add their age.

    The hint stays if no backup has keys, or none was found. It also stays if it saves FILE first.
    """
    saves_file = any(each.method == "snapshot.save" for each in hint.commands)
    if saves_file or not any(map(_reads_placeholder, hint.commands)):
        return hint
    if (latest := _latest(cluster, data)) is None:
        return hint
    return Hint(hint.replacing(latest.put_into), f"  # {latest.age}")


def _reads_placeholder(each: Command) -> bool:
    if each.method == "snapshot.restore":
        return each.arguments == (PLACEHOLDER,)
    return each.method == "up" and ("from-snapshot", PLACEHOLDER) in each.options


def newest_backup(cluster: str, data: Path) -> NewestBackup | None:
    """The newest state in the scheduled backups; None = there is none, or it was not found."""
    if (latest := _latest(cluster, data)) is None:
        return None
    restore = command("snapshot.restore", PLACEHOLDER).replacing(latest.put_into)
    return NewestBackup(latest.plan.revision, restore, latest.age)


class _Latest(NamedTuple):
    """The state that a hint names."""

    directory: str
    plan: Plan
    candidate: Candidate | None = None
    """Its options choose the state, because the newest one is refused."""

    @property
    def age(self) -> str:
        return age_text(time_text(self.plan.span.changed_ms / 1e3))

    def put_into(self, each: Command) -> Command:
        """The command with this state in the place of FILE."""
        if not _reads_placeholder(each):
            return each
        choice: list[tuple[str, str | None]] = []
        if self.candidate:
            if self.candidate["history"]:
                choice.append(("history", self.candidate["history"]))
            choice.append(("rev", str(self.candidate["revision"])))
        if self.plan.span.snapshot.file_sha256:
            choice.append(("identity", "KEY"))
        if each.method == "snapshot.restore":
            return each._replace(arguments=(LATEST,), options=(*choice, *each.options))
        options = list(each.options)
        index = options.index(("from-snapshot", PLACEHOLDER))
        options[index : index + 1] = [("from-snapshot", self.directory), *choice]
        return each._replace(options=tuple(options))


def _latest(cluster: str, data: Path | None) -> _Latest | None:
    """None = no backup has keys, or their disk does not respond within `HINT_S`."""
    results: list[_Latest] = []

    def read() -> None:
        with suppress(ClusterError, OSError):
            results.append(_read_latest(cluster, data or describe(cluster).directory))

    thread = Thread(target=read, daemon=True)
    thread.start()
    thread.join(HINT_S)
    return next((each for each in results if each.plan.revision > 1), None)


def _read_latest(cluster: str, data: Path) -> _Latest:
    """It reads only names. Among several histories, the user has to choose."""
    if not (location := directory_of(cluster, data)):
        raise BadRequest("there are no scheduled backups")
    known, archive = (
        known_shortfall(cluster, data, location),
        archive_at(location, data, is_named=False),
    )
    histories = histories_in(archive, of_one_cluster(archive, cluster, is_named=False))
    holdings, asked = Holdings(location, [(each,) for each in histories], known), asked_by(data)
    holdings.unread = unread_in(archive, cluster, histories)
    try:
        return _Latest(location, choose(holdings, asked))
    except NotExact as error:
        if not (candidates := error.data["candidates"]):
            raise
    last = max(candidates, key=itemgetter("revision"))
    plan = choose(holdings, asked._replace(revision=last["revision"], history=last["history"]))
    return _Latest(location, plan, last if len(candidates) == 1 else None)


def age_text(time: str) -> str:
    """`the backup is 5 minutes old`."""
    if (age := age_ms(time)) is None:
        return f"the backup is of {time}"
    seconds = int(age / 1e3)
    unit, size = next((each for each in UNITS if seconds >= 2 * each[1]), ("second", 1))
    return f"the backup is {counted(seconds // size, unit)} old"


def age_ms(time: str) -> float | None:
    """The time since an RFC 3339 time; None = it is invalid, or the clock was set back."""
    with suppress(ValueError, TypeError):
        age = (datetime.now(UTC) - datetime.fromisoformat(time)).total_seconds() * 1e3
        return age if age >= 0 else None
    return None
