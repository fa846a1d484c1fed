"""Restoring a state from the buckets of an etcd snapshot, the reverse of `export`.

All versions of all keys are rebuilt in the order of their revisions, which also gives the newest
version of each key and the keys of each lease. Users and roles are copied. Members, alarms and the
position in the log are not restored, because the new cluster has its own.

LevelDB is fastest if records arrive in key order. The history does. The newest versions are held
back, and follow in long sorted runs (`_NewestVersions`).

Source: etcd server/storage/mvcc/kvstore.go (restore), server/storage/schema.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterable, Iterator
from struct import Struct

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
    LEASE,
    REVISION,
    ROLE,
    TOMBSTONE,
    TOMBSTONE_REVISION,
    USER,
    build,
    for_key,
    is_tombstone,
    lease_moved,
    lease_of,
    main_of,
    number,
    position,
)
from conclave.node.machine.wire import field, tombstone_field, varint
from conclave.node.proto import auth, kv, rpc

BATCH_BYTES = 2 << 20
RUN_BYTES = 80 << 20
"""Memory for one batch, and for the newest versions that are held back."""
_OVERHEAD_BYTES = 160
"""Memory that Python needs for a record, besides its key and value."""
_HASH_SLOTS = 1 << 24
"""With a million keys, 6 % of the slots are taken."""

Items = Callable[[bytes], Iterable[tuple[bytes, bytes]]]
"""Returns the keys and values of a bucket, in order."""
Get = Callable[[bytes], bytes | None]

_SORT_KEY = Struct(">q5sI")
"""etcd's revision: main, "_" and sub. A position has only the lower four bytes of sub."""
_SORT_KEY_BYTES = _SORT_KEY.size
_SEPARATOR = b"_\0\0\0\0"
_ID_BYTES = 8


class SnapshotUnusable(Exception):
    """The content of the snapshot is not a valid state."""


def records(items: Items, get: Get) -> Iterator[list[Operation]]:
    """The state's records in batches. When a batch is requested, `get` must return the records of
    all batches but the last one.

    Raises: SnapshotUnusable, if the buckets contain data that etcd does not write.
    """
    compacted = compact_revision(items)
    yield from _versions(items(b"key"), get, compacted or 0)
    yield from _leases_and_auth(items)
    if compacted is not None:
        yield [(COMPACT_REVISION, number(compacted))]


def count_keys(items: Items, *, strict: bool = False) -> tuple[int, int]:
    """Return the newest revision, and the number of keys that exist there.

    Raises: SnapshotUnusable, if a version cannot be decoded. With `strict`, whenever `records`
    does.
    """
    if strict:
        deque(_leases_and_auth(items), 0)
    main, live = 1, set[int]()  # hashes need less memory than the keys
    for main, _, dead, key_value, _ in _decoded(items(b"key")):
        key = key_value.key
        if dead:
            live.discard(hash(key))
        elif key:
            if strict and key_value.mod_revision != main:
                raise _misplaced(key_value, main)
            live.add(hash(key))
    return max(main, compact_revision(items) or 0), len(live)


def compact_revision(items: Items) -> int | None:
    """The revision of the last compaction, finished or not, or None."""
    meta = dict(items(b"meta"))
    names = (b"scheduledCompactRev", b"finishedCompactRev")
    revisions = [int.from_bytes(meta[name][:8], "big") for name in names if name in meta]
    return max(revisions, default=None)


