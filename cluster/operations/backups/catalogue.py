"""Lists scheduled backups from their labels, and chooses the latest. It needs no supervisor.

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
from pathlib import Path
from shlex import quote
from threading import Thread
from typing import Final, NamedTuple

from conclave.cluster.directories.known_clusters import describe
from conclave.cluster.host.event import rfc3339
from conclave.cluster.model.backup import LATEST, ListedSnapshot, Period, SnapshotList, is_s3
from conclave.cluster.model.errors import BadRequest, ClusterError
from conclave.cluster.model.recovery import RecoveryPlan
from conclave.cluster.operations.backups.label import Backup
from conclave.cluster.operations.backups.record import (
    damaged_paths,
    home_id,
    read_record,
    read_verification,
    remembered_directory,
    writer_id,
)
from conclave.cluster.operations.backups.shelf import Shelf
from conclave.cluster.operations.destination import encryption
from conclave.cluster.operations.destination.interface import destination_at
from conclave.cluster.operations.stores.aside import restore_command
from conclave.cluster.operations.stores.survivor import NewestBackup
from conclave.cluster.settings.config import load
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


class Latest(NamedTuple):
    """The backup that `latest` begins with."""

    snapshot: ListedSnapshot
    warnings: list[str]
    """Why the user may have meant another one."""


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
    return _document(shelf, found, data, writers, {home})


def of_one_cluster(shelf: Shelf, cluster: str, data: Path) -> SnapshotList:
    """The backups in a directory that the user has named as a source, from whichever machine.

    Raises:
        BadRequest: there are none, or they are of several other clusters.
    """
    location, names = shelf.destination.location, {each.label.cluster for each in shelf.backups}
    if not names:
        raise BadRequest(f"there are no scheduled backups in {location}", hint=NAMED_HINT)
    if len(names) > 1 and cluster not in names:
        raise BadRequest(
            f"{location} has the backups of several clusters: {', '.join(sorted(names))}",
            hint="give the cluster one of these names with -c, or export the state of one: "
            f"conclave snapshot save FILE --from {quote(location)} -c NAME",
        )
    found = [each for each in shelf.backups if len(names) == 1 or each.label.cluster == cluster]
    homes = {each.label.home for each in found}
    return _document(shelf, found, data, {found[-1].label.writer}, homes)


def _document(
    shelf: Shelf, found: list[Backup], data: Path, writers: Collection[str], homes: Collection[str]
) -> SnapshotList:
    """`writers` and `homes` are those whose backups count as the user's present ones."""
    histories = {each.label.writer: each.label.history for each in found}
    location = shelf.destination.location

    def kept(backup: Backup) -> str:
        label = backup.label
        if backup.is_damaged:
            return DAMAGED
        if label.writer not in writers:
            return EARLIER_CLUSTER if label.home in homes else OTHER_HOME
        return "" if label.history == histories[label.writer] else EARLIER_HISTORY

    with reading_backups(location):
        periods = _periods(shelf, found)
    return {
        "snapshots": [listed(each, kept(each)) for each in found],
        "periods": periods,
        "directory": location,
        "verified": read_verification(data, location),
    }


def _periods(shelf: Shelf, found: list[Backup]) -> list[Period]:
    periods, open_periods = list[Period](), dict[str, Period]()
    for backup in (each for each in found if not each.is_damaged):
        label, period = backup.label, open_periods.get(backup.label.recording)
        if period and period["first_revision"] <= label.revision <= period["last_revision"]:
            period["snapshots"].append(backup.path)
        elif files := shelf.after(backup, intact=True):
            open_periods[label.recording] = period = {
                "cluster": label.cluster,
                "first_revision": label.revision,
                "first_time": label.time,
                "last_revision": shelf.reach(backup, intact=True),
                "last_time": time_text(files[-1].time_ms),
                "snapshots": [backup.path],
                "file_bytes": sum(each.size_bytes for each in files),
            }
            periods.append(period)
    return [each for each in periods if each["last_revision"] > each["first_revision"]]


def time_text(time_ms: float) -> str:
    """RFC 3339 UTC."""
    return rfc3339(datetime.fromtimestamp(time_ms / 1e3, UTC))


def period_after(row: ListedSnapshot, found: SnapshotList) -> Period | None:
    """The period that continues a snapshot with later changes."""
    periods = (each for each in found["periods"] if row["path"] in each["snapshots"])
    return next((each for each in periods if each["last_revision"] > row["revision"]), None)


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


