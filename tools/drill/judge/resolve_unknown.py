"""Adds to the history what the store itself reports about writes without an answer.

    the store's changes show                so the history says
    an unanswered write at revision 7       the write took effect at revision 7
    no trace of an unanswered write         the write failed, if all changes of the run are known
    all keys of the run deleted at once     another program deleted them
    changes after the run's last write      nothing: they are left out
    a watch that ended before that write    nothing about the changes that it has not received

This spares the checks of `tools.check` a long search after an outage. It hides no violation: an
answer that contradicts the store's own changes is still found.
"""

from __future__ import annotations

from collections import defaultdict, deque
from collections.abc import Iterable, Iterator, Mapping
from typing import Final

from msgspec.structs import replace

from conclave.tools.check import History, Operation
from conclave.tools.check.history import (
    Compact,
    DeleteRange,
    Event,
    Put,
    Range,
    RangeResponse,
    Txn,
    WatchCanceled,
    WatchCreated,
    WatchEnded,
    WatchRecord,
    WatchResponse,
)
from conclave.tools.check.lease_life import lease_lives
from conclave.tools.check.sighting import Sightings
from conclave.tools.drill.judge.final_state import FinalState, acknowledged_writes

OTHERS: Final = "others"


def with_known_outcomes(history: History) -> History:
    """Resolve unknown outcomes. If the store's changes are not known, only mark the store as
    shared."""
    final_state = FinalState(history)
    history = replace(
        history,
        baseline=replace(history.baseline, shared=True),
        # A watch then answers only for the revisions that it has received.
        watches=tuple(each for each in history.watches if not isinstance(each, WatchEnded)),
    )
    if final_state.until < final_state.since:
        return history
    resolver = OutcomeResolver(history, final_state)
    operations = map(resolver.resolve, history.operations)
    return replace(
        history,
        operations=(*operations, *resolver.foreign_deletions()),
        watches=tuple(_watched_until(history, final_state)),
    )


def compaction_gap(history: History) -> str:
    """Name the revisions that another client compacted before the clients saw them; "" = none.

    A compaction is harmless while a client watches. If it comes while all watches are broken or
    behind, the changes that they had not yet received are lost.
    """
    first, final_state = history.baseline.revision + 1, FinalState(history)
    own = {
        each.request.revision for each in history.operations if isinstance(each.request, Compact)
    }
    limits = {each.compact_revision for each in history.watches if isinstance(each, WatchCanceled)}
    if max(limits - own, default=0) < first or (final_state.final and final_state.since == first):
        return ""
    last = max(limits) if final_state.since == first else final_state.since
    return f"another client compacted revisions {first} to {last - 1} before they were observed"


def _watched_until(history: History, final_state: FinalState) -> Iterator[WatchRecord]:
    """Yield the watch records up to the last write of the run.

    Watches continue during the final read. By then, other programs may have written, leases may
    have expired, and abandoned writes may have taken effect.
    """
    until = final_state.until
    lasts = [
        each.start_ns
        for each, revision in acknowledged_writes(history.operations)
        if revision == until
    ]
    if not final_state.final or not lasts:
        yield from history.watches
        return
    for record in history.watches:
        yield _cut_off(record, until) if record.at_ns > max(lasts) else record


def _cut_off(record: WatchRecord, until: int) -> WatchRecord:
    match record:
        case WatchCreated(revision=revision, start_revision=start):
            return replace(
                record, revision=min(revision, until), start_revision=min(start, until + 1)
            )
        case WatchResponse(revision=revision, events=events):
            known = tuple(event for event in events if event.kv.mod_revision <= until)
            return replace(record, revision=min(revision, until), events=known)
        case _:
            return record


