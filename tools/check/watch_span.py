"""Assembles the watches of a history from the records of their streams.

A span is one watch from its created response to its end. Its events are complete from `start` to
`horizon`: the last event, the last progress notification, or the revision that the recorder waited
for.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Sequence
from functools import cached_property
from typing import TypeAlias

from conclave.tools.check.history import (
    Event,
    KeyValue,
    WatchCanceled,
    WatchCreated,
    WatchEnded,
    WatchRecord,
    WatchResponse,
)
from conclave.tools.check.keyspace import in_interval

Later: TypeAlias = WatchResponse | WatchCanceled | WatchEnded
EVERY_WATCH = -1


class WatchSpan:
    """One watch: its created response, and the following records in order."""

    def __init__(self, created: WatchCreated) -> None:
        self.created = created
        self.records: list[Later] = []

    @property
    def start(self) -> int:
        """The first revision that it shows."""
        return self.created.start_revision or self.created.revision + 1

    @cached_property
    def horizon(self) -> int:
        """The last revision up to which nothing may be missing; less than `start` if there is none.

        Read it only after all records were added.
        """
        return max([self.start - 1, *map(_last_revision_of, self.records)])

    @property
    def delivered(self) -> int:
        """The last revision that the client knows to be complete, from events and notifications."""
        responses = (each for each in self.records if isinstance(each, WatchResponse))
        return max([self.start - 1, *map(_last_revision_of, responses)])

    @property
    def compacted(self) -> int:
        """The revision whose compaction ended the watch; 0 = none."""
        ends = (each for each in self.records if isinstance(each, WatchCanceled))
        return max((each.compact_revision for each in ends), default=0)

    def events(self) -> list[Event]:
        """Return all events in order."""
        return [
            event
            for record in self.records
            if isinstance(record, WatchResponse)
            for event in record.events
        ]

    def covers(self, revision: int, key: bytes, state: KeyValue | None) -> bool:
        """Return whether a change must be among the events."""
        return self.start <= revision <= self.horizon and self.wants(key, state)

    def wants(self, key: bytes, state: KeyValue | None) -> bool:
        """Return whether a change passes the range and filters."""
        if self.created.no_delete if state is None else self.created.no_put:
            return False
        return in_interval(key, self.created.key, self.created.range_end)


def _last_revision_of(record: Later) -> int:
    match record:
        case WatchResponse():
            if record.events:
                return max(event.kv.mod_revision for event in record.events)
            return record.revision
        case WatchEnded():
            return record.due_revision
        case WatchCanceled():
            return 0


def watch_spans(records: Iterable[WatchRecord]) -> list[WatchSpan]:
    """Return the watches of all streams. Those of one stream are in the order of their creation."""
    streams: dict[str, list[WatchRecord]] = defaultdict(list)
    for record in records:
        streams[record.stream].append(record)
    return [span for stream in streams.values() for span in _spans_of(stream)]


def orphans(records: Iterable[WatchRecord]) -> list[Later]:
    """Return records of watches without a created response."""
    known: set[tuple[str, int]] = set()
    unannounced: list[Later] = []
    for record in sorted(records, key=lambda each: (each.stream, each.position)):
        if isinstance(record, WatchCreated):
            known.add((record.stream, record.watch))
        elif record.watch != EVERY_WATCH and (record.stream, record.watch) not in known:
            unannounced.append(record)
    return unannounced


def _spans_of(stream: Sequence[WatchRecord]) -> list[WatchSpan]:
    spans: list[WatchSpan] = []
    current: dict[int, WatchSpan] = {}
    for record in sorted(stream, key=lambda each: each.position):
        if isinstance(record, WatchCreated):
            current[record.watch] = WatchSpan(record)
            spans.append(current[record.watch])
        elif record.watch == EVERY_WATCH:
            for span in current.values():
                if not any(isinstance(each, WatchCanceled) for each in span.records):
                    span.records.append(record)
        elif record.watch in current:
            current[record.watch].records.append(record)
        if isinstance(record, WatchEnded):
            current.pop(record.watch, None)
    return spans
