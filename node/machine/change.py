"""`Change` collects the puts and deletes of one request, which share one new revision. Reads within
the request see them.

A change only collects *effects* (records to write, see `node.machine.record`) and watch events, so
it can be dropped without a trace. `Machine` drops it, or *adopts* it: makes it the current state.
It uses up a revision only if it has events.

A change that puts or deletes thousands of keys is *long*. It moves its effects into segments
(`node.machine.long_effects`), and keeps no events: watchers read them from the history.
"""

from __future__ import annotations

from bisect import bisect_left, insort
from collections.abc import Iterable, Iterator
from heapq import merge
from itertools import islice
from operator import itemgetter

from conclave.node.machine import long_effects
from conclave.node.machine.answer import Event, Operation
from conclave.node.machine.errors import Refusal
from conclave.node.machine.interval import IntervalSet
from conclave.node.machine.key_count import KeyCountCache
from conclave.node.machine.keyspace import Keyspace, check_stored
from conclave.node.machine.long_effects import LongEffects
from conclave.node.machine.record import (
    CURRENT,
    DEAD,
    REVISION,
    TOMBSTONE,
    TOMBSTONE_REVISION,
    bounds,
    build,
    create_of,
    first_header_framing,
    for_key,
    lease_moved,
    lease_of,
    main_of,
    number,
    position,
    position_of,
    positions,
    version_of,
)
from conclave.node.machine.steps import STEP_KEYS
from conclave.node.machine.view import View
from conclave.node.machine.wire import key_value_field, new_key_framing, tombstone_field, varint

STEP_GAPS = 16
"""Scans between cleared intervals that begin in one step."""