def is_own(backup: Backup, data: Path) -> bool:
    """Whether the cluster with this data directory has written a backup."""
    return backup.label.writer == writer_id(data, read_record(data))


def choose_latest(cluster: str, found: SnapshotList) -> Latest:
    """The cluster's newest backup with keys or changes, or else the newest from before a wipe.

    The first backup after a wipe is empty, and nothing is restored from that. A backup of another
    machine may be of an unrelated cluster, so the user has to name it.

    Raises:
        BadRequest: there is none.
    """
    if not found["directory"]:
        raise BadRequest(f"cluster {cluster!r} has no scheduled backups", hint=WITHOUT_DIRECTORY)
    rows = found["snapshots"]

    def has_keys(row: ListedSnapshot) -> bool:
        return row["keys"] > 0 or period_after(row, found) is not None

    usable = [each for each in rows if each["kept"] not in (DAMAGED, OTHER_HOME)]
    foreign = [each for each in rows if each["kept"] == OTHER_HOME and has_keys(each)]
    ranked = sorted(usable, key=lambda each: (has_keys(each), each["kept"] != EARLIER_CLUSTER))
    if foreign and not (ranked and has_keys(ranked[-1])):
        raise BadRequest(
            f"the backups with keys in {found['directory']} are {OTHER_HOME}",
            hint=f"if they are of this cluster, name their directory: {quote(found['directory'])}",
        )
    if not ranked:
        raise BadRequest(
            f"cluster {cluster!r} has no intact backup in {found['directory']}",
            hint=f"check that its disk is mounted, or see conclave snapshot ls -c {cluster}",
        )
    chosen = ranked[-1]
    before, after = rows[: rows.index(chosen)], rows[rows.index(chosen) + 1 :]
    warnings = [
        f"the newer backup {each['path']} was skipped, because it "
        + (f"is {each['kept']}" if each["keys"] or each["kept"] == DAMAGED else "has no keys")
        for each in after
        if each["kept"] != OTHER_HOME
    ][-1:]
    if chosen["kept"]:
        warnings.append(f"the latest backup is {chosen['kept']}")
    if not chosen["quorum"]:
        warnings.append("the latest backup was taken without a quorum, so it may lack writes")
    ended = [each for each in before if each["kept"] in (EARLIER_HISTORY, EARLIER_CLUSTER)]
    if ended and ended[-1]["kept"] != chosen["kept"]:
        if ended[-1]["keys"] > chosen["keys"]:
            warnings.append(f"a backup {ended[-1]['kept']} has more keys: {ended[-1]['path']}")
        elif not chosen["keys"] and has_keys(ended[-1]):
            time = (period_after(ended[-1], found) or {"last_time": ended[-1]["time"]})["last_time"]
            warnings.append(f"for the state {ended[-1]['kept']}, restore with --at {time}")
    return Latest(chosen, warnings)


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
    found, snapshot = latest
    period = period_after(snapshot, found)
    revision = period["last_revision"] if period else snapshot["revision"]
    return NewestBackup(revision or 0, _named(restore_command("FILE", cluster), cluster, data)[0])


def _latest(cluster: str, data: Path | None) -> tuple[SnapshotList, ListedSnapshot] | None:
    """None = there is no backup, or its disk does not respond within `HINT_S`."""
    results: list[tuple[SnapshotList, ListedSnapshot]] = []

    def look() -> None:
        with suppress(ClusterError, OSError):
            found = listing(cluster, data=data)
            results.append((found, choose_latest(cluster, found).snapshot))

    thread = Thread(target=look, daemon=True)
    thread.start()
    thread.join(HINT_S)
    return results[0] if results else None


def _named(hint: str, cluster: str, data: Path | None) -> tuple[str, str]:
    """The hint stays if no backup has keys, or none was found."""
    if not re.search(PLACEHOLDER, hint) or re.search(OTHER_FILE, hint):
        return hint, ""
    if (latest := _latest(cluster, data)) is None:
        return hint, ""
    found, snapshot = latest
    if not ((period := period_after(snapshot, found)) or snapshot["keys"]):
        return hint, ""
    key = " --identity KEY" * snapshot["path"].endswith(encryption.SUFFIX)
    sources = {"snapshot restore": LATEST, "--from-snapshot": quote(found["directory"])}
    named = re.sub(PLACEHOLDER, lambda words: f"{words[1]} {sources[words[1]]}{key}", hint)
    return named, age_text(period["last_time"] if period else snapshot["time"])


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
