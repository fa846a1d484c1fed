"""Decides whether a new snapshot supersedes an old one, which may then be deleted.

It does if it continues the same history. A snapshot has no cluster ID, but it lists the present and
the removed members. Their IDs survive a plain restore, and a real etcd computes the same IDs after
a wipe. So the writes are compared too:

- The old snapshot's last write must be in the new one.
- If that write was compacted, the new snapshot must not contradict the old one. Its remaining
  versions from that time, and the keys that were created by then, must be in the old one.

Two histories look alike only if all keys from the time of their difference were deleted, and the
deletions compacted.

An old snapshot that is encrypted or in an object store is known only by its `Outline`. If its last
write was compacted, it then suffices that one of its first versions is left, or that the changes
since were recorded.
"""

from __future__ import annotations

from collections import deque
from contextlib import suppress
from hashlib import sha256
from itertools import islice
from typing import Final

from google.protobuf.message import DecodeError

from conclave.cluster.operations.backups.record import Outline
from conclave.cluster.operations.changes.layout import AUTH_BUCKETS
from conclave.node.machine.versions import compact_revision
from conclave.node.proto import kv
from conclave.node.storage.snapshot_file import SnapshotFile

REVISION_BYTES: Final = 8
END: Final = b"\xff"
OUTLINED_VERSIONS: Final = 32
OTHER_WRITES: Final = "has writes that the cluster does not have"
ID_BUCKETS: Final = (b"lease", b"members")
COMPARED_VERSIONS_MAX: Final = 10_000
"""Two histories differ at their ends, so only the latest versions are compared."""


def outline_of(snapshot: SnapshotFile) -> Outline:
    """Raises `ConfigError`. The time that a lease has left does not count as content."""
    database = snapshot.database
    with snapshot.decoding():
        users = [list(database.items(each)) for each in AUTH_BUCKETS]
        ids = [[key for key, _ in database.items(each)] for each in ID_BUCKETS]
        versions = [*islice(database.items(b"key"), OUTLINED_VERSIONS)]
        versions += filter(None, [database.last_up_to(b"key", END)])
        return Outline(
            revision=snapshot.revision(),
            auth_revision=_number(dict(database.items(b"auth")).get(b"authRevision", b"")),
            members=sorted(each.hex() for each in _members(snapshot)),
            content=_hash(repr((users, ids)).encode()),
            versions=[(place, _hash(stored)) for place, stored in versions],
        )


def reason_to_keep(old: SnapshotFile | Outline, new: SnapshotFile, *, watched: bool = False) -> str:
    """Why `old` may have data that `new` lacks; "" = it has none. Raises `ConfigError`.

    Args:
        watched: one recording has all changes between the two.
    """
    before, after = old if isinstance(old, Outline) else outline_of(old), outline_of(new)
    if before.revision == 1 and before.auth_revision <= 1:
        return ""
    if before.revision > after.revision:
        return f"had the higher revision {before.revision}"
    if before.members and set(before.members).isdisjoint(after.members):
        return "is of another cluster, or from before a recovery or a restore"
    if before.auth_revision > after.auth_revision:
        return OTHER_WRITES
    if before.revision == 1 or not before.versions:
        return ""
    if _number(before.versions[-1][0]) > compacted(new):
        return "" if _has(new, *before.versions[-1]) else OTHER_WRITES
    if isinstance(old, Outline):
        is_known = watched or any(_has(new, *each) for each in old.versions)
        return "" if is_known else "has none of the cluster's oldest keys"
    with old.decoding(), suppress(DecodeError):  # the new one was checked, so the old is damaged
        return OTHER_WRITES if _contradicts(old, new, before.revision) else ""
    return ""


def has_all(old: SnapshotFile | Outline, new: SnapshotFile) -> bool:
    """Whether `new`, which continues `old`, adds nothing to it. Leases, users and members change
    without a new revision. Raises `ConfigError`."""
    before, after = old if isinstance(old, Outline) else outline_of(old), outline_of(new)
    if (before.revision, before.content) != (after.revision, after.content):
        return False
    if isinstance(old, Outline):
        return True
    with old.decoding():
        versions = old.versions()  # both are in order, and `in` consumes the iterator
        return all(each in versions for each in new.versions())


def _has(snapshot: SnapshotFile, place: bytes, hashed: str) -> bool:
    found = snapshot.database.last_up_to(b"key", place)
    return found is not None and (found[0], _hash(found[1])) == (place, hashed)


def _hash(content: bytes) -> str:
    return sha256(content).hexdigest()[:16]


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


def _number(encoded: bytes) -> int:
    return int.from_bytes(encoded[:REVISION_BYTES], "big")
