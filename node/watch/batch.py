"""Finds the events of some revisions for all audiences of an index, and encodes each event once.

A batch ends between two revisions, because the events of a revision belong into one response. So a
single revision, such as the deletion of all keys, can exceed the limits of a batch. Only its memory
is limited then: audiences that do not fit are *postponed*, and get a later batch.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Callable, Iterable, Sequence

from conclave.node.machine.answer import Event
from conclave.node.watch.cost import BYTES_PER_COST, EVENT_COST, SEARCH_COST, WATCHER_COST, Job
from conclave.node.watch.response import event_field
from conclave.node.watch.watcher import Audience, WatcherIndex

BATCH_BYTES = 1 << 20
"""Bytes of events after which a batch ends, so that a response stays below gRPC's usual limits."""
HELD_BYTES_MAX = 32 << 20
"""Memory of a batch with several audiences. At an eighth of it, the batch ends if it can."""
REFERENCE_BYTES = 32
"""Memory for an event that an audience shares with others."""
SHARED_EVENTS_MAX = 1_500
"""Later events of a batch are joined to pieces. Copying or freeing a million separate ones would be
one long step."""
JOINED_BYTES_MAX = 16 << 10
"""Size of such a piece."""


class Found:
    """The encoded events of one audience, in pieces. A piece has events of one revision."""

    __slots__ = ("_before", "_count", "_pieces", "_revisions", "held_bytes")

    def __init__(self) -> None:
        self._pieces: list[bytes] = []
        self._revisions: list[int] = []
        """The revision of each piece."""
        self._before: list[int] = []
        """The number of events before each piece."""
        self._count = 0
        self.held_bytes = 0

    def add(self, revision: int, encoded: bytes, *, join: bool) -> int:
        """Add an event, with `join` to the last piece if it fits. Returns the memory it takes."""
        pieces = self._pieces
        if (
            join
            and pieces
            and self._revisions[-1] == revision
            and len(pieces[-1]) + len(encoded) <= JOINED_BYTES_MAX
        ):
            pieces[-1] += encoded
            held = len(encoded)
        else:
            pieces.append(encoded)
            self._revisions.append(revision)
            self._before.append(self._count)
            held = REFERENCE_BYTES
        self._count += 1
        self.held_bytes += held
        return held

    def first_revision(self, revision: int) -> int | None:
        """The first revision with an event, from `revision` on; None = there is none."""
        if revision > self._revisions[-1]:
            return None
        return self._revisions[bisect_left(self._revisions, revision)]

    def since(self, revision: int) -> tuple[int, Sequence[bytes]]:
        """The number and the pieces of the events from `revision` on. There must be one."""
        if revision <= self._revisions[0]:
            return self._count, self._pieces
        place = bisect_left(self._revisions, revision)
        return self._count - self._before[place], self._pieces[place:]


class Batch:
    """The events of consecutive revisions, by audience."""

    __slots__ = ("_held_bytes", "_index", "_previous_kv", "_size", "end", "found")

    def __init__(
        self, index: WatcherIndex, previous_kv: Callable[[Event], bytes | None], end: int
    ) -> None:
        """`previous_kv` is called only for events whose watchers want the previous value."""
        self.found: dict[Audience, Found] = {}
        self.end = end
        """The first revision that is not in the batch. `collect` may lower it."""
        self._index = index
        self._previous_kv = previous_kv
        self._size = 0
        """Bytes of the events and previous values that were read."""
        self._held_bytes = 0

    def collect(
        self,
        events: Iterable[Event],
        revisions_max: int,
        postpone: Callable[[Audience], Job],
        kept: Audience | None = None,
    ) -> Job:
        """Read events until the batch is full, or `revisions_max` revisions have changed watched
        keys. As in etcd, such a revision counts even if a filter removes its events.

        `postpone` has to remove the watchers of an audience from the index. `kept` is never
        postponed.
        """
        revision = watched_revision = revisions = 0
        for count, event in enumerate(events):
            if count and event.revision != revision and (revisions >= revisions_max or self._full):
                self.end = event.revision
                return
            revision = event.revision
            self._size += len(event.kv)
            encoded: dict[bool, bytes] = {}
            for audiences in self._index.at(event.key):
                if audiences and watched_revision != revision:
                    watched_revision = revision
                    revisions += 1
                yield self._add(event, audiences, encoded, join=count >= SHARED_EVENTS_MAX)
            while self._held_bytes > HELD_BYTES_MAX and len(self.found) > 1:
                audience = next(each for each in reversed(self.found) if each is not kept)
                found = self.found.pop(audience)
                self._held_bytes -= found.held_bytes
                yield from postpone(audience)
                yield found.held_bytes // BYTES_PER_COST
            yield EVENT_COST + len(event.kv) // BYTES_PER_COST

    @property
    def _full(self) -> bool:
        return self._size >= BATCH_BYTES or self._held_bytes >= HELD_BYTES_MAX // 8

    def _add(
        self, event: Event, audiences: Sequence[Audience], encoded: dict[bool, bytes], *, join: bool
    ) -> int:
        """Add an event to the audiences that want it. Returns the cost.

        `encoded` keeps the event's two encodings: with its previous value, and without.
        """
        cost = SEARCH_COST + WATCHER_COST * len(audiences)
        for audience in audiences:
            _, puts, deletes, prev_kv = audience.selection
            if not (deletes if event.deleted else puts):
                continue
            if prev_kv not in encoded:
                previous = self._previous_kv(event) if prev_kv else None
                encoded[prev_kv] = event_field(event, previous)
                if previous is not None:
                    self._size += len(previous)
                    cost += EVENT_COST + len(previous) // BYTES_PER_COST
            found = self.found.get(audience)
            if found is None:
                found = self.found[audience] = Found()
            self._held_bytes += found.add(event.revision, encoded[prev_kv], join=join)
        return cost