class _NewestVersions:
    """The newest version or tombstone of each key, which is held back or already stored."""

    def __init__(self, get: Get) -> None:
        self._get = get
        self.held: dict[bytes, bytes] = {}
        self._stored_hashes = bytearray()
        """A slot is 1 if a stored key has its hash. So most new keys need no read."""
        self._replaced: dict[bytes, bytes] = {}
        """The table of the stored record, for the held keys that have one."""

    def parent_of(self, key: bytes) -> bytes | None:
        """The newest record of a key, which the caller then replaces in `held`."""
        record = self.held.get(key)
        if record is None and self._stored_hashes and self._stored_hashes[hash(key) % _HASH_SLOTS]:
            for table in (CURRENT, DEAD):
                if (record := self._get(table + key)) is not None:
                    self._replaced[key] = table
                    break
        return record

    def release(self) -> Iterator[list[Operation]]:
        """Yield the held records in key order."""
        hashes = self._stored_hashes = self._stored_hashes or bytearray(_HASH_SLOTS)
        batch: list[Operation] = []
        size = 0
        for key in sorted(self.held):
            record = self.held.pop(key)
            hashes[hash(key) % _HASH_SLOTS] = 1
            table = DEAD if is_tombstone(record) else CURRENT
            if (former := self._replaced.pop(key, table)) != table:
                batch.append((former + key, None))
            batch.append((table + key, record))
            size += len(key) + len(record) + _OVERHEAD_BYTES
            if size >= BATCH_BYTES:
                yield batch
                batch, size = [], 0
        yield batch
        yield []  # `get` may lag by one batch


def _versions(
    items: Iterable[tuple[bytes, bytes]], get: Get, compacted: int
) -> Iterator[list[Operation]]:
    newest = _NewestVersions(get)
    batch: list[Operation] = []
    batch_bytes = run_bytes = deleted_at = 0
    for main, sub, dead, key_value, stored in _decoded(items):
        key = key_value.key
        if not key:
            continue  # see `export.ending_at`; the compact revision keeps the revision
        place, parent = position(main, sub), newest.parent_of(key)
        if parent and is_tombstone(parent) and (dead or main_of(parent) < compacted):
            parent = None
        if dead:
            lease, deleted_at = 0, main
            record = build(TOMBSTONE, place, parent, 0, 0, 0, tombstone_field(key, varint(main)))
        elif key_value.mod_revision == main:
            create, version, lease = key_value.create_revision, key_value.version, key_value.lease
            record = build(0, place, parent, create, version, lease, field(2, stored))
        else:
            raise _misplaced(key_value, main)
        batch.append((REVISION + place, record))
        if (former := lease_of(parent) if parent else 0) != lease:
            batch += lease_moved(key, former, lease)
        newest.held[key] = record if dead else for_key(record, len(key_value.value))
        batch_bytes += len(key) + len(record) + _OVERHEAD_BYTES
        if batch_bytes >= BATCH_BYTES:
            yield batch
            batch, batch_bytes, run_bytes = [], 0, run_bytes + batch_bytes
            if run_bytes >= RUN_BYTES:
                yield from newest.release()
                run_bytes = 0
    yield batch
    yield from newest.release()
    if deleted_at:
        yield [(TOMBSTONE_REVISION, number(deleted_at))]


def _decoded(
    items: Iterable[tuple[bytes, bytes]],
) -> Iterator[tuple[int, int, bool, kv.KeyValue, bytes]]:
    """For each version: main and sub revision, whether it is a deletion, its KeyValue, and the
    encoding of that."""
    unpack, decode = _SORT_KEY.unpack_from, kv.KeyValue.FromString
    for sort_key, stored in items:
        dead = len(sort_key) != _SORT_KEY_BYTES
        if dead and sort_key[_SORT_KEY_BYTES:] != b"t":
            raise SnapshotUnusable(f"invalid revision key {sort_key.hex()}")
        main, separator, sub = unpack(sort_key)
        if main <= 0 or separator != _SEPARATOR:
            raise SnapshotUnusable(f"invalid revision key {sort_key.hex()}")
        try:
            key_value = decode(stored)
        except DecodeError as error:
            raise SnapshotUnusable(f"failed to decode a key version: {error}") from error
        yield main, sub, dead, key_value, stored


def _misplaced(key_value: kv.KeyValue, main: int) -> SnapshotUnusable:
    return SnapshotUnusable(
        f"revision {main} contains a key with mod_revision {key_value.mod_revision}"
    )


def _leases_and_auth(items: Items) -> Iterator[list[Operation]]:
    yield [_lease(key, stored) for key, stored in items(b"lease")]
    yield [_user(key, stored) for key, stored in items(b"authUsers")]
    yield [_role(key, stored) for key, stored in items(b"authRoles")]
    yield _auth(dict(items(b"auth")))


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
