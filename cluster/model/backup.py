"""The JSON documents about snapshot files and scheduled backups."""

from __future__ import annotations

import re
from typing import Final, NotRequired, TypedDict

from conclave.cluster.model.errors import Conflict, Degraded, PartlyDone
from conclave.cluster.model.hints import Hint, command, then
from conclave.cluster.model.recovery import Replaced
from conclave.wording import counted

LATEST: Final = "latest"
"""In place of a path: the cluster's scheduled backups."""


def recipients_in(text: str) -> list[str]:
    """The public keys in the value of `--backup-encrypt-to`. An SSH key loses its comment."""
    bare = re.sub(r"(ssh-\S+) +(AAAA[^\s,]*)( +(?!age1|ssh-)[^\s,]+)*", r"\1 \2", text)
    return re.findall(r"ssh-\S+ AAAA[^\s,]*|[^\s,]+", bare)


class SnapshotFacts(TypedDict):
    """A snapshot file."""

    path: str
    bytes: int
    """Without compression."""
    sha256: str
    revision: int
    keys: int
    warnings: list[str]


class BackupState(TypedDict):
    """A state that was taken from scheduled backups."""

    path: str
    """The snapshot with which it begins."""
    history: str | None
    """The ID of its history; null = it is from a single snapshot."""
    revision: int
    changes: int
    """The recorded revisions that were added to that snapshot."""
    time: str | None
    """When the cluster had this state, RFC 3339 UTC; null = unknown."""


class Candidate(TypedDict):
    """A state that can be restored instead of one that was refused. Give its `revision` and its
    `history` in place of `at`, `revision` and `history`."""

    revision: int
    history: str | None
    """null = the revision suffices."""
    source: str | None
    """The backups that have it, if the request has named none; null = the source stays."""
    text: str
    """How it relates to the request, such as `the last state before the gap, of 14:05:30`."""


class Seeded(TypedDict):
    """The data with which `up --from-snapshot` has created a cluster."""

    backup: BackupState | None
    """null = it is that of a file."""
    warnings: list[str]


class SavedSnapshot(SnapshotFacts):
    """The result of a save."""

    backup: BackupState | None
    """null = it is from a member."""
    node: str
    """The member that has sent the snapshot; "" = it is from a `backup`."""
    quorum: bool
    """A quorum has confirmed that it has every acknowledged write."""


def check_quorum(saved: SavedSnapshot) -> None:
    """Raise `Degraded` if a snapshot may lack writes. Its data is the result."""
    if not saved["quorum"]:
        raise Degraded(
            f"{saved['path']} was saved without a quorum, so it may lack acknowledged writes",
            hint=command("health"),
            data=dict(saved),
        )


class SnapshotStatus(SnapshotFacts):
    """A file whose pages are all intact."""

    backup: BackupState | None
    """null = it is one file."""
    checksum: bool
    """It has a checksum, so its values are verified too."""


class RestoredSnapshot(Replaced):
    """The result of a restore. After a dry run, `nodes` and `set_aside` are empty."""

    path: str
    backup: BackupState | None
    """null = it is one file, or stores that were set aside."""
    ms: float


class ListedSnapshot(TypedDict):
    """A scheduled backup."""

    path: str
    time: str
    """When it was taken, RFC 3339 UTC."""
    cluster: str
    revision: int
    compacted: int
    """The backup has the history from this revision on; 0 = all of it."""
    keys: int
    bytes: int
    """Without compression."""
    file_bytes: int
    quorum: bool
    """A quorum has confirmed that it has every acknowledged write."""
    kept: str
    """Why it does not count toward `backup_keep`, and is not deleted; "" = it counts."""


class SnapshotRow(ListedSnapshot):
    """A scheduled backup in a list."""

    history: str
    """The ID of its history. A history lasts from the creation or a restore to the next one."""
    parent: str | None
    """The history whose data that one began with; null = none is known."""


