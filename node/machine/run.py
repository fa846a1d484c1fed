"""Fast path for simple writes (`node.machine.simple_write`), which are most of a cluster's writes.

A *run* of such entries is applied in one pass, without a `Change` for each. The result is identical
to `Machine.apply` byte by byte, including the order of the effects: members split the log into
different runs, but compare checksums of their effects and responses.

Each write of a run creates one revision. The run ends at any other entry, such as a txn whose guard
fails, and `Machine.apply` continues there. `node.machine.record` describes the records.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Protocol

from google.protobuf.message import DecodeError

from conclave.node.machine.answer import Answer, Event, Operation
from conclave.node.machine.envelope import BY_NOBODY, HEADER, OVERHEAD_BYTES, RequestKind
from conclave.node.machine.keyspace import Keyspace
from conclave.node.machine.record import (
    CURRENT,
    DEAD,
    LEASE,
    REVISION,
    TOMBSTONE,
    TOMBSTONE_REVISION,
    build,
    create_of,
    for_key,
    lease_moved,
    lease_of,
    main_of,
    number,
    position,
    version_of,
)
from conclave.node.machine.simple_write import BYTES_MAX, SimpleWrite, of_put, of_txn
from conclave.node.machine.wire import key_value_field, tombstone_field, varint
from conclave.node.metrics.counters import OperationCounters
from conclave.node.proto import rpc

_PUT, _TXN = int(RequestKind.PUT), int(RequestKind.TXN)
KINDS = frozenset({_PUT, _TXN})
"""The kinds of requests that may be simple writes."""
_decode_put, _decode_txn = rpc.PutRequest.FromString, rpc.TxnRequest.FromString

# TxnResponse: 0x10 succeeded, 0x1a responses. ResponseOp: 0x12 put, 0x1a delete. Inside of these:
# 0x0a header with 0x18 revision, 0x10 deleted. Each %c is a length.
_PUT_RESPONSE = b"\x10\x01\x1a%c\x12%c\x0a%c\x18%b"
_DELETE_RESPONSE = b"\x10\x01\x1a%c\x1a%c\x0a%c\x18%b\x10\x01"


class Logged(Protocol):
    """The fields of a log entry that are used here."""

    @property
    def term(self) -> int: ...
    @property
    def index(self) -> int: ...
    @property
    def kind(self) -> int: ...
    @property
    def data(self) -> bytes: ...


class Run:
    """Consecutive simple writes, and their results."""

    __slots__ = ("_keyspace", "_latest", "_tally", "effects", "events", "results")

    def __init__(self, keyspace: Keyspace, tally: OperationCounters) -> None:
        """Start empty. Operations are counted in `tally`."""
        self._keyspace = keyspace
        self._tally = tally
        self.results: list[tuple[int, int, Answer, list[Operation]]] = []
        """For each write: the ID of the proposing member, that member's number for the request, the
        answer, and the effects."""
        self.effects: list[Operation] = []
        """The effects of all writes, in order."""
        self.events: list[Event] = []
        """One event for each write."""
        self._latest: dict[bytes, bytes | None] = {}
        """The current versions and tombstones of this run, which the view does not show yet."""

    def apply(self, entries: Iterable[Logged], term: int) -> None:
        """Apply entries of this term in order, up to the first that needs the general path.

        This updates the keyspace's numbers. The effects must be visible before anything else is
        applied.
        """
        for entry in entries:
            data = entry.data
            if entry.kind or entry.term != term or not OVERHEAD_BYTES < len(data) < BYTES_MAX:
                break
            kind, form, origin, sequence = HEADER.unpack_from(data)
            if kind not in KINDS or form != BY_NOBODY:  # BY_NOBODY: the entry has no credential
                break
            try:
                if kind == _PUT:
                    write = of_put(_decode_put(data[OVERHEAD_BYTES:]))
                else:
                    write = of_txn(_decode_txn(data[OVERHEAD_BYTES:]))
            except DecodeError:
                break
            if write is None or not self._write(write, kind, origin, sequence):
                break
        self._keyspace.key_counts.update(self.events)

    def _write(self, write: SimpleWrite, kind: int, origin: int, sequence: int) -> bool:
        """Add a write. Returns False if it would not create a revision."""
        key, value, lease, guard = write
        keyspace, name = self._keyspace, CURRENT + key
        # `add` returns True if the key is certainly new, which saves the lookup.
        old = None if value is not None and keyspace.key_filter.add(name) else self._get(name)
        if guard is not None and guard != (0 if old is None else main_of(old)):
            return False
        revision = keyspace.revision + 1
        mod = varint(revision)
        size = len(mod)
        if value is None:
            if old is None:
                return False
            effects = self._delete(key, old, revision, mod)
            body = _DELETE_RESPONSE % (size + 7, size + 5, size + 1, mod)
        elif lease and keyspace.view.get(LEASE + number(lease)) is None:
            return False
        else:
            effects = self._put(key, name, value, lease, old, revision, mod)
            body = b"" if kind == _PUT else _PUT_RESPONSE % (size + 5, size + 3, size + 1, mod)
        keyspace.revision = revision
        if guard is not None:
            self._tally.ranges += 1
        self.effects += effects
        self.results.append((origin, sequence, Answer(revision, body), effects))
        return True

    def _get(self, name: bytes) -> bytes | None:
        return self._latest[name] if name in self._latest else self._keyspace.view.get(name)

    def _put(
        self,
        key: bytes,
        name: bytes,
        value: bytes,
        lease: int,
        old: bytes | None,
        revision: int,
        mod: bytes,
    ) -> list[Operation]:
        """Like `Change.put`."""
        if old is None:
            parent = self._tombstone_before(key)
            create, version, old_lease = revision, 1, 0
        else:
            parent = old
            create, version, old_lease = create_of(old), version_of(old) + 1, lease_of(old)
        place = position(revision, 0)
        key_value = key_value_field(key, create, mod, version, value, lease)
        record = build(0, place, parent, create, version, lease, key_value)
        current = for_key(record, len(value))
        self._latest[name] = current
        effects: list[Operation] = [(REVISION + place, record), (name, current)]
        if parent is not old:
            effects.insert(0, (DEAD + key, None))
        if lease != old_lease:
            effects += lease_moved(key, old_lease, lease)
        self.events.append(Event(revision, 0, key, False, key_value, record, parent or b""))
        self._tally.puts += 1
        self._tally.put_bytes += len(key) + len(value)
        return effects

    def _tombstone_before(self, key: bytes) -> bytes | None:
        """As in `Change`, tombstones below the compact revision are ignored."""
        oldest = max(1, self._keyspace.compact_revision)
        if self._keyspace.tombstone_revision < oldest:
            return None
        tombstone = self._get(DEAD + key)
        return None if tombstone is None or main_of(tombstone) < oldest else tombstone

    def _delete(self, key: bytes, old: bytes, revision: int, mod: bytes) -> list[Operation]:
        """Like `Change.delete`."""
        place, key_value = position(revision, 0), tombstone_field(key, mod)
        record = build(TOMBSTONE, place, old, 0, 0, 0, key_value)
        moved = (CURRENT + key, None), (DEAD + key, record)
        self._latest.update(moved)
        self._keyspace.tombstone_revision = revision
        self.events.append(Event(revision, 0, key, True, key_value, record, old))
        self._tally.deletes += 1
        return [
            (REVISION + place, record),
            *moved,
            *lease_moved(key, lease_of(old), 0),
            (TOMBSTONE_REVISION, number(revision)),
        ]
