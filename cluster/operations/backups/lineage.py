"""Decides whether a new snapshot supersedes an old one, which may then be deleted.

It does if it continues the same history. A snapshot has no cluster ID, but it lists the present and
the removed members. Their IDs survive a plain restore, and a real etcd computes the same IDs after
a wipe. So the writes are compared too:

- The old snapshot's last write must be in the new one.
- If that write was compacted, the new snapshot must not contradict the old one. Its remaining
  versions from that time, and the keys that were created by then, must be in the old one.

Two histories look alike only if all keys from the time of their difference were deleted, and the
deletions compacted.
"""

from __future__ import annotations

from collections import deque
from typing import Final

from google.protobuf.message import DecodeError

from conclave.node.machine.versions import compact_revision
from conclave.node.proto import kv
from conclave.node.storage.snapshot_file import SnapshotFile

REVISION_BYTES: Final = 8
END: Final = b"\xff"
AUTH_BUCKETS: Final = (b"auth", b"authUsers", b"authRoles")
ID_BUCKETS: Final = (b"lease", b"members")
COMPARED_VERSIONS_MAX: Final = 10_000
"""Two histories differ at their ends, so only the latest versions are compared."""


def reason_to_keep(old: SnapshotFile, new: SnapshotFile) -> str:
    """Why `old` may have data that `new` lacks; "" = it has none. Raises `ConfigError`."""
    revision = old.revision()
    with old.decoding():
        if revision == 1 and _auth_revision(old) <= 1:
            return ""
        if revision > new.revision():
            return f"had the higher revision {revision}"
        if (members := _members(old)) and members.isdisjoint(_members(new)):
            return "is of another cluster, or from before a recovery or a restore"
        if _auth_revision(old) > _auth_revision(new) or _has_other_writes(old, new, revision):
            return "has writes that the cluster does not have"
        return ""


def has_all(old: SnapshotFile, new: SnapshotFile) -> bool:
    """Whether `new` adds nothing to `old`. Leases, users and members change without a new revision.
    The time that a lease has left does not count. Raises `ConfigError`."""
    if old.revision() != new.revision():
        return False
    with old.decoding():
        before, after = old.database.items, new.database.items
        if any(list(before(each)) != list(after(each)) for each in AUTH_BUCKETS):
            return False
        if any(dict(before(each)).keys() != dict(after(each)).keys() for each in ID_BUCKETS):
            return False
        versions = old.versions()  # both are in order, and `in` consumes the iterator
        return all(each in versions for each in new.versions())


def _has_other_writes(old: SnapshotFile, new: SnapshotFile, revision: int) -> bool:
    last = old.database.last_up_to(b"key", END)
    if last is None or revision == 1:
        return False
    if _number(last[0]) > compacted(new):
        return new.database.last_up_to(b"key", last[0]) != last
    try:
        return _contradicts(old, new, revision)
    except DecodeError:  # the new snapshot was checked, so the old one is damaged
        return False


def _contradicts(old: SnapshotFile, new: SnapshotFile, revision: int) -> bool:
    """Hashes stand for the versions and the keys, because they need less memory."""
    decode = kv.KeyValue.FromString
    latest, creations = deque[int](maxlen=COMPARED_VERSIONS_MAX), set[int]()
    for item in new.versions():
        version = decode(item[1])
        if 0 < version.create_revision <= revision:  # a deletion has none
            if version.mod_revision <= revision:
                latest.append(hash(item))
            else:
                creations.add(hash((version.key, version.create_revision)))
    versions = set(latest)
    for item in old.versions() if versions or creations else ():
        versions.discard(hash(item))
        if creations:
            version = decode(item[1])
            creations.discard(hash((version.key, version.create_revision)))
    return bool(versions or creations)


def _members(snapshot: SnapshotFile) -> set[bytes]:
    buckets = (b"members", b"members_removed")
    return {member for bucket in buckets for member, _ in snapshot.database.items(bucket)}


def compacted(snapshot: SnapshotFile) -> int:
    """The revision before which the history is discarded; 0 = none."""
    return compact_revision(snapshot.database.items) or 0


def _auth_revision(snapshot: SnapshotFile) -> int:
    return _number(dict(snapshot.database.items(b"auth")).get(b"authRevision", b""))


def _number(encoded: bytes) -> int:
    return int.from_bytes(encoded[:REVISION_BYTES], "big")
