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
from conclave.tools.explore.verdict.task import OF_FAULTS

WEIGHTS: Final[Mapping[str, int]] = {
    **{name: 1 for name, each in BY_NAME.items() if not each.shares_runs},  # they have few cases
    OF_FAULTS: 10,
    "updates": 10,
    "repair": 1,
}
"""In the order of their first runs."""


class Shares:
    """The time that each share has used."""

    def __init__(self) -> None:
        self._used_s = dict.fromkeys(WEIGHTS, 0.0)

    def charge(self, order: Order, took_s: float) -> None:
        """Count a run that has ended."""
        if not order.confirms:
            self._used_s[order.task.share] += took_s

    def turns(self, orders: Iterable[Order], room: Room) -> dict[str, int]:
        """Number the shares, the next one first. Without a time limit, the faults are last."""
        if room.left_s == inf:
            return {name: int(name == OF_FAULTS) for name in WEIGHTS}
        used_s = dict(self._used_s)
        for order in orders:
            if order.has_begun and not order.confirms:
                used_s[order.task.share] += room.run_s
        names = sorted(WEIGHTS, key=lambda name: used_s[name] / WEIGHTS[name])
        return {name: turn for turn, name in enumerate(names)}
