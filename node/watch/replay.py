"""Reads a part of the history for a group of watchers that are behind the current revision.

A replay ends between two revisions, because the events of a revision belong into one response. That
is mostly after one step. A revision with more events than a step may handle, such as the deletion
of all keys, takes several. Its events are encoded at the end of each step.
"""

from __future__ import annotations

from msgspec import Struct, field

from conclave.node.machine.answer import Event
from conclave.node.machine.machine import Machine
from conclave.node.watch.response import Encoder
from conclave.node.watch.watcher import Watcher, WatcherIndex

REVISION_EVENTS_MAX = 1_500
"""A step with this number of events ends even inside a revision."""
STEP_BYTES_MAX = 1 << 20
"""Event bytes per step, so that a response stays below gRPC's usual limits."""
OUTPUT_BYTES_MAX = 4 << 20
"""Output per step, over all watchers. A larger step could take longer than an election timeout."""
EVENT_BYTES = 64
"""Assumed cost of sending an event, in bytes, in addition to its size."""
JOINED_BYTES_MAX = 128 << 10
"""Events of one step are joined up to this size even if the response may be sent in fragments."""


class Found(Struct):
    """The events for one watcher."""

    events: list[Event]
    """The events of the last step."""
    earlier: list[bytes] = field(default_factory=list)
    """The events of earlier steps, encoded. A piece has one or more events."""
    earlier_events: int = 0
    earlier_bytes: int = 0


class Replay:
    """The events from the first watcher's next revision on. No other watcher needs older ones."""

    def __init__(self, history: Machine, group: list[Watcher], newest: int) -> None:
        """Read up to the revision `newest` at most."""
        self.found = {watcher: Found([]) for watcher in group}
        self.end = newest + 1
        """The first revision that was not read, once `step` has returned True."""
        self._previous_kv = history.previous_kv
        self._index = WatcherIndex()
        for watcher in group:
            self._index.add(watcher)
        self._revision = group[0].next_revision
        self._events = history.events(self._revision, self.end)
        self._next = next(self._events, None)
        self._long = False
        """A step has ended inside a revision. The replay then ends with that revision."""

    def step(self, events_max: int) -> bool:
        """Read about `events_max` events, or more to complete a revision. Returns True if
        `found` can be sent."""
        count = size = output_bytes = 0
        while (event := self._next) is not None:
            load = max(size / STEP_BYTES_MAX, output_bytes / OUTPUT_BYTES_MAX)
            if event.revision != self._revision:
                if count >= events_max or load >= 1 or self._long:
                    self.end = event.revision
                    break
                self._revision = event.revision
            elif count >= REVISION_EVENTS_MAX or load >= 2:
                self._encode_step()
                return False
            count += 1
            size += len(event.kv)
            for watcher in self._index.at(event.key):
                if watcher.wants(event):
                    self.found[watcher].events.append(event)
                    output_bytes += len(event.kv) + EVENT_BYTES
            self._next = next(self._events, None)
        return True

    def _encode_step(self) -> None:
        """Encode the events of this step. Above the memory limit, the remaining watchers leave the
        group, and get a later replay."""
        self._long = True
        encoder, held_bytes = Encoder(self._previous_kv, b""), 0
        for watcher, found in list(self.found.items()):
            if found.events and held_bytes > 2 * OUTPUT_BYTES_MAX:
                del self.found[watcher]
                self._index.discard(watcher)
            elif found.events:
                encoded = [encoder.encode(event, watcher.prev_kv) for event in found.events]
                joined = b"".join(encoded)
                whole = not watcher.fragment or len(joined) <= JOINED_BYTES_MAX
                found.earlier += [joined] if whole else encoded
                found.earlier_events += len(encoded)
                found.earlier_bytes += len(joined)
                found.events = []
            held_bytes += found.earlier_bytes
