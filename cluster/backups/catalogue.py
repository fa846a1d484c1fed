"""Lists scheduled backups from their labels, and names the newest in hints. It needs no
supervisor.

The functions block while the disk of the backups hangs, so a supervisor calls them in its worker.
Their `data` is the cluster's data directory, by default the one that its name leads to.
"""

from __future__ import annotations

import os
import re
from collections.abc import Collection, Iterator
from contextlib import contextmanager, suppress
from datetime import UTC, datetime
from errno import ENOENT
from operator import itemgetter
from pathlib import Path
from shlex import quote
from threading import Thread
from typing import Final, NamedTuple

from conclave.cluster.backups.destination.interface import destination_at
from conclave.cluster.backups.histories.choice import Asked, Holdings, Plan, choose
from conclave.cluster.backups.histories.periods import periods_of
from conclave.cluster.backups.histories.survey import histories_in
from conclave.cluster.backups.label import Backup
from conclave.cluster.backups.record import (
    damaged_paths,
    home_id,
    read_record,
    read_verification,
    remembered_directory,
    writer_id,
)
from conclave.cluster.backups.shelf import Shelf
from conclave.cluster.backups.shortfall import known_shortfall
from conclave.cluster.directories.known_clusters import describe
from conclave.cluster.model.backup import LATEST, ListedSnapshot, SnapshotList, SnapshotRow, is_s3
from conclave.cluster.model.errors import BadRequest, ClusterError, NotExact, options_of
from conclave.cluster.model.recovery import RecoveryPlan
from conclave.cluster.resources.aside import restore_command
from conclave.cluster.settings.config import load
from conclave.cluster.stores.contents.survivor import NewestBackup
from conclave.cluster.times.lookup import time_text
from conclave.wording import counted

DAMAGED: Final = "damaged or changed"
EARLIER_HISTORY: Final = "from before a restore or a recovery"
EARLIER_CLUSTER: Final = "from before a wipe, or of another data directory"
OTHER_HOME: Final = "of another machine or user"
WITHOUT_DIRECTORY: Final = (
    "conclave snapshot ls DIR, or add --backup-every 1h --backup-to DIR to up or connect"
)
NAMED_HINT: Final = (
    "name the directory of --backup-to, whose files have their own names, or a snapshot"
)
S3_HINT: Final = "check the bucket, AWS_ENDPOINT_URL, AWS_REGION and the credentials"
PLACEHOLDER: Final = r"(snapshot restore|--from-snapshot) FILE\b"
OTHER_FILE: Final = r"snapshot save FILE|another backup"
"""In such a hint, FILE is a new snapshot, or one that the user has to choose."""
HINT_S: Final = 2.0
UNITS: Final = (("day", 86_400), ("hour", 3_600), ("minute", 60))


def listing(cluster: str, directory: str | None = None, data: Path | None = None) -> SnapshotList:
    """All backups in a directory, or by default those with the cluster's name in its own.

    Raises:
        BadRequest: the directory cannot be read.
    """
    data = data or describe(cluster).directory
    if not (place := directory or directory_of(cluster, data)):
        return {"snapshots": [], "periods": [], "directory": "", "verified": None}
    return listed_on(
        shelf_at(place, data, is_named=bool(directory)), cluster, data, is_named=bool(directory)
    )


def shelf_at(location: str, data: Path, *, is_named: bool) -> Shelf:
    """The backups at a location that the user has named, or else in a cluster's own directory.

    Raises:
        BadRequest: it cannot be read.
    """
    destination = destination_at(location)
    with reading_backups(location):
        shelf = Shelf(destination, damaged_paths(data, destination.location))
        # The first backup creates the directory.
        if not shelf.exists and (is_named or read_record(data).about(location).newest):
            raise OSError(ENOENT, os.strerror(ENOENT))
    return shelf


@contextmanager
def reading_backups(location: str) -> Iterator[None]:
    """Explain an `OSError` of a block that reads a destination."""
    try:
        yield
    except OSError as error:
        hint = S3_HINT if is_s3(location) else "check the path, and that its disk is mounted"
        text = f"cannot read the backups in {location}: {error.strerror}"
        raise BadRequest(text, hint=hint) from error


def listed_on(shelf: Shelf, cluster: str, data: Path, *, is_named: bool) -> SnapshotList:
    """As `listing`."""
    found = [each for each in shelf.backups if is_named or each.label.cluster == cluster]
    home = home_id()
    names = {each.label.cluster for each in found if each.label.home == home}
    places = {name: data if name == cluster else describe(name).directory for name in names}
    writers = {writer_id(each, read_record(each)) for each in (data, *places.values())}
    return _document(shelf, found, data, writers, home)


