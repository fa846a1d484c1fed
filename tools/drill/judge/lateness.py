"""Finds the times in which the probe, the process of a drill's clients, did not run. Pure.

    requests and responses   ✓ ✓ ✗ ✗             ✗ ✓ ✓
    no leader                    ├──────┤
    the probe's lateness                ├────────┤

The cluster may have served in that time, so the time does not count for a budget. Time without a
leader always counts. All times are milliseconds since the load began.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections.abc import Iterable, Iterator, Sequence
from itertools import pairwise
from math import inf
from typing import Final, NamedTuple, TypeAlias

from conclave.tools.check import Operation
from conclave.tools.drill.probe.message import LATE_MAX_NS

PAUSE_MIN_NS: Final = 10_000_000
"""A shorter delay is within the resolution of an outage."""
CONFIRMED_MS: Final = 1_000.0
"""A wait that lasts this long after the probe's pause was the cluster's during the pause too."""
Span: TypeAlias = tuple[float, float]


class Lateness(NamedTuple):
    """The probe's pauses, in order and without overlap."""

    pauses: Sequence[Span] = ()
    excused: Sequence[Span] = ()
    """Their parts in which a member led."""

    def within(self, began_ms: float, ended_ms: float) -> float:
        """Return how much of a wait was the probe's own time."""
        since_ms = max(began_ms, ended_ms - CONFIRMED_MS)
        first = bisect_right(self.excused, since_ms, key=lambda pause: pause[1])
        last = bisect_left(self.excused, ended_ms, key=lambda pause: pause[0])
        return sum(
            (min(hi, ended_ms) - max(lo, began_ms) for lo, hi in self.excused[first:last]), 0.0
        )

    def waited_ms(self, began_ms: float, ended_ms: float) -> float:
        """Return the length of a wait without the probe's own time."""
        return ended_ms - began_ms - self.within(began_ms, ended_ms)

    def hides(self, began_ms: float, ended_ms: float, limit_ms: float) -> bool:
        """Return whether one long pause covers most of a fault, or more of it than a limit."""
        most_ms = max(CONFIRMED_MS, min(limit_ms, (ended_ms - began_ms) / 2))
        return any(min(hi, ended_ms) - max(lo, began_ms) > most_ms for lo, hi in self.pauses)


PUNCTUAL: Final = Lateness()


def lateness_of(
    operations: Iterable[Operation], began_ns: int, leaderless: Sequence[Span] = ()
) -> Lateness:
    """Find the pauses in a history. This sorts all of its operations."""
    pauses = sorted(
        ((lo - began_ns) / 1e6, (hi - began_ns) / 1e6) for lo, hi in _pauses(operations)
    )
    return Lateness(pauses, [part for pause in pauses for part in _without(pause, leaderless)])


def _pauses(operations: Iterable[Operation]) -> Iterator[Span]:
    """Yield the nanoseconds in which a request was due, and nothing was sent or received."""
    own = [each for each in operations if each.endpoint]
    moments: list[tuple[int, float]] = [(each.start_ns, each.intended_ns) for each in own]
    moments += [(each.end_ns, inf) for each in own if each.end_ns is not None]
    due_ns = inf
    for (at_ns, intended_ns), (before_ns, _) in pairwise(sorted(moments, reverse=True)):
        due_ns = min(due_ns, intended_ns)
        # The history lacks the requests that the probe has skipped. They were due even earlier.
        has_skipped = at_ns - due_ns > LATE_MAX_NS / 2
        since_ns = before_ns if has_skipped else max(before_ns, due_ns)
        if at_ns - since_ns > PAUSE_MIN_NS:
            yield since_ns, at_ns


def _without(span: Span, holes: Iterable[Span]) -> Iterator[Span]:
    lo, hi = span
    for began, ended in sorted(holes):
        if lo < began < hi:
            yield lo, began
        if began < hi:
            lo = max(lo, ended)
    if lo < hi:
        yield lo, hi
