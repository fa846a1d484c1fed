"""The records about a cluster's scheduled backups, outside of their directory.

DATA/backups.json            `Record`. A supervisor continues its schedule from it.
DATA/verified.json           the last `Verification` of their directory
conclave/NAME.backups.json   the directory, and the last `Shortfall`. It is beside the default data
                             directories, so that both are known after a wipe.
"""

from __future__ import annotations

import os
from contextlib import suppress
from hashlib import sha256
from pathlib import Path
from typing import Any, Final

import msgspec

from conclave.cluster.backups.label import Label
from conclave.cluster.host.ownership import make_folder, read_own
from conclave.cluster.host.places import (
    backups_location_file,
    data_root,
    is_mount_point,
    parse_json,
    write_json,
)
from conclave.cluster.model.backup import ListedSnapshot, Undeleted, Verification
from conclave.cluster.model.errors import ClusterError

VERIFIED: Final = "verified.json"
ELSEWHERE: Final = "choose another --backup-to"


class Write(msgspec.Struct, frozen=True, array_like=True):
    """One version of a key. A deletion has 0 as its `create_revision` and its `version`."""

    key: str
    value: str
    """Both are hashes."""
    create_revision: int
    mod_revision: int
    version: int


class Outline(msgspec.Struct, frozen=True, kw_only=True):
    """The facts of a snapshot that `lineage` needs if it cannot read the file. They stay on this
    machine, because a hash can reveal a short value."""

    revision: int
    auth_revision: int
    members: list[str]
    content: str
    """A hash of the users, roles, leases and members."""
    versions: list[tuple[bytes, str]]
    """The places and hashes of the first versions, and of the last one."""
    term: int = 0
    index: int = 0
    """Both are of the last applied entry; 0 = unknown."""
    writes: list[Write] = []
    """The first ones and the last ones, in order."""
    complete_after: int | None = None
    """`writes` has the last write of each key that was written after this revision, unless that
    was a deletion which is compacted. None = unknown."""


class Record(msgspec.Struct, frozen=True, kw_only=True):
    """The result of the last backup."""

    token: str = ""
    """Random, and drawn before the first backup."""
    directory: str = ""
    """The other fields are about this directory."""
    mount: str = ""
    """The mount point of its file system."""
    newest: ListedSnapshot | None = None
    outline: Outline | None = None
    label: Label | None = None
    recording: str = ""
    """These three are of `newest`. They continue its history once the file cannot be read."""
    confirmed: str | None = None
    damaged: list[str] = []
    """The names of the files that have changed since they were written."""
    undeleted: Undeleted | None = None
    expired: dict[str, int] = {}
    """With `undeleted`: the number of the last file that retention has given up, by recording. Any
    of the files up to it may be left."""

    def about(self, directory: str) -> Record:
        """The record for a directory, which is empty unless the last backup went there."""
        is_same = directory == self.directory
        return self if is_same else Record(token=self.token, directory=directory)


def read_record(data: Path) -> Record:
    """A missing or damaged record is empty. The existing backups then stay for good."""
    with suppress(OSError, ValueError):
        return msgspec.convert(parse_json(read_own(data / "backups.json")), Record)
    return Record()


def write_record(data: Path, record: Record) -> None:
    """Raises `OSError`."""
    write_json(data / "backups.json", msgspec.to_builtins(record))


def record_with_token(data: Path) -> Record:
    """The record, which gets its token if it has none. Raises `OSError`."""
    if not (record := read_record(data)).token:
        write_record(data, record := msgspec.structs.replace(record, token=os.urandom(16).hex()))
    return record


def read_verification(data: Path, directory: str) -> Verification | None:
    """The last verification of a directory."""
    with suppress(OSError, ValueError, TypeError):
        stored = parse_json(read_own(data / VERIFIED))
        found = msgspec.convert({"unreadable": [], **stored}, Verification)  # a newer field
        return found if found["directory"] == directory else None
    return None


def write_verification(data: Path, verification: Verification) -> None:
    """Raises `OSError`."""
    write_json(data / VERIFIED, verification)


def damaged_paths(data: Path, directory: str) -> set[str]:
    """The files that a backup or a verification has found to be damaged."""
    names, verified = read_record(data).about(directory).damaged, read_verification(data, directory)
    problems = verified["problems"] if verified else ()
    return {*(f"{directory}/{name}" for name in names), *(each["path"] for each in problems)}


def check_mounted(record: Record) -> None:
    """Without its disk, the path of the directory leads to the disk that has the mount point.

    Raises:
        ClusterError: that is so.
    """
    if record.mount and not is_mount_point(Path(record.mount)):
        text = f"the disk of {record.directory} is no longer mounted at {record.mount}"
        raise ClusterError(text, hint=f"mount it, or {ELSEWHERE}")


def home_id() -> str:
    """The `Label.home` of this user's clusters."""
    return _on_this_machine(os.path.realpath(data_root()))


def writer_id(data: Path, record: Record) -> str:
    """The `Label.writer` of a cluster. A copy of its data directory has another one."""
    return _on_this_machine(f"{record.token} {os.path.realpath(data)}")


def _on_this_machine(text: str) -> str:
    """machine-id(5) asks programs not to reveal the ID. Many containers have none."""
    machine = b""
    with suppress(OSError):
        machine = Path("/etc/machine-id").read_bytes()
    return sha256(machine + os.fsencode(text)).hexdigest()[:16]


def remembered(cluster: str) -> dict[str, Any]:
    """The record that survives the wipe of a cluster of this name. It is not checked."""
    with suppress(OSError, ValueError, TypeError):
        return {**parse_json(read_own(backups_location_file(cluster)))}
    return {}


def remember(cluster: str, **fields: object) -> None:
    """Change that record. The home directory may be read-only, so an error is ignored."""
    if (before := remembered(cluster)) != before | fields:
        with suppress(OSError):
            make_folder(data_root())
            write_json(backups_location_file(cluster), before | fields)


def remembered_directory(cluster: str) -> str:
    """Where the last backup of a cluster of this name went; "" = unknown."""
    return str(remembered(cluster).get("directory", ""))


def remember_directory(cluster: str, directory: str) -> None:
    """See `remembered_directory`."""
    remember(cluster, directory=directory)
