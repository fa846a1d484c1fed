"""Divides the time of a survey among the faults and the properties.

The share that has used the least time for its weight has the next turn. So each share gets a first
run early, and a share without runs leaves its time to the others. Confirmations count for no share.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from math import inf
from typing import Final

from conclave.tools.explore.properties.table import BY_NAME
from conclave.tools.explore.verdict.queue.source import Order, Room
from conclave.tools.explore.verdict.task import OF_FAULTS, Task

WEIGHTS: Final[Mapping[str, int]] = {
    **{name: 1 for name, each in BY_NAME.items() if not each.shares_runs},  # they have few cases
    OF_FAULTS: 5,
    "updates": 25,  # it has the most cases, and finds the most bugs of real operators
    "repair": 1,
}
"""In the order of their first runs."""
PRESSING_WEIGHT: Final = 50
"""Replaces the weight for a run that `ranks` calls pressing. Its share repays that time later."""


class Shares:
    """The time that each share has used."""

    def __init__(self) -> None:
        self._used_s = dict.fromkeys(WEIGHTS, 0.0)

    def charge(self, order: Order, took_s: float) -> None:
        """Count a run that has ended."""
        if not order.confirms:
            self._used_s[order.task.share] += took_s

    def turn_of(
        self, share: str, room: Room, active: int, *, is_pressing: bool
    ) -> tuple[float, ...]:
        """Return a key that sorts the shares. Without a time limit, the faults are last.

        Args:
            active: the number of its runs that have not ended.
        """
        if room.left_s == inf:
            return (share == OF_FAULTS,)
        weight = PRESSING_WEIGHT if is_pressing else WEIGHTS[share]
        return (self._used_s[share] + active * room.run_s) / weight, [*WEIGHTS].index(share)


def fraction_of_faults(tasks: Iterable[Task]) -> float:
    """Estimate the fraction of a time limit that the faults among some tasks get."""
    shares = {OF_FAULTS, *(each.share for each in tasks)}
    return WEIGHTS[OF_FAULTS] / sum(WEIGHTS[each] for each in shares)