def of_one_cluster(shelf: Shelf, cluster: str, *, is_named: bool) -> list[Backup]:
    """The backups of a cluster, from whichever machine. In a directory that the user has named,
    the only cluster may have another name.

    Raises:
        BadRequest: there are none, or they are of several other clusters.
    """
    location, names = shelf.destination.location, {each.label.cluster for each in shelf.backups}
    if cluster in names:
        return [each for each in shelf.backups if each.label.cluster == cluster]
    if not is_named:
        raise NotExact(
            f"cluster {cluster!r} has no intact backup in {location}",
            hint=f"conclave status -c {cluster}  # the first backup may be under way, or the disk "
            "is not mounted",
            data={"cause": "it has no snapshot", "candidates": []},
        )
    if not names and shelf.recordings():
        hint = f"put their snapshots back, then conclave snapshot verify {quote(location)}"
        data = {"cause": "it has only changes", "candidates": []}
        raise NotExact(f"there is no snapshot in {location}", hint=hint, data=data)
    if not names:
        raise BadRequest(f"there are no scheduled backups in {location}", hint=NAMED_HINT)
    if len(names) > 1:
        raise BadRequest(
            f"{location} has the backups of several clusters: {', '.join(sorted(names))}",
            hint="give the cluster one of these names with -c, or export the state of one: "
            f"conclave snapshot save FILE --from {quote(location)} -c NAME",
        )
    return shelf.backups


def _document(
    shelf: Shelf, found: list[Backup], data: Path, writers: Collection[str], home: str
) -> SnapshotList:
    """`writers` and `home` are those whose backups count as the user's present ones."""
    histories = {each.label.writer: each.label.history for each in found}
    location = shelf.destination.location

    def kept(backup: Backup) -> str:
        label = backup.label
        if backup.is_damaged:
            return DAMAGED
        if label.writer not in writers:
            return EARLIER_CLUSTER if label.home == home else OTHER_HOME
        return "" if label.history == histories[label.writer] else EARLIER_HISTORY

    def row(backup: Backup) -> SnapshotRow:
        label = backup.label
        return {**listed(backup, kept(backup)), "history": label.history_id, "parent": label.parent}

    with reading_backups(location):
        damaged = {path.removeprefix(f"{location}/") for path in damaged_paths(data, location)}
        periods = [e for each in histories_in(shelf, found) for e in periods_of(each, damaged)]
    return {
        "snapshots": [*map(row, found)],
        "periods": periods,
        "directory": location,
        "verified": read_verification(data, location),
    }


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


def name_backup(hint: str, cluster: str, data: Path | None = None) -> str:
    """Put the cluster's backups into a hint that restores from FILE, and add their age."""
    named, age = _named(hint, cluster, data)
    return f"{named}  # {age}" if age else hint


def name_backup_in(plan: RecoveryPlan, cluster: str, data: Path | None = None) -> None:
    """As `name_backup`, for a plan. Scripts run its commands, so the age is a warning."""
    for index, command in enumerate(plan["instead"]):
        plan["instead"][index], age = _named(command, cluster, data)
        if age:
            plan["warnings"].insert(0, age)


def newest_backup(cluster: str, data: Path) -> NewestBackup | None:
    """The newest state in the scheduled backups; None = there is none, or it was not found."""
    if (latest := _latest(cluster, data)) is None:
        return None
    return NewestBackup(latest.plan.revision, _naming(restore_command("FILE", cluster), latest))


class _Latest(NamedTuple):
    """The state that a hint names."""

    directory: str
    plan: Plan
    options: str
    """They choose it, because the newest state is refused."""


def _latest(cluster: str, data: Path | None) -> _Latest | None:
    """None = no backup has keys, or their disk does not respond within `HINT_S`."""
    results: list[_Latest] = []

    def look() -> None:
        with suppress(ClusterError, OSError):
            results.append(_read_latest(cluster, data or describe(cluster).directory))

    thread = Thread(target=look, daemon=True)
    thread.start()
    thread.join(HINT_S)
    return next((each for each in results if each.plan.revision > 1), None)


def _read_latest(cluster: str, data: Path) -> _Latest:
    """It reads only names. Among several histories, the user has to choose."""
    if not (location := directory_of(cluster, data)):
        raise BadRequest("there are no scheduled backups")
    known, shelf = (
        known_shortfall(cluster, data, location),
        shelf_at(location, data, is_named=False),
    )
    histories = histories_in(shelf, of_one_cluster(shelf, cluster, is_named=False))
    holdings, asked = Holdings(location, [(each,) for each in histories], known), asked_by(data)
    try:
        return _Latest(location, choose(holdings, asked), "")
    except NotExact as error:
        if not (candidates := error.data["candidates"]):
            raise
    last = max(candidates, key=itemgetter("revision"))
    plan = choose(holdings, asked._replace(revision=last["revision"], history=last["history"]))
    return _Latest(location, plan, f" {options_of(last)}" if len(candidates) == 1 else "")


def _named(hint: str, cluster: str, data: Path | None) -> tuple[str, str]:
    """The hint stays if no backup has keys, or none was found."""
    if not re.search(PLACEHOLDER, hint) or re.search(OTHER_FILE, hint):
        return hint, ""
    if (latest := _latest(cluster, data)) is None:
        return hint, ""
    return _naming(hint, latest), age_text(time_text(latest.plan.span.changed_ms / 1e3))


def _naming(hint: str, latest: _Latest) -> str:
    options = latest.options + (" --identity KEY" if latest.plan.span.snapshot.file_sha256 else "")
    sources = {"snapshot restore": LATEST, "--from-snapshot": quote(latest.directory)}
    return re.sub(PLACEHOLDER, lambda words: f"{words[1]} {sources[words[1]]}{options}", hint)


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
