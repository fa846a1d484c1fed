"""Lists scheduled backups from their labels, and resolves `latest`. It needs no supervisor.

The functions block while the disk of the backups hangs, so a supervisor calls them in its worker.
Their `data` is the cluster's data directory, by default the one that its name leads to.
"""

from __future__ import annotations

import os
import re
from collections.abc import Sequence
from contextlib import suppress
from datetime import UTC, datetime
from pathlib import Path
from shlex import quote
from threading import Thread
from typing import Final, NamedTuple

from conclave.cluster.directories.known_clusters import describe
from conclave.cluster.model.backup import LATEST, ListedSnapshot, SnapshotList
from conclave.cluster.model.errors import BadRequest, ClusterError
from conclave.cluster.model.recovery import RecoveryPlan
from conclave.cluster.operations.backups.label import SUFFIX, Backup, read_backup
from conclave.cluster.operations.backups.record import (
    home_id,
    read_record,
    remembered_directory,
    writer_id,
)
from conclave.cluster.settings.config import load
from conclave.wording import counted

DAMAGED: Final = "damaged or changed"
EARLIER_HISTORY: Final = "from before a restore or a recovery"
EARLIER_CLUSTER: Final = "from before a wipe, or of another data directory"
OTHER_HOME: Final = "of another machine or user"
WITHOUT_DIRECTORY: Final = (
    "conclave snapshot ls DIR, or add --backup-every 1h --backup-to DIR to up or connect"
)
PLACEHOLDER: Final = r"(snapshot restore|--from-snapshot) FILE\b"
OTHER_FILE: Final = r"snapshot save FILE|another backup"
"""In such a hint, FILE is a new snapshot, or one that the user has to choose."""
HINT_S: Final = 2.0
UNITS: Final = (("day", 86_400), ("hour", 3_600), ("minute", 60))


class Latest(NamedTuple):
    """The backup that `latest` stands for."""

    snapshot: ListedSnapshot
    warnings: list[str]
    """Why the user may have meant another one."""


def backups_in(directory: Path, damaged: Sequence[str] = ()) -> list[Backup]:
    """The backups of all clusters in a directory, the newest last. Raises `OSError`."""
    paths = (directory / name for name in os.listdir(directory) if name.endswith(SUFFIX))
    found = [
        each._replace(is_damaged=True) if each.path.name in damaged else each
        for each in filter(None, map(read_backup, paths))
    ]
    return sorted(found, key=lambda each: (each.label.sequence, each.label.name))


def listing(cluster: str, directory: Path | None = None, data: Path | None = None) -> SnapshotList:
    """All backups in a directory, or by default those with the cluster's name in its own.

    Raises:
        BadRequest: the directory cannot be read.
    """
    data = data or describe(cluster).directory
    if (place := directory or _directory_of(cluster, data)) is None:
        return {"snapshots": [], "directory": ""}
    record = read_record(data).about(str(place))
    try:
        found = backups_in(place, record.damaged)
    except OSError as error:
        if directory or record.newest or not isinstance(error, FileNotFoundError):
            raise BadRequest(
                f"cannot read the backups in {place}: {error.strerror}",
                hint="check the path, and that its disk is mounted",
            ) from error
        found = []  # the first backup creates the directory
    found = [each for each in found if directory or each.label.cluster == cluster]
    home = home_id()
    names = {each.label.cluster for each in found if each.label.home == home}
    places = {name: data if name == cluster else describe(name).directory for name in names}
    writers = {writer_id(each, read_record(each)) for each in (data, *places.values())}
    histories = {each.label.writer: each.label.history for each in found}

    def kept(backup: Backup) -> str:
        label = backup.label
        if backup.is_damaged:
            return DAMAGED
        if label.writer not in writers:
            return EARLIER_CLUSTER if label.home == home else OTHER_HOME
        return "" if label.history == histories[label.writer] else EARLIER_HISTORY

    return {"snapshots": [listed(each, kept(each)) for each in found], "directory": str(place)}


