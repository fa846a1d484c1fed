"""Restoring a state from the buckets of an etcd snapshot, the reverse of `export`.

All versions of all keys are rebuilt in the order of their revisions, which also gives the newest
version of each key and the keys of each lease. Users and roles are copied. Members, alarms and the
position in the log are not restored, because the new cluster has its own.

LevelDB is fastest if records arrive in key order. The history does. The other records of keys are
held back, and follow in long sorted runs (`_HeldRecords`).

Source: etcd server/storage/mvcc/kvstore.go (restore), server/storage/schema.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from struct import Struct

from google.protobuf.message import DecodeError

from conclave.chunks import Chunk, chunks, key_of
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
    LEASE_KEY,
    REVISION,
    ROLE,
    TOMBSTONE,
    TOMBSTONE_REVISION,
    USER,
    build,
    for_key,
    is_tombstone,
    lease_of,
    main_of,
    number,
)
from conclave.node.machine.versions import (
    Items,
    SnapshotUnusable,
    compact_revision,
    decoding,
    deletions,
    misplaced,
)
from conclave.node.machine.wire import field, tombstone_field, varint
from conclave.node.proto import auth, kv, rpc

BATCH_RECORDS = 1024
BATCH_BYTES = 1 << 20
RUN_BYTES = 80 << 20
"""Memory for one batch, and for the records that are held back."""
_OVERHEAD_BYTES = 160
"""Memory that Python needs for a record, besides its key and value."""
_HASH_SLOTS = 1 << 24
"""With a million keys, 6 % of the slots are taken."""

Get = Callable[[bytes], bytes | None]

_MAIN = Struct(">q")
_ID_BYTES = 8


def records(items: Items, get: Get) -> Iterator[list[Operation]]:
    """The state's records in batches, as for `Engine.load`. When a batch is requested, `get` must
    return the records of all batches but the last one.

    Raises: SnapshotUnusable, if the buckets contain data that etcd does not write.
    """
    compacted = compact_revision(items)
    held = _HeldRecords(get)
    history = _History(held, compacted or 0)
    for chunk in chunks(items(b"key"), BATCH_RECORDS, BATCH_BYTES):
        with decoding():
            batch = history.convert(chunk)
        yield batch
        if held.size >= RUN_BYTES:
            held.note_as_stored()
            yield from held.release()
            yield []  # `get` may lag by one batch
    yield from held.release()
    yield from filter(None, leases_and_auth(items))
    if history.deleted_at:
        yield [(TOMBSTONE_REVISION, number(history.deleted_at))]
    if compacted is not None:
        yield [(COMPACT_REVISION, number(compacted))]


class _HeldRecords:
    """The records that are sorted by the users' keys. Each is held back or already stored."""

    def __init__(self, get: Get) -> None:
        self._get = get
        self.records: dict[bytes, bytes | None] = {}
        """None = the stored record is deleted."""
        self.size = 0
        """An upper bound of their memory."""
        self.stored_hashes = bytearray()
        """A slot is 1 if a stored record's key has its hash. So most new keys need no read."""

    def stored(self, key: bytes) -> bytes | None:
        """The record that an earlier run has stored."""
        return self._get(key) if self._may_be_stored(key) else None

    def delete(self, key: bytes) -> None:
        if self._may_be_stored(key):
            self.records[key] = None
        else:
            self.records.pop(key, None)

    def note_as_stored(self) -> None:
        """Call it before a `release`, unless that is the last one."""
        hashes = self.stored_hashes = self.stored_hashes or bytearray(_HASH_SLOTS)
        for hashed in map(hash, self.records):
            hashes[hashed % _HASH_SLOTS] = 1

    def release(self) -> Iterator[list[Operation]]:
        """Yield the held records as a new run, in key order."""
        yield []
        keys = sorted(self.records)
        count, self.size = 1 + len(keys) * BATCH_BYTES // (self.size + 1), 0
        for start in range(0, len(keys), count):
            some = keys[start : start + count]
            yield list(zip(some, map(self.records.pop, some), strict=True))

    def _may_be_stored(self, key: bytes) -> bool:
        return bool(self.stored_hashes and self.stored_hashes[hash(key) % _HASH_SLOTS])


class _History:
    """Converts the versions in the order of their revisions."""

    def __init__(self, held: _HeldRecords, compacted: int) -> None:
        self._held = held
        self._compacted = compacted
        self.deleted_at = 0
        """The revision of the last deletion."""

    def convert(self, chunk: Chunk) -> list[Operation]:
        """Return the records of the table of revisions, and hold back the others."""
        held, newest, size = self._held, self._held.records, 0
        decode, main_at = kv.KeyValue.FromString, _MAIN.unpack_from
        batch: list[Operation] = []
        for (place, stored), dead in zip(chunk, deletions(list(map(key_of, chunk))), strict=True):
            version = decode(stored)
            if not (key := version.key):
                continue  # see `versions.ending_at`; the compact revision keeps the revision
            position, (main,), name = place[:8] + place[13:17], main_at(place), CURRENT + key
            parent = newest.get(name) or (newest.get(DEAD + key) if self.deleted_at else None)
            if held.stored_hashes and not parent:
                parent = held.stored(name) or held.stored(DEAD + key)
            if parent:
                parent = self._supersede(key, parent, dead=dead)
            if dead:
                name, self.deleted_at = DEAD + key, main
                body = tombstone_field(key, varint(main))
                record = second = build(TOMBSTONE, position, parent, 0, 0, 0, body)
            elif version.mod_revision == main:
                create, count, lease = version.create_revision, version.version, version.lease
                record = second = build(0, position, parent, create, count, lease, field(2, stored))
                if len(stored) > INLINE_BYTES_MAX:
                    second = for_key(record, len(version.value))
                if lease:
                    newest[LEASE_KEY + number(lease) + key] = b""
                    size += len(key) + _OVERHEAD_BYTES
            else:
                raise misplaced(version, place)
            batch.append((REVISION + position, record))
            newest[name] = second
            size += len(key) + len(second)
        held.size += size + _OVERHEAD_BYTES * len(batch)
        return batch

    def _supersede(self, key: bytes, former: bytes, *, dead: int) -> bytes | None:
        """Delete the other records of a key's former version. Returns it, unless the chain of
        versions begins anew."""
        if is_tombstone(former):
            self._held.delete(DEAD + key)
            return None if dead or main_of(former) < self._compacted else former
        if dead:
            self._held.delete(CURRENT + key)
        if lease := lease_of(former):
            self._held.delete(LEASE_KEY + number(lease) + key)
        return former


def leases_and_auth(items: Items) -> Iterator[list[Operation]]:
    """The records besides the keys. Raises like `records`."""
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
