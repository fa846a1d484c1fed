"""Decides what became of every write, from the changes that the store itself reports. Pure.

After the load, the probe (the drill's clients) watches all changes again from the beginning: the
*replay*. Each value is written at most once, so a look-up by value finds a write's revisions:

    acknowledged at 7   found at 7             kept
    acknowledged at 7   not found              lost, if the replay has reached the run's last write
    acknowledged at 7   found at 7 and 9       duplicated
    no answer           found at 7             unknown, applied
    no answer           not found              unknown, not applied

Other programs may write to the same store, and compact it. Therefore only changes up to the run's
last write count, and a compacted beginning is filled in from the watchers that ran during the load.
`resolve_unknown` passes the findings on to the checks.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Sequence
from enum import Enum, auto
from typing import NamedTuple

from conclave.tools.check import History, Operation
from conclave.tools.check.history import (
    Event,
    Put,
    Range,
    Txn,
    TxnOperationResponse,
    TxnResponse,
    WatchEnded,
)
from conclave.tools.check.model import changes_anything
from conclave.tools.check.sighting import Sightings
from conclave.tools.check.watch_span import WatchSpan, watch_spans
from conclave.tools.drill.probe.message import REPLAY
from conclave.tools.drill.report.document import Operations


class WriteOutcome(Enum):
    """What became of a write."""

    UNDECIDED = auto()
    """The write had no effect to look for, or its revision is not covered."""
    KEPT = auto()
    LOST = auto()
    DUPLICATED = auto()


class FinalState:
    """The changes of each revision from `since` to `until`, as the store reported them."""

    def __init__(self, history: History) -> None:
        self.since = history.baseline.revision + 1
        self.until = history.baseline.revision
        """Less than `since` if nothing was watched."""
        self.events: dict[int, list[Event]] = defaultdict(list)
        self._written: dict[bytes, list[int]] = defaultdict(list)
        """Value → the revisions in which it was written."""
        subscriptions: dict[str, list[WatchSpan]] = defaultdict(list)
        for span in watch_spans(history.watches):
            subscriptions[span.created.subscription].append(span)
        last = _last_revision(history)
        ranges = [
            _watched_range(name, spans, self.since, last) for name, spans in subscriptions.items()
        ]
        # Prefer the subscription that got furthest, and the replay among equals.
        for each in sorted(ranges, key=lambda one: (one.until, one.name == REPLAY), reverse=True):
            self._add(each)
        self.final = 0 < last == self.until
        """Whether the changes reach the last write of the run."""
        is_replayed = any(each.name == REPLAY and each.until == last for each in ranges)
        self._missing = WriteOutcome.LOST if self.final and is_replayed else WriteOutcome.UNDECIDED
        """The outcome of an acknowledged write that is not among the changes."""

    def revisions_of(self, operation: Operation) -> list[int]:
        """Return the revisions in which the values of an operation were written."""
        return [r for put in puts_in(operation) for r in self._written.get(put.value, ())]

    def outcome_of(self, operation: Operation) -> WriteOutcome:
        """Return what became of a write."""
        values = [put.value for put in puts_in(operation)]
        revisions = self.revisions_of(operation)
        response = operation.response
        if operation.outcome == "failed" or self.until < self.since:
            return WriteOutcome.UNDECIDED
        if not isinstance(response, TxnOperationResponse):
            if not revisions:
                return WriteOutcome.UNDECIDED
            return WriteOutcome.DUPLICATED if len(revisions) > len(values) else WriteOutcome.KEPT
        if response.revision < self.since or not changes_anything(response):
            return WriteOutcome.UNDECIDED
        if not values:
            return WriteOutcome.KEPT if response.revision in self.events else self._missing
        if not revisions:
            return self._missing
        return (
            WriteOutcome.KEPT
            if revisions == [response.revision] * len(values)
            else WriteOutcome.DUPLICATED
        )

    def _add(self, watched: WatchedRange) -> None:
        """Add the changes of a subscription that are older than the known ones."""
        since, until = watched.since, watched.until
        if self.until >= self.since:
            if not since < self.since <= until + 1:
                return
            until = self.since - 1
        elif until >= since:
            self.until = until
        else:
            return
        self.since = since
        for event in (event for span in watched.spans for event in span.events()):
            revision = event.kv.mod_revision
            if since <= revision <= until:
                self.events[revision].append(event)
                if event.kind == "put":
                    self._written[event.kv.value].append(revision)


class WatchedRange(NamedTuple):
    """The revisions from `since` to `until` that one subscription covers without a gap."""

    name: str
    spans: Sequence[WatchSpan]
    since: int
    until: int
    """0 = none."""


def _watched_range(name: str, spans: Sequence[WatchSpan], first: int, last: int) -> WatchedRange:
    """Return the last range without a gap between the run's first revision and `last` (0 = not
    known)."""
    since = reached = 0
    for span in spans:
        if span.start > reached + 1:
            since = span.start  # the revisions before it were compacted
        reached = max(reached, span.delivered)
    since = max(since, first)
    until = min(reached, last) if last else reached
    return WatchedRange(name, spans, since, until if until >= since else 0)


def _last_revision(history: History) -> int:
    """Return the revision of the write that the probe sent after the load; 0 = it is not known.

    That write is the latest one to be acknowledged, and the watchers have waited for it. Its
    revision need not be the highest, because a store that loses writes uses their revisions again.
    """
    writes = acknowledged_writes(history.operations)
    _, latest = max(writes, key=lambda write: write[0].start_ns, default=(None, 0))
    awaited = {each.due_revision for each in history.watches if isinstance(each, WatchEnded)}
    return latest if latest in awaited else 0


def puts_in(operation: Operation) -> Iterator[Put]:
    """Yield the puts that an operation made, or may have made if it has no answer."""
    match operation.request, operation.response:
        case Put() as put, _:
            yield put
        case Txn(success=success, failure=failure), response:
            if isinstance(response, TxnResponse):
                success, failure = (success, ()) if response.succeeded else ((), failure)
            yield from (step for step in (*success, *failure) if isinstance(step, Put))
        case _:
            return


def acknowledged_writes(operations: Iterable[Operation]) -> Iterator[tuple[Operation, int]]:
    """Yield acknowledged operations that changed something, with their revisions."""
    for operation in operations:
        response = operation.response
        if isinstance(response, TxnOperationResponse) and changes_anything(response):
            yield operation, response.revision


def count_operations(history: History) -> Operations:
    """Count the operations by what became of them."""
    final_state = FinalState(history)
    outcomes = Counter(operation.outcome for operation in history.operations)
    write_outcomes = Counter(
        (operation.outcome == "ok", final_state.outcome_of(operation))
        for operation in history.operations
    )
    return Operations(
        acked=outcomes["ok"],
        failed=outcomes["failed"],
        unknown=outcomes["unknown"],
        unknown_applied=write_outcomes[False, WriteOutcome.KEPT]
        + write_outcomes[False, WriteOutcome.DUPLICATED],
        lost=write_outcomes[True, WriteOutcome.LOST],
        duplicated=write_outcomes[True, WriteOutcome.DUPLICATED]
        + write_outcomes[False, WriteOutcome.DUPLICATED],
        stale=len(list(stale_reads(history))),
    )


def stale_reads(history: History) -> Iterator[Operation]:
    """Yield linearizable reads that are older than what a client was shown before they began."""
    sightings = Sightings(history)
    for read in history.operations:
        if isinstance(read.request, Range) and not read.request.serializable and read.response:
            before = sightings.highest_before(read.start_ns)
            if before is not None and read.response.revision < before.revision:
                yield read