def listed(backup: Backup, kept: str = "") -> ListedSnapshot:
    """The JSON document of a backup."""
    label = backup.label
    return {
        "path": str(backup.path),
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


def _directory_of(cluster: str, data: Path) -> Path | None:
    """The directory in a cluster's settings, or else that of its last backup."""
    configured = ""
    with suppress(ClusterError):  # the backups matter most when the data is damaged
        if (stored := load(data / "cluster.json")) and stored[0].name == cluster:
            configured = stored[0].backup_to
    directory = configured or remembered_directory(cluster)
    return Path(directory) if directory else None


def with_revision(cluster: str, revision: int, data: Path | None = None) -> ListedSnapshot | None:
    """The newest backup that has a revision of the cluster's present history, if there is one."""
    with suppress(ClusterError):
        for each in reversed(listing(cluster, data=data)["snapshots"]):
            if not each["kept"] and each["compacted"] <= revision <= each["revision"]:
                return each
    return None


def resolve(path: str, cluster: str, data: Path | None = None) -> tuple[Path, list[str]]:
    """The file that a path or `LATEST` names, and the warnings. Raises like `latest`."""
    if path != LATEST:
        return Path(path), []
    found = latest(cluster, data)
    return Path(found.snapshot["path"]), found.warnings


def latest(cluster: str, data: Path | None = None) -> Latest:
    """The backup to restore a cluster from, see `choose_latest`.

    Raises:
        BadRequest: there is none.
    """
    return choose_latest(cluster, listing(cluster, data=data))


def choose_latest(cluster: str, found: SnapshotList) -> Latest:
    """The cluster's newest backup that has keys, or else the newest from before a wipe. Pure.

    The first backup after a wipe is empty, and nothing is restored from that. A backup of another
    machine may be of an unrelated cluster, so the user has to name it.

    Raises:
        BadRequest: there is none.
    """
    if not found["directory"]:
        raise BadRequest(f"cluster {cluster!r} has no scheduled backups", hint=WITHOUT_DIRECTORY)
    rows = found["snapshots"]
    usable = [each for each in rows if each["kept"] not in (DAMAGED, OTHER_HOME)]
    foreign = [each for each in rows if each["kept"] == OTHER_HOME and each["keys"]]
    ranked = sorted(usable, key=lambda each: (each["keys"] > 0, each["kept"] != EARLIER_CLUSTER))
    if foreign and not (ranked and ranked[-1]["keys"]):
        raise BadRequest(
            f"the backups with keys in {found['directory']} are {OTHER_HOME}",
            hint=f"if they are of this cluster, name the newest: {quote(foreign[-1]['path'])}",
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
        + (f"is {each['kept']}" if each["keys"] else "has no keys")
        for each in after
        if each["kept"] != OTHER_HOME
    ][-1:]
    if chosen["kept"]:
        warnings.append(f"the latest backup is {chosen['kept']}")
    if not chosen["keys"]:
        warnings.append("the latest backup has no keys")
    if not chosen["quorum"]:
        warnings.append("the latest backup was taken without a quorum, so it may lack writes")
    ended = [each for each in before if each["kept"] in (EARLIER_HISTORY, EARLIER_CLUSTER)]
    if ended and ended[-1]["kept"] != chosen["kept"] and ended[-1]["keys"] > chosen["keys"]:
        warnings.append(f"a backup {ended[-1]['kept']} has more keys: {ended[-1]['path']}")
    return Latest(chosen, warnings)


def name_backup(hint: str, cluster: str, data: Path | None = None) -> str:
    """Put the cluster's latest backup into a hint that restores from FILE, and add its age."""
    named, age = _named(hint, cluster, data)
    return f"{named}  # {age}" if age else hint


def name_backup_in(plan: RecoveryPlan, cluster: str, data: Path | None = None) -> None:
    """As `name_backup`, for a plan. Scripts run its commands, so the age is a warning."""
    for index, command in enumerate(plan["instead"]):
        plan["instead"][index], age = _named(command, cluster, data)
        if age:
            plan["warnings"].insert(0, age)


def _named(hint: str, cluster: str, data: Path | None) -> tuple[str, str]:
    """The hint stays if no backup has keys, or if their disk does not respond within `HINT_S`."""
    if not re.search(PLACEHOLDER, hint) or re.search(OTHER_FILE, hint):
        return hint, ""
    found: list[Latest] = []

    def look() -> None:
        with suppress(ClusterError, OSError):
            found.append(latest(cluster, data))

    thread = Thread(target=look, daemon=True)
    thread.start()
    thread.join(HINT_S)
    if not found or not (snapshot := found[0].snapshot)["keys"]:
        return hint, ""
    named = re.sub(PLACEHOLDER, lambda words: f"{words[1]} {quote(snapshot['path'])}", hint)
    return named, age_text(snapshot)


def age_text(snapshot: ListedSnapshot) -> str:
    """`the backup is 5 minutes old`."""
    if (age := age_ms(snapshot["time"])) is None:
        return f"the backup is of {snapshot['time']}"
    seconds = int(age / 1e3)
    unit, size = next((each for each in UNITS if seconds >= 2 * each[1]), ("second", 1))
    return f"the backup is {counted(seconds // size, unit)} old"


def age_ms(time: str) -> float | None:
    """The time since an RFC 3339 time; None = it is invalid, or the clock was set back."""
    with suppress(ValueError, TypeError):
        age = (datetime.now(UTC) - datetime.fromisoformat(time)).total_seconds() * 1e3
        return age if age >= 0 else None
    return None
