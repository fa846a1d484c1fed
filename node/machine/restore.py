"""Restoring a state from the buckets of an etcd snapshot, the reverse of `export`.

All versions of all keys are rebuilt in the order of their revisions, which also gives the newest
version of each key and the keys of each lease. Users and roles are copied. Members, alarms and the
position in the log are not restored, because the new cluster has its own.

Source: etcd server/storage/mvcc/kvstore.go (restore), server/storage/schema.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator

from google.protobuf.message import DecodeError

from conclave.node.machine.answer import Operation
from conclave.node.machine.auth import FIRST_REVISION, OFF, ON
from conclave.node.machine.lease import TTL_SECONDS_MIN, Lease, encoded
from conclave.node.machine.record import (
    AUTH_ENABLED,
    AUTH_REVISION,
    COMPACT_REVISION,
    CURRENT,
    DEAD,
    INLINE_BYTES_MAX,
    LEASE,
    REVISION,
    ROLE,
    TOMBSTONE,
    TOMBSTONE_REVISION,
    USER,
    as_reference,
    build,
    lease_moved,
    lease_of,
    main_of,
    number,
    position,
)
from conclave.node.machine.wire import field, tombstone_field, varint
from conclave.node.proto import auth, kv, rpc

BATCH = 500
"""Number of versions per batch."""

Items = Callable[[bytes], Iterable[tuple[bytes, bytes]]]
"""Returns the keys and values of a bucket, in order."""
Get = Callable[[bytes], bytes | None]

_SORT_KEY_BYTES = 17
_ID_BYTES = 8


class SnapshotUnusable(Exception):
    """The content of the snapshot is not a valid state."""


def records(items: Items, get: Get) -> Iterator[list[Operation]]:
    """The state's records in batches. Before the next batch is requested, `get` must return the
    records of the last one.

    Raises: SnapshotUnusable, if the buckets contain data that etcd does not write.
    """
    compacted = _compact_revision(items)
    yield from _versions(items(b"key"), get, compacted or 0)
    yield [_lease(key, stored) for key, stored in items(b"lease")]
    yield [_user(key, stored) for key, stored in items(b"authUsers")]
    yield [_role(key, stored) for key, stored in items(b"authRoles")]
    yield _auth(dict(items(b"auth")))
    if compacted is not None:
        yield [(COMPACT_REVISION, number(compacted))]


def count_keys(items: Items) -> tuple[int, int]:
    """Return the newest revision, and the number of keys that exist there.

    Raises: SnapshotUnusable, as `records`.
    """
    main, live = 1, set[int]()  # hashes need less memory than the keys
    for sort_key, stored in items(b"key"):
        main, _, dead = _parse_revision(sort_key)
        key = _decoded(stored).key
        if dead:
            live.discard(hash(key))
        elif key:
            live.add(hash(key))
    return max(main, _compact_revision(items) or 0), len(live)


def _compact_revision(items: Items) -> int | None:
    """The revision of the last compaction, finished or not, or None."""
    meta = dict(items(b"meta"))
    names = (b"scheduledCompactRev", b"finishedCompactRev")
    revisions = [int.from_bytes(meta[name][:8], "big") for name in names if name in meta]
    return max(revisions, default=None)


def _versions(
    items: Iterable[tuple[bytes, bytes]], get: Get, compacted: int
) -> Iterator[list[Operation]]:
    recent: dict[bytes, bytes | None] = {}

    def newest(key: bytes) -> bytes | None:
        return recent[key] if key in recent else get(key)

    for count, (sort_key, stored) in enumerate(items, 1):
        main, sub, dead = _parse_revision(sort_key)
        key_value = _decoded(stored)
        if not key_value.key:
            # `etcdutl snapshot restore --bump-revision` marks the new revision with an empty
            # version. No request can name its key, and the compaction there keeps the revision.
            continue
        if dead:
            recent.update(_deletion(key_value.key, main, sub, newest))
        else:
            recent.update(_put(key_value, stored, main, sub, newest, compacted))
        if count % BATCH == 0:
            yield list(recent.items())
            recent.clear()
    yield list(recent.items())


def _put(
    key_value: kv.KeyValue, stored: bytes, main: int, sub: int, newest: Get, compacted: int
) -> Iterator[Operation]:
    key, lease = key_value.key, key_value.lease
    if key_value.mod_revision != main:
        raise SnapshotUnusable(
            f"revision {main} contains a key with mod_revision {key_value.mod_revision}"
        )
    old = newest(CURRENT + key)
    parent = old
    if old is None:
        tombstone = newest(DEAD + key)
        if tombstone is not None:
            yield DEAD + key, None
            parent = tombstone if main_of(tombstone) >= compacted else None
    record = build(
        0,
        position(main, sub),
        parent,
        key_value.create_revision,
        key_value.version,
        lease,
        field(2, stored),
    )
    inline = len(key_value.value) <= INLINE_BYTES_MAX
    yield REVISION + position(main, sub), record
    yield CURRENT + key, record if inline else as_reference(record)
    yield from _lease_records(key, old, lease)


def _deletion(key: bytes, main: int, sub: int, newest: Get) -> Iterator[Operation]:
    old = newest(CURRENT + key)
    place = position(main, sub)
    record = build(TOMBSTONE, place, old, 0, 0, 0, tombstone_field(key, varint(main)))
    yield REVISION + place, record
    yield CURRENT + key, None
    yield DEAD + key, record
    yield TOMBSTONE_REVISION, number(main)
    yield from _lease_records(key, old, 0)


def _lease_records(key: bytes, old: bytes | None, lease: int) -> list[Operation]:
    """The records that move the key from its old lease to the new one."""
    former = lease_of(old) if old is not None else 0
    return lease_moved(key, former, lease) if former != lease else []


def _parse_revision(sort_key: bytes) -> tuple[int, int, bool]:
    """Decode the main and sub revision, and whether it is a deletion."""
    marks = sort_key[8:9], sort_key[_SORT_KEY_BYTES:]
    main, sub = int.from_bytes(sort_key[:8], "big"), int.from_bytes(sort_key[9:17], "big")
    if marks not in ((b"_", b""), (b"_", b"t")) or not 0 < main < 1 << 63 or sub >= 1 << 32:
        raise SnapshotUnusable(f"invalid revision key {sort_key.hex()}")
    return main, sub, marks[1] == b"t"


def _decoded(stored: bytes) -> kv.KeyValue:
    try:
        return kv.KeyValue.FromString(stored)
    except DecodeError as error:
        raise SnapshotUnusable(f"failed to decode a key version: {error}") from error


def _lease(key: bytes, stored: bytes) -> Operation:
    """Convert a lease. etcd stores leasepb.Lease, with ID = 1, TTL = 2 and RemainingTTL = 3. It is
    decoded as LeaseGrantResponse, whose fields 2 and 3 are int64 as well. So `lease.ID` below is
    the TTL, and `lease.TTL` the remaining time."""
    try:
        lease = rpc.LeaseGrantResponse.FromString(stored)
    except DecodeError as error:
        raise SnapshotUnusable(f"failed to decode a lease: {error}") from error
    if len(key) != _ID_BYTES:
        raise SnapshotUnusable(f"invalid lease key {key.hex()}")
    ttl = max(lease.ID, TTL_SECONDS_MIN)
    return LEASE + key, encoded(Lease(0, ttl, max(0, lease.TTL)))


def _user(name: bytes, stored: bytes) -> Operation:
    user = auth.User()
    _decode_named(user, name, stored)
    return USER + name, user.SerializeToString()


def _role(name: bytes, stored: bytes) -> Operation:
    role = auth.Role()
    _decode_named(role, name, stored)
    return ROLE + name, role.SerializeToString()


def _decode_named(into: auth.User | auth.Role, name: bytes, stored: bytes) -> None:
    try:
        into.MergeFromString(stored)
        name.decode()
    except (DecodeError, UnicodeDecodeError) as error:
        raise SnapshotUnusable(f"failed to decode a user or role: {error}") from error
    if not name or into.name != name:
        raise SnapshotUnusable(f"user or role {name!r} contains the name {into.name!r}")


def _auth(stored: dict[bytes, bytes]) -> list[Operation]:
    """Convert the auth settings. A store that never had a user has no such records."""
    operations: list[Operation] = []
    if b"authEnabled" in stored:
        operations.append((AUTH_ENABLED, ON if stored[b"authEnabled"] == ON else OFF))
    revision = int.from_bytes(stored.get(b"authRevision", b""), "big")
    if not 0 <= revision < 1 << 63:
        raise SnapshotUnusable(f"invalid auth revision {revision}")
    if revision > FIRST_REVISION:
        operations.append((AUTH_REVISION, number(revision)))
    return operations
