"""Fast path for plain puts, which are most of a cluster's writes.

A plain put has a key and a value, and neither a user, a lease nor options. A run of such entries is
applied in one pass, without a `Change` for each. The result is identical to `Machine.apply` byte by
byte: members split the log into different runs, but compare checksums of their records.

Each put writes two records: one in the history, and one as the key's current version. The run ends
at the first entry that is not a plain put, and `Machine.apply` continues there.
`node.machine.record` describes the records.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Protocol

from google.protobuf.message import DecodeError
from msgspec import Struct

from conclave.node.machine.answer import Event, Operation
from conclave.node.machine.envelope import BY_NOBODY, HEADER, OVERHEAD_BYTES, RequestKind
from conclave.node.machine.keyspace import Keyspace
from conclave.node.machine.record import (
    CURRENT,
    DEAD,
    REVISION,
    build,
    create_of,
    for_key,
    lease_of,
    position,
    version_of,
)
from conclave.node.machine.wire import key_value_field, varint
from conclave.node.proto import rpc

ENTRY_BYTES_MAX = 2048
"""Maximum size of a plain put. Larger ones gain nothing from the fast path."""

_PUT = int(RequestKind.PUT)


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


class Puts(Struct, frozen=True, gc=False):
    """The results of a run of puts, which have consecutive revisions."""

    revision: int
    """The revision of the first put."""
    effects: list[Operation]
    """Two records per put: first the revision's, then the key's."""
    replaced: list[bytes]
    """The version record that each put replaced, or empty for a new key."""
    callers: list[tuple[int, int]]
    """For each put: the ID of the proposing member, and that member's number for the request."""
    bytes_total: int
    """The bytes of all keys and values."""

    def __len__(self) -> int:
        return len(self.callers)

    def events(self) -> Iterator[Event]:
        """The events for watchers, in order."""
        effects = iter(self.effects)
        for revision, replaced in enumerate(self.replaced, self.revision):
            (_, record), (name, _) = next(effects), next(effects)
            assert record is not None
            # The first byte of `name` is its table; the user's key follows. The first byte of
            # `record` is the length of its header; the encoded KeyValue follows.
            yield Event(revision, 0, name[1:], False, record[record[0] :], record, replaced)


def apply_puts(keyspace: Keyspace, entries: Iterable[Logged], term: int) -> Puts:
    """Apply entries of this term in order, up to the first that is not a plain put.

    This updates the keyspace's revision. The effects must be visible before anything else is
    applied.
    """
    add, find, decode = keyspace.key_filter.add, keyspace.view.get, rpc.PutRequest.FromString
    # As in `Change`, tombstones below the compact revision are ignored.
    may_have_tombstone = keyspace.tombstone_revision >= max(1, keyspace.compact_revision)
    revision = keyspace.revision
    latest: dict[bytes, bytes] = {}
    effects: list[Operation] = []
    replaced: list[bytes] = []
    callers: list[tuple[int, int]] = []
    new_keys: list[bytes] = []
    bytes_total = 0
    for entry in entries:
        data = entry.data
        if entry.kind or entry.term != term or not OVERHEAD_BYTES < len(data) < ENTRY_BYTES_MAX:
            break
        kind, form, origin, sequence = HEADER.unpack_from(data)
        if kind != _PUT or form != BY_NOBODY:  # BY_NOBODY: the entry has no credential
            break
        try:
            put = decode(data[OVERHEAD_BYTES:])
        except DecodeError:
            break
        if put.lease or put.prev_kv or put.ignore_value or put.ignore_lease:
            break
        key, value = put.key, put.value
        name = CURRENT + key
        # `add` returns True if the key is certainly new, which saves the lookup. `latest` has the
        # earlier puts of this run, which the view does not show yet.
        old = None if add(name) else latest.get(name) or find(name)
        create, version = revision + 1, 1
        if old is not None:
            if lease_of(old):
                break
            create, version = create_of(old), version_of(old) + 1
        elif may_have_tombstone and find(DEAD + key) is not None:
            break
        else:
            new_keys.append(name)
        revision += 1
        # Each 0 below is a constant of plain puts: sub-revision 0, no lease, and no flags.
        place = position(revision, 0)
        key_value = key_value_field(key, create, varint(revision), version, value, 0)
        record = build(0, place, old, create, version, 0, key_value)  # flags first, then lease
        latest[name] = record
        effects += (REVISION + place, record), (name, for_key(record, len(value)))
        replaced.append(old or b"")
        callers.append((origin, sequence))
        bytes_total += len(key) + len(value)
    first, keyspace.revision = keyspace.revision + 1, revision
    keyspace.key_counts.add_keys(new_keys)
    return Puts(first, effects, replaced, callers, bytes_total)
