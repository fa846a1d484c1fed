"""A sample of limited size of a member's work for its clients.

A piece of work gets the priority `work / u`, with a random `u` in (0, 1]. The pieces with the
highest priorities are kept. Each stands for at least the highest priority that was dropped, which
makes the sum over any group of pieces an unbiased estimate.
Source: Duffield, Lund and Thorup, "Priority sampling for estimation of arbitrary subset sums".
"""

from __future__ import annotations

from collections import defaultdict
from heapq import heappush, heappushpop
from typing import Final

from msgspec import Struct

PIECES_MAX: Final = 512


class Origin(Struct, frozen=True, order=True):
    """The cause of a piece of work."""

    client: tuple[str, int]
    """Host and port; ("", 0) = a unix socket, or the client has left."""
    server: tuple[str, int]
    """The other end of its connection."""
    user: str
    method: str
    """Such as `/etcdserverpb.KV/Range`."""
    key: bytes
    """The beginning of the first key; empty = there is none, or it is not known."""


class Work(Struct, frozen=True):
    origin: Origin
    seconds: float
    """The estimated CPU time."""


class WorkSample:
    """Keeps at most `PIECES_MAX` pieces of work."""

    def __init__(self) -> None:
        self.threshold = 0.0
        """The highest priority that was dropped. Only a higher one needs `add`."""
        self._heap: list[tuple[float, float, Origin]] = []

    def add(self, priority: float, seconds: float, origin: Origin) -> None:
        if len(self._heap) < PIECES_MAX:
            heappush(self._heap, (priority, seconds, origin))
        else:
            dropped, _, _ = heappushpop(self._heap, (priority, seconds, origin))
            self.threshold = max(self.threshold, dropped)

    def estimate(self) -> list[Work]:
        """All work by origin, the largest first."""
        sums: defaultdict[Origin, float] = defaultdict(float)
        for _, seconds, origin in self._heap:
            sums[origin] += max(seconds, self.threshold)
        return sorted((Work(*each) for each in sums.items()), key=lambda work: -work.seconds)