class Change:
    """A `View` of the keyspace with the changes applied, and the list of these changes."""

    __slots__ = (
        "_cleared",
        "_compact_revision",
        "_deleted_names",
        "_key_filter",
        "_keyspace",
        "_mod",
        "_named",
        "_order",
        "_ordered",
        "_runs",
        "_tombstone_revision",
        "_view",
        "base",
        "effects",
        "event_count",
        "events",
        "long",
        "put_bytes",
        "revision",
    )

    def __init__(self, keyspace: Keyspace, view: View | None = None) -> None:
        """Start without changes. `view` replaces the live records of `keyspace` for reads."""
        self._view: View = keyspace.view if view is None else view
        self._keyspace = keyspace
        self._key_filter = keyspace.key_filter
        self._compact_revision = keyspace.compact_revision
        self._tombstone_revision = keyspace.tombstone_revision
        self.base = keyspace.revision
        """The revision before the change."""
        self.revision = self.base + 1
        """The revision of the change, if it has any event."""
        self._mod = varint(self.revision)
        self.effects: dict[bytes, bytes | None] = {}
        """Records to write after those of `long`, by key. None deletes the record."""
        self.long: LongEffects | None = None
        self._order: list[bytes] = []
        """Sorted record keys for `scan`: the first `_ordered` keys of `effects`."""
        self._ordered = 0
        self._runs: list[list[bytes]] = []
        """For each segment of `long`, the sorted names of the current keys that it puts, or
        deletes one by one."""
        self._named: set[bytes] | None = None
        """All of these names; None = the change is short. The request's size limits them."""
        self._deleted_names: list[bytes] = []
        """The names in `effects` that were deleted one by one."""
        self._cleared: IntervalSet | None = None
        """Intervals of records that were deleted as a whole; None = there are none."""
        self.events: list[Event] = []
        self.event_count = 0
        self.put_bytes = 0
        """Bytes of all keys and values that were put."""

    @property
    def now(self) -> int:
        """The revision that a read at this point of the change reports."""
        return self.revision if self.event_count else self.base

    def get(self, key: bytes) -> bytes | None:
        """See `View.get`."""
        effects = self.effects
        if effects and key in effects:
            return effects[key]
        if self.long is not None and (segment := self.long.segment_with(key)):
            return segment[key]
        return self._view.get(key)

    def current(self, key: bytes) -> bytes | None:
        """The version record of a live key, or None."""
        name = CURRENT + key
        return None if self._key_filter.definitely_absent(name) else self._of_key(name, name)

    def _of_key(self, name: bytes, record_key: bytes) -> bytes | None:
        """Like `get`, for a record of the key whose current version is `name`. The segments are
        searched only if this change has touched the key."""
        if self._named is None or name in self._named or name in (self._cleared or ()):
            return self.get(record_key)
        effects = self.effects
        return effects[record_key] if record_key in effects else self._view.get(record_key)

    def scan(self, lo: bytes, hi: bytes, *, reverse: bool = False) -> Iterator[tuple[bytes, bytes]]:
        """See `View.scan`. A long change shows its effects only in the table of current keys.

        Any number of keys that it has deleted may lie between two results. So it also yields
        pauses, as `history.visible` does.
        """
        if self.long is None or self._cleared is None:
            below = self._view.scan(lo, hi, reverse=reverse)
        else:  # skip cleared intervals: passing their records one by one could take too long
            gaps = self._cleared.gaps(lo, hi)[:: -1 if reverse else 1]
            below = self._scan_gaps(gaps, reverse=reverse)
        effects, order = self.effects, self._order
        # A txn may have thousands of deletions and ranges, so a scan does not go through all
        # effects.
        for name in islice(reversed(effects), len(effects) - self._ordered):
            insort(order, name)
        self._ordered = len(effects)
        runs = [
            names[::-1] if reverse else names
            for run in (order, *self._runs)
            if (names := run[bisect_left(run, lo) : bisect_left(run, hi)])
        ]
        if not runs:
            return below
        changed = ((name, self.get(name)) for name in merge(*runs, reverse=reverse))
        return _merged(below, changed, reverse=reverse, pauses=self.long is not None)

    def _scan_gaps(
        self, gaps: list[tuple[bytes, bytes]], *, reverse: bool
    ) -> Iterator[tuple[bytes, bytes]]:
        for count, (lo, hi) in enumerate(gaps, 1):
            if count % STEP_GAPS == 0:
                yield hi if reverse else lo, b""
            yield from self._view.scan(lo, hi, reverse=reverse)

    def before(self) -> Change:
        """Return a view of the keyspace without this change."""
        return Change(self._keyspace, self._view)

    def get_all(self, keys: list[bytes]) -> Iterator[bytes | None]:
        """See `LiveView.get_all`."""
        return map(self.get, keys)

    def kept(self) -> View:
        """See `LiveView.kept`. Nothing else changes the records while a change is made."""
        return self

    def check_revision(self, revision: int) -> Refusal | None:
        """Check a revision inside a txn against the state before the change."""
        return check_stored(revision, self.base, self._compact_revision)

    def put(self, key: bytes, value: bytes, lease: int, old: bytes | None) -> None:
        """Put a key. `old` is its current version record, or None."""
        effects, revision, name = self.effects, self.revision, CURRENT + key
        self.put_bytes += len(key) + len(value)
        if old is None:
            parent = self._tombstone_before(key)
            create, version, old_lease = revision, 1, 0
            self._key_filter.add(name)
        else:
            parent = old
            create, version, old_lease = create_of(old), version_of(old) + 1, lease_of(old)
        key_value = key_value_field(key, create, self._mod, version, value, lease)
        place = position(revision, self.event_count)
        record = build(0, place, parent, create, version, lease, key_value)
        effects[REVISION + place] = record
        effects[name] = for_key(record, len(value))
        if lease != old_lease:
            effects.update(lease_moved(key, old_lease, lease))
        self.events.append(
            Event(revision, self.event_count, key, False, key_value, record, parent or b"")
        )
        self.event_count += 1

    def put_all(self, puts: dict[bytes, bytes]) -> None:
        """Put keys and values without a lease, in order. The change must have no effects yet."""
        names = [CURRENT + key for key in puts]
        known = self._key_filter.add_all(names)
        found = dict(zip(known, self._keyspace.view.get_all(known), strict=True))
        if any(found.values()) or self._has_tombstones():
            for name, (key, value) in zip(names, puts.items(), strict=True):
                self.put(key, value, 0, found.get(name))
        else:
            self._put_first_versions(names, puts)
        self.end_full_segment()

    def _put_first_versions(self, names: list[bytes], puts: dict[bytes, bytes]) -> None:
        """Like `put` for keys without a history, but several times faster."""
        effects, events, revision, mod = self.effects, self.events, self.revision, self._mod
        before_place, after_place = first_header_framing(revision)
        subs = range(self.event_count, self.event_count + len(puts))
        places = positions(revision, subs)
        for sub, place, name, (key, value) in zip(subs, places, names, puts.items(), strict=True):
            before_key, before_value = new_key_framing(len(key), len(value), mod)
            key_value = b"".join((before_key, key, before_value, value))
            record = b"".join((before_place, place, after_place, key_value))
            effects[REVISION + place] = record
            effects[name] = for_key(record, len(value))
            events.append(Event(revision, sub, key, False, key_value, record, b""))
        self.event_count += len(puts)
        self.put_bytes += sum(map(len, puts)) + sum(map(len, puts.values()))

    def tombstones_of(self, keys: Iterable[bytes]) -> list[bytes] | None:
        """Return the tombstone that precedes each key; None = some key has none.

        A put removes such a tombstone, so it also proves that its key does not exist.
        """
        if self.event_count or not self._has_tombstones():
            return None
        names, view = [DEAD + key for key in keys], self._keyspace.view
        if view.get(names[0]) is None:
            return None
        oldest, tombstones = position(max(0, self._compact_revision), 0), []
        for tombstone in view.get_all(names):
            if tombstone is None or position_of(tombstone) < oldest:
                return None
            tombstones.append(tombstone)
        return tombstones

    def put_over(self, puts: dict[bytes, bytes], tombstones: list[bytes]) -> None:
        """Like `put_all`, but faster. `tombstones` is the result of `tombstones_of`."""
        effects, events, revision, mod = self.effects, self.events, self.revision, self._mod
        names = [CURRENT + key for key in puts]
        self._key_filter.add_all(names)
        subs = range(len(puts))
        for sub, place, name, (key, value), tombstone in zip(
            subs, positions(revision, subs), names, puts.items(), tombstones, strict=True
        ):
            before_key, before_value = new_key_framing(len(key), len(value), mod)
            key_value = b"".join((before_key, key, before_value, value))
            record = build(0, place, tombstone, revision, 1, 0, key_value)
            effects[DEAD + key] = None
            effects[REVISION + place] = record
            effects[name] = for_key(record, len(value))
            events.append(Event(revision, sub, key, False, key_value, record, tombstone))
        self.event_count = len(puts)
        self.put_bytes += sum(map(len, puts)) + sum(map(len, puts.values()))
        self.end_full_segment()

    def delete(self, key: bytes, old: bytes) -> None:
        """Delete a key. `old` is its current version record."""
        effects, revision = self.effects, self.revision
        key_value = tombstone_field(key, self._mod)
        place = position(revision, self.event_count)
        record = build(TOMBSTONE, place, old, 0, 0, 0, key_value)
        effects[REVISION + place] = record
        effects[CURRENT + key] = None
        effects[DEAD + key] = record
        lease = lease_of(old)
        if lease:
            effects.update(lease_moved(key, lease, 0))
        if self._tombstone_revision != revision:
            self._tombstone_revision = revision
            effects[TOMBSTONE_REVISION] = number(revision)
        self.events.append(Event(revision, self.event_count, key, True, key_value, record, old))
        self.event_count += 1
        self.end_full_segment()

    def end_full_segment(self) -> None:
        """Move the effects into a segment if there are enough. A txn calls this after each put."""
        if len(self.effects) >= long_effects.SEGMENT_RECORDS:
            self.end_segment()

    def note_deleted(self, key: bytes) -> None:
        """This key is about to be deleted, and not as a part of an interval."""
        self._deleted_names.append(CURRENT + key)

    def note_cleared(self, lo: bytes, hi: bytes | None) -> None:
        """All keys of this interval were deleted."""
        start, end = bounds(CURRENT, lo, hi)
        self._cleared = self._cleared or IntervalSet()
        self._cleared.add(start, end)
        for run in self._runs:
            del run[bisect_left(run, start) : bisect_left(run, end)]

    def finish_long(self) -> LongEffects | None:
        """Return all effects of a long change; None if it is short. Nothing may change
        afterwards."""
        if self.long is not None and self.effects:
            self.end_segment()
        return self.long

    def adopt_into(self, keyspace: Keyspace) -> list[Operation] | LongEffects:
        """Update the keyspace's numbers after the change. Returns the records to write."""
        keyspace.revision = self.now
        keyspace.tombstone_revision = self._tombstone_revision
        if (long := self.finish_long()) is not None:
            keyspace.key_counts = KeyCountCache()
            return long
        keyspace.key_counts.update(self.events)
        return list(self.effects.items())

    def end_segment(self) -> None:
        """Move the effects into a segment, which makes the change long."""
        segment = self.effects
        names = [CURRENT + event.key for event in self.events if not event.deleted]
        names += self._deleted_names
        if names:
            self._runs.append(sorted(names))
        self._named = self._named or set()
        self._named.update(names)
        self._order, self._ordered, self._deleted_names = [], 0, []
        if self.long is None:
            self.long = LongEffects()
        self.long.add(segment)
        self.effects, self.events = {}, []

    def _has_tombstones(self) -> bool:
        """Whether a key was deleted at or after the compact revision."""
        return self._tombstone_revision > 0 and self._tombstone_revision >= self._compact_revision

    def _tombstone_before(self, key: bytes) -> bytes | None:
        """Return the tombstone that precedes a new `key`, if a reader can still ask for it.

        Tombstones below the compact revision are ignored, whether they are removed already or not:
        members remove them at different times, but must write the same records. Most stores have no
        newer tombstone, and then no search is needed.
        """
        if not self._has_tombstones():
            return None
        tombstone = self._of_key(CURRENT + key, DEAD + key)
        if tombstone is None or main_of(tombstone) < self._compact_revision:
            return None
        self.effects[DEAD + key] = None
        return tombstone


def _merged(
    below: Iterator[tuple[bytes, bytes]],
    changed: Iterator[Operation],
    *,
    reverse: bool,
    pauses: bool,
) -> Iterator[tuple[bytes, bytes]]:
    """Merge sorted records with the changed ones, which take precedence."""
    last, deleted = None, 0
    for key, value in merge(changed, below, key=itemgetter(0), reverse=reverse):
        if pauses and value == b"":
            yield key, value
            continue
        if value is None:
            deleted += 1
            if pauses and deleted % STEP_KEYS == 0:
                yield key, b""
        elif key != last:
            yield key, value
        last = key
