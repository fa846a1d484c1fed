"""Computes how much earlier a lease may end because a drill made clocks run fast.

For example, a clock that runs at rate 1.1 for 1 s counts 1.1 s. A lease that spans this second may
end 0.1 s early.

A lease ends by the clock of the leader. Any member may lead, so the fastest clock counts.
"""

from __future__ import annotations

from collections.abc import Sequence
from itertools import pairwise
from math import prod

from conclave.tools.check.history import ClockRate


class Clocks:
    """The clocks of all members during a run."""

    def __init__(self, rates: Sequence[ClockRate]) -> None:
        """`rates` are the injected ones. At all other times, clocks run at 1.0."""
        self._rates = rates
        self._edges = sorted({edge for each in rates for edge in (each.since_ns, each.until_ns)})

    def after(self, start_ns: int, duration_ns: int) -> int:
        """Return the earliest time at which a member may have counted `duration_ns`."""
        left_ns = float(duration_ns)
        edges = [start_ns, *(edge for edge in self._edges if edge > start_ns)]
        for began_ns, ended_ns in pairwise(edges):
            counted_ns = (ended_ns - began_ns) * self._fastest(began_ns)
            if counted_ns >= left_ns:
                return began_ns + int(left_ns / self._fastest(began_ns))
            left_ns -= counted_ns
        return edges[-1] + int(left_ns)

    def _fastest(self, at_ns: int) -> float:
        """Return the highest rate of any member. Several faults of one member multiply."""
        now = [each for each in self._rates if each.since_ns <= at_ns < each.until_ns]
        members = {each.member for each in now}
        return max([1.0, *(prod(e.rate for e in now if e.member == member) for member in members)])