class OutcomeResolver:
    """Looks up the operations of one history in the changes that the store reported."""

    def __init__(self, history: History, final_state: FinalState) -> None:
        self._final_state = final_state
        self._sightings = Sightings(history)
        self._acknowledged = {revision for _, revision in acknowledged_writes(history.operations)}
        self._baseline = history.baseline
        self._first = history.baseline.revision + 1
        self._complete = final_state.final and final_state.since == self._first
        self._lives = lease_lives(history)
        self._next_id = max((each.id for each in history.operations), default=0) + 1
        self._deletions = self._match_deletions(history.operations)

    def resolve(self, operation: Operation) -> Operation:
        """Return the operation with its outcome, if that is known."""
        request, response = operation.request, operation.response
        if isinstance(request, Range) and request.revision and isinstance(response, RangeResponse):
            if not self._final_state.final:
                return operation
            # A read of the final state. Its header also counts changes after the last write.
            shown = min(response.revision, max(request.revision, self._final_state.until))
            return replace(operation, response=replace(response, revision=shown))
        if operation.outcome != "unknown" or not isinstance(request, Put | Txn | DeleteRange):
            return operation
        revisions = self._final_state.revisions_of(operation)
        if operation.id in self._deletions:
            revisions = [self._deletions[operation.id]]
        if revisions:
            branch = True if isinstance(request, Txn) else None
            return self._resolved(operation, revisions[0], branch)
        return replace(operation, outcome="failed") if self._complete else operation

    def foreign_deletions(self) -> Iterator[Operation]:
        """Yield deletions by other programs: all keys of the run disappear in one revision.

        Only a deletion of the whole keyspace, such as `etcdctl del "" --prefix`, affects keys that
        no other program knows. If only some keys disappear, the cluster is at fault.
        """
        alive = {kv.key: kv.lease for kv in self._baseline.kvs}
        for revision, events in sorted(self._final_state.events.items()):
            for event in events:
                if event.kind == "put":
                    alive[event.kv.key] = event.kv.lease
            gone = {event.kv.key: alive.pop(event.kv.key, 0) for event in events if _deletes(event)}
            known = revision in self._acknowledged or revision in self._deletions.values()
            if alive or len(gone) < len(events) or known or self._lease_ended(gone, revision):
                continue
            write = Operation(
                self._next_id, OTHERS, "", 0, 0, None, "unknown", DeleteRange(b"\0", b"\0")
            )
            self._next_id += 1
            yield self._resolved(write, revision, None)

    def _lease_ended(self, gone: Mapping[bytes, int], revision: int) -> bool:
        """Return whether the end of one lease explains the deletion of these keys."""
        leases, first = set(gone.values()), self._sightings.earliest_of(revision)
        life = self._lives.get(min(leases)) if len(leases) == 1 else None
        if life is None or first is None:
            return False
        return first.at_ns >= life.promised_ns or life.revoked_by(first.at_ns)

    def _resolved(self, operation: Operation, revision: int, branch: bool | None) -> Operation:
        first = self._sightings.earliest_of(revision)
        at_ns = first.at_ns if first else operation.start_ns
        start_ns = operation.start_ns or at_ns  # the start of another program's write is not known
        return replace(
            operation,
            start_ns=start_ns,
            taken_ns=at_ns,
            taken_revision=revision,
            taken_branch=branch,
        )

    def _match_deletions(self, operations: Iterable[Operation]) -> dict[int, int]:
        """Match deletions that no client was told of with delete requests that have no answer.

        Requests to delete the same key are interchangeable, so the earliest one is taken.
        """
        asked: dict[bytes, deque[Operation]] = defaultdict(deque)
        for operation in sorted(operations, key=lambda each: each.start_ns):
            if operation.outcome == "unknown" and isinstance(operation.request, DeleteRange):
                asked[operation.request.key].append(operation)
        revisions: dict[int, int] = {}
        for revision, events in sorted(self._final_state.events.items()):
            if revision in self._acknowledged or len(events) > 1 or events[0].kind == "put":
                continue
            waiting, first = asked[events[0].kv.key], self._sightings.earliest_of(revision)
            if waiting and first is not None and waiting[0].start_ns <= first.at_ns:
                revisions[waiting.popleft().id] = revision
        return revisions


def _deletes(event: Event) -> bool:
    return event.kind == "delete"