class Period(TypedDict):
    """Revisions and times of which each can be restored, because the changes were recorded."""

    cluster: str
    history: str
    first_revision: int
    first_time: str | None
    last_revision: int
    last_time: str | None
    """That of the last change, or of a later confirmation that there was none. Both times are null
    if only the revisions can be restored."""
    snapshots: list[str]
    """The paths of those that were taken in it."""
    file_bytes: int
    """Of the changes."""


class Problem(TypedDict):
    """Something that a restore may need, and that is damaged or missing."""

    path: str
    text: str
    hint: NotRequired[str]
    """How to repair it, unless the file only has to be put back or moved away."""


class UnreadableFile(TypedDict):
    """A file of the backups that is archived or forbidden. It may be intact."""

    path: str
    reason: str
    hint: str
    """How to make it readable."""
    first_time: str | None
    last_time: str | None
    """The states between these times need it. Both are null if other files give its states."""


class Undeleted(TypedDict):
    """Retention has failed to delete a file that has expired. It tries again with each backup."""

    path: str
    reason: str
    hint: str
    files: int
    """All expired files that are left."""


class StartedState(BackupState):
    """A state whose keys a temporary cluster has served."""

    keys: int


class Verification(TypedDict):
    """The result of a check of all backups in a directory."""

    directory: str
    time: str
    """When it began, RFC 3339 UTC."""
    problems: list[Problem]
    """At most the first 100."""
    unreadable: list[UnreadableFile]
    """The files that could not be checked; at most 1,000. Such a file is also a problem if the
    newest state needs it."""
    snapshots: int
    change_files: int
    replays: int
    """The snapshots that were compared with the previous one and its changes."""
    started: list[StartedState]
    """The newest state of each cluster and machine."""
    unsaved: str
    """Why the backups lack the cluster's latest writes; "" = none is known to be missing."""
    warnings: list[str]
    """About files and folders among the changes that no restore uses."""
    encrypted: int
    """The files of which only the checksum was verified, because there was no key."""
    ms: float


def damage_hint(result: Verification) -> Hint:
    """For the first problem. The files before a damaged one still restore, so they stay until a
    snapshot replaces them."""
    if own := result["problems"][0].get("hint"):
        return Hint(own)
    return Hint(
        "put back a good copy; or, only if ",
        command("snapshot.ls", result["directory"]),
        " shows a later snapshot, move the damaged snapshot or the folder of those changes away; "
        "then ",
        command("snapshot.verify", result["directory"]),
    )


def check_verified(result: Verification) -> None:
    """Raise `PartlyDone` if the backups are damaged or incomplete. Its data is the result."""
    if problems := result["problems"]:
        text = problems[0]["text"]
        if len(problems) > 1:
            text += f" (and {counted(len(problems) - 1, 'more problem')})"
        raise PartlyDone(text, hint=damage_hint(result), data={**result})
    if result["unsaved"]:
        raise PartlyDone(result["unsaved"], hint=command("health"), data={**result})


class SnapshotList(TypedDict):
    """The scheduled backups in a directory."""

    snapshots: list[SnapshotRow]
    """The newest is last."""
    periods: list[Period]
    unreadable: list[UnreadableFile]
    """Of the changes, only some are tried, unless a verification has found them."""
    directory: str
    """Empty if the cluster has none."""
    verified: Verification | None
    """The last verification of the cluster's own directory."""


def unsaved_refusal(cluster: str, cause: str, *, is_running: bool) -> Conflict:
    """The error of a wipe that would delete the only copy of writes."""
    save = then(None if is_running else command("up"), command("snapshot.save", f"{cluster}.db"))
    wipe = command("down", wipe=True, allow_data_loss=True)
    return Conflict(
        f"cluster {cluster!r} was not deleted, because it may have writes that its backups lack",
        hint=Hint("to save them: ", save, "; after that, or to give them up: ", wipe).on(cluster),
        data={"cause": cause},
    )
