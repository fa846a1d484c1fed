"""The history of the keyspace: versions of a key, ranges at an old revision, events.

`node.machine.record` defines the terms: version record, position, table. The first byte of a
version record is the length of its header, so `record[record[0] :]` is the encoded KeyValue.

The caller checks that the revision is neither compacted nor in the future. Below the compact
revision, records may be missing.
"""

from __future__ import annotations

from collections.abc import Iterator

from conclave.chunks import chunks
from conclave.node.errors import InvariantViolated
from conclave.node.machine.answer import Event
from conclave.node.machine.interval import contains
from conclave.node.machine.record import (
    CURRENT,
    DEAD,
    NEAR_STEP,
    NOWHERE,
    REFERENCE,
    REVISION,
    bounds,
    create_of,
    depth_of,
    is_tombstone,
    last_position,
    lease_of,
    main_of,
    position,
    position_of,
    previous_of,
    step_down,
    table_end,
    unpack_position,
    version_of,
)
from conclave.node.machine.steps import Steps
from conclave.node.machine.view import View
from conclave.node.machine.wire import key_value_field, varint
from conclave.node.proto import kv

UNCHANGED = 1
"""The revision of a keyspace that was never written."""
LOOKED_RECORDS = 512
"""Records that `visible` looks at between two pauses."""

Version = tuple[bytes, bytes]
"""The record key and the version record of a user's key.

The record key starts with the byte of its table. Most readers ignore the key, so scans are returned
unchanged.
"""


def key_value(view: View, record: bytes) -> bytes:
    """Return the version's KeyValue as an encoded field 2. Large values are read from the
    revision's record."""
    if record[1] & REFERENCE:
        whole = view.get(REVISION + position_of(record))
        if whole is None:
            raise InvariantViolated("a current record refers to a missing revision")
        record = whole
    return record[record[0] :]


def without_value(key: bytes, record: bytes, *, leased: bool = False) -> bytes:
    """Return the version's KeyValue without its value, as an encoded field 2.

    `leased`: with its lease. Since 3.7, etcd reads keys from its index, which has no leases, unless
    it needs the values to sort them.
    """
    mod, lease = varint(main_of(record)), lease_of(record) if leased else 0
    return key_value_field(key, create_of(record), mod, version_of(record), b"", lease)


def value(view: View, record: bytes) -> bytes:
    """Return the version's value."""
    # KeyValue has no nested field, so the decoder of Event, where it is field 2, is used.
    return bytes(kv.Event.FromString(key_value(view, record)).kv.value)


def state_at(view: View, record: bytes, revision: int) -> bytes | None:
    """Return the key's version that was live at `revision`, or None.

    `record` is any version that is not older, usually the newest.
    """
    limit = last_position(revision)
    while position_of(record) > limit:
        below = step_down(record, limit)
        older = None if below == NOWHERE else view.get(REVISION + below)
        if older is None:
            # The key was created after this point, or compaction has removed its tombstone.
            return None
        record = older
    return None if is_tombstone(record) else record


def current(view: View, lo: bytes, hi: bytes | None, *, reverse: bool = False) -> Iterator[Version]:
    """The live keys of an interval, in key order."""
    return of_table(view, CURRENT, lo, hi, reverse=reverse)


def of_table(
    view: View, table: bytes, lo: bytes, hi: bytes | None, *, reverse: bool = False
) -> Iterator[Version]:
    """The records of a table for an interval of keys.

    A single key is looked up: behind it, a scan would pass over all records that were deleted
    recently, which can be a hundred thousand.
    """
    if hi is not None and hi <= lo:
        return iter(())
    if hi == lo + b"\0":
        record = view.get(table + lo)
        return iter(() if record is None else ((table + lo, record),))
    return view.scan(*bounds(table, lo, hi), reverse=reverse)


def visible(view: View, lo: bytes, hi: bytes | None, revision: int) -> Iterator[Version]:
    """The keys of an interval that were live at an old revision, in key order.

    Any number of keys that were not live may lie between two results. To bound the time of a step,
    it also yields *pauses*: the next key to look at, with an empty record. A reader ends its step
    there.
    """
    return visible_of(view, current(view, lo, hi), of_table(view, DEAD, lo, hi), revision)


def visible_of(
    view: View, live: Iterator[Version], dead: Iterator[Version], revision: int
) -> Iterator[Version]:
    """Like `visible`, for the interval's records in the tables of current and of dead keys."""
    looked, last = 0, b""
    for key, record in _newest(live, dead):
        if looked >= LOOKED_RECORDS and key[1:] != last[1:]:
            looked = 0
            yield key, b""
        then = state_at(view, record, revision)
        looked += 1 if then is record else min(depth_of(record), NEAR_STEP)
        last = key
        if then is not None:
            yield key, then


def _newest(live: Iterator[Version], dead: Iterator[Version]) -> Iterator[Version]:
    """The newest version of each key, including recently deleted ones, in key order.

    If a key was deleted below the compact revision and created again, its tombstone may appear too.
    That is harmless, because no reader asks for a revision before the tombstone.
    """
    tombstone = next(dead, None)
    for key, record in live:
        while tombstone is not None and tombstone[0][1:] < key[1:]:
            yield tombstone
            tombstone = next(dead, None)
        yield key, record
    while tombstone is not None:
        yield tombstone
        tombstone = next(dead, None)


def revisions(view: View, lo: bytes, hi: bytes) -> Iterator[tuple[bytes, bytes]]:
    """(position, version record) of all changes with `lo <= position < hi`, in order.

    Shows the records of the moment of the call.
    """
    return ((key[1:], record) for key, record in view.scan(REVISION + lo, REVISION + hi))


def events(view: View, lo: int, hi: int) -> Iterator[Event]:
    """The events of the revisions `[lo, hi)`."""
    for place, record in revisions(view, position(lo, 0), position(hi, 0)):
        main, sub = unpack_position(place)
        key_value_field = record[record[0] :]
        key = kv.Event.FromString(key_value_field).kv.key
        yield Event(main, sub, key, is_tombstone(record), key_value_field, record, b"")


def growth_since(
    view: View, lo: bytes, hi: bytes | None, revision: int, records_max: int
) -> Steps[int | None]:
    """The keys of an interval that were created after a revision, minus those that were deleted.
    None = the history since then has more than `records_max` records."""
    growth = 0
    for chunk in chunks(view.scan(REVISION + position(revision + 1, 0), table_end(REVISION))):
        records_max -= len(chunk)
        if records_max < 0:
            return None
        for _, record in chunk:
            change = -1 if is_tombstone(record) else int(version_of(record) == 1)
            if change and contains(lo, hi, kv.Event.FromString(record[record[0] :]).kv.key):
                growth += change
        yield
    return growth


def previous_kv(view: View, event: Event) -> bytes | None:
    """Return the KeyValue (field 2) before the event's revision, or None if the key did not exist.

    A put that creates its key has none, even if the same revision deleted the key before. Source:
    etcd server/etcdserver/api/v3rpc/watch.go, IsCreateEvent.
    """
    below = previous_of(event.record)
    if below == NOWHERE or create_of(event.record) == event.revision:
        return None
    parent = event.replaced or view.get(REVISION + below)
    before = None if parent is None else state_at(view, parent, event.revision - 1)
    return None if before is None else key_value(view, before)


def newest_revision(view: View) -> int:
    """The last revision that changed anything, or UNCHANGED."""
    first, last = REVISION, table_end(REVISION)
    for _, record in view.scan(first, last, reverse=True):
        return main_of(record)
    return UNCHANGED
