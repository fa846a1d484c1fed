"""Decides whether a new snapshot supersedes an old one, which may then be deleted.

It does if it continues the same history. A snapshot has no cluster ID, but it lists the present and
the removed members. Their IDs survive a plain restore, and a real etcd computes the same IDs after
a wipe. So the old snapshot's last write must be in the new one too, unless it was compacted.
"""

from __future__ import annotations

from conclave.node.machine.restore import compact_revision
from conclave.node.storage.snapshot_file import SnapshotFile

REVISION_BYTES = 8
END = b"\xff"


def revision_of(snapshot: SnapshotFile) -> int:
    """The revision of a snapshot, from a few of its pages. Raises `ConfigError`."""
    with snapshot.decoding():
        last = snapshot.database.last_up_to(b"key", END)
        return max(
            1, _number(last[0]) if last else 0, compact_revision(snapshot.database.items) or 0
        )


def reason_to_keep(old: SnapshotFile, new: SnapshotFile) -> str:
    """Why `old` may have data that `new` lacks; "" = it has none. Raises `ConfigError`."""
    with old.decoding():
        last = old.database.last_up_to(b"key", END)
        if last is None and _auth_revision(old) <= 1:
            return ""
        if (revision := revision_of(old)) > revision_of(new):
            return f"had the higher revision {revision}"
        if (members := _members(old)) and members.isdisjoint(_members(new)):
            return "is of another cluster, or from before a recovery or a restore"
        lacks_write = (
            last is not None
            and _number(last[0]) > (compact_revision(new.database.items) or 0)
            and new.database.last_up_to(b"key", last[0]) != last
        )
        if lacks_write or _auth_revision(old) > _auth_revision(new):
            return "has writes that the cluster does not have"
        return ""


def _members(snapshot: SnapshotFile) -> set[bytes]:
    buckets = (b"members", b"members_removed")
    return {member for bucket in buckets for member, _ in snapshot.database.items(bucket)}


def _auth_revision(snapshot: SnapshotFile) -> int:
    return _number(dict(snapshot.database.items(b"auth")).get(b"authRevision", b""))


def _number(encoded: bytes) -> int:
    return int.from_bytes(encoded[:REVISION_BYTES], "big")
