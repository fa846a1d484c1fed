"""Splits a history at its rollbacks, and checks each part like a run of its own. Pure.

A *rollback* is a step `restore` or `recover`. An *epoch* is the time between two of them:

    epoch 0    2 ─────── 700 ─────── 1500             701 to 1500 are given up
                          └─► 1000001500 ───────►     epoch 1

Each rollback bumps the revision, so the revision of a response tells its epoch.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Iterator, Sequence
from functools import cached_property
from itertools import pairwise
from typing import Final

from msgspec.structs import replace

from conclave.tools.check import Bounds, History, Operation, Result, Verdict, check_history
from conclave.tools.check.history import (
    Baseline,
    DeleteRange,
    KeyValue,
    Put,
    Range,
    RangeResponse,
    Txn,
    WatchCreated,
)
from conclave.tools.check.sighting import Sightings
from conclave.tools.check.verdict import judge
from conclave.tools.drill.judge.final_state import FinalState, acknowledged_writes, puts_in
from conclave.tools.drill.judge.resolve_unknown import with_known_outcomes
from conclave.tools.scenario.measure.rollback import READER, Rollback

JUMP_MIN: Final = 100_000_000
"""So many revisions between two responses are a bump, and not the writes of other programs."""
UNREAD: Final = "no member returned its data after a restore or a recovery"
UNPLANNED: Final = "the revision was bumped, but not by a completed step 'restore' or 'recover'"


class Epoch:
    """A part of a history.

    Args:
        states: the keys with which it began, as each member returned them.
        is_closed: a rollback ended it, so it has no final read.
    """

    def __init__(
        self, history: History, states: Sequence[tuple[KeyValue, ...]], *, is_closed: bool
    ) -> None:
        self.history = history
        self.states = states
        self._is_closed = is_closed

    @cached_property
    def watched(self) -> FinalState:
        """The changes that watchers received."""
        return FinalState(self.history)

    @cached_property
    def writes(self) -> dict[int, Operation]:
        """The acknowledged writes by revision."""
        return {revision: each for each, revision in acknowledged_writes(self.history.operations)}

    def last_unseen(self, until: int) -> int:
        """Return the last revision up to `until` whose changes no client saw; 0 = none."""
        watched = range(self.watched.since, self.watched.until + 1)
        revisions = range(until, self.history.baseline.revision, -1)
        return next((r for r in revisions if r not in watched and r not in self.writes), 0)

    def verdicts(self, bounds: Bounds) -> list[Verdict]:
        """Run all checks."""
        shown = {each.response.revision for each in self.history.operations if each.response}
        first = self.history.baseline.revision
        revisions = sorted(each for each in {first, *shown} if each >= first)
        jumps = any(later - earlier >= JUMP_MIN for earlier, later in pairwise(revisions))
        if jumps or not self.states:
            why = UNPLANNED if jumps else UNREAD
            return [judge(each.check, (), why) for each in check_history(History())]
        history = with_known_outcomes(self.history)
        return check_history(self._pruned(history) if self._is_closed else history, bounds)

    def _pruned(self, history: History) -> History:
        """Leave out the writes without a response for which no revision that clients saw is left.
        An outage has thousands of them, and the checks would try each."""
        sightings = Sightings(history)
        unseen = self.last_unseen(sightings.highest())
        last = sightings.earliest_of(unseen) if unseen else None

        def matters(each: Operation) -> bool:
            is_write = isinstance(each.request, Put | Txn | DeleteRange)
            is_open = is_write and each.outcome == "unknown" and each.taken_ns is None
            return not is_open or (last is not None and each.start_ns <= last.at_ns)

        return replace(history, operations=tuple(filter(matters, history.operations)))


def epoch_of(revision: int, rollbacks: Sequence[Rollback]) -> int:
    """Return the number of the epoch that has a revision."""
    return bisect_right(rollbacks, revision, key=lambda each: each.bumped_to)


def split(history: History, rollbacks: Sequence[Rollback]) -> list[Epoch]:
    """Return the epochs of a history, one more than it has rollbacks."""
    if not rollbacks:
        return [Epoch(history, [history.baseline.kvs], is_closed=False)]
    operations: list[list[Operation]] = [[] for _ in range(len(rollbacks) + 1)]
    for operation in history.operations:
        for number in _epochs_of(operation, rollbacks) if operation.client != READER else ():
            operations[number].append(operation)
    streams = {
        each.stream: epoch_of(each.revision, rollbacks)
        for each in history.watches
        if isinstance(each, WatchCreated)
    }
    epochs = []
    for number, own in enumerate(operations):
        baseline, states = history.baseline, [history.baseline.kvs]
        if number:
            revision = rollbacks[number - 1].bumped_to
            states = list(_states_at(revision, history))
            baseline = Baseline(revision, states[0] if states else (), shared=True)
        part = replace(
            history,
            operations=tuple(own),
            watches=tuple(w for w in history.watches if streams.get(w.stream, 0) == number),
            hashes=tuple(h for h in history.hashes if epoch_of(h.revision, rollbacks) == number),
            baseline=baseline,
        )
        epochs.append(Epoch(part, states, is_closed=number < len(rollbacks)))
    return epochs


def _epochs_of(operation: Operation, rollbacks: Sequence[Rollback]) -> Sequence[int]:
    """Return the epochs in which an operation may have taken effect. One that was sent after a
    rollback belongs to the new epoch, so an old revision in its response is a violation."""
    first = sum(each.ended_ns < operation.start_ns for each in rollbacks)
    if operation.response is not None:
        return [max(first, epoch_of(operation.response.revision, rollbacks))]
    last = sum(each.began_ns < (operation.end_ns or operation.start_ns) for each in rollbacks)
    return [last] if operation.outcome == "failed" else range(first, last + 1)


def _states_at(revision: int, history: History) -> Iterator[tuple[KeyValue, ...]]:
    """Yield the first state of an epoch on each member, without the keys of other runs."""
    keys = {put.key for each in history.operations for put in puts_in(each)}
    for each in history.operations:
        match each.request, each.response:
            case Range(revision=asked), RangeResponse(kvs=kvs) if each.client == READER:
                if asked == revision:
                    yield tuple(kv for kv in kvs if kv.key in keys)


def check_epochs(epochs: Sequence[Epoch], bounds: Bounds) -> Iterator[Verdict]:
    """Yield one verdict for each check: its worst in any epoch."""
    order = [Result.OK, Result.UNKNOWN, Result.VIOLATED]
    for verdicts in zip(*(each.verdicts(bounds) for each in epochs), strict=True):
        yield max(verdicts, key=lambda each: order.index(each.result))
