"""A map from intervals to values that finds all intervals containing a key.

Most intervals are in a static tree, stored in arrays sorted by lower bound. Each node has the
highest upper bound of its subtree, so a lookup visits O(log n + hits) nodes. New intervals are kept
in a short list that each lookup scans. The tree is rebuilt when that list exceeds about the
square root of all intervals, or when an eighth of them have been removed.

Each interval has a group, an ordered set of values. Empty groups count as removed.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Iterator
from math import isqrt
from typing import Generic, TypeVar

from conclave.node.machine.interval import Interval, contains

T = TypeVar("T")
Group = dict[T, None]

_SLACK = 16


class IntervalMap(Generic[T]):
    """Groups of values by interval."""

    __slots__ = (
        "_bounded",
        "_emptied",
        "_groups",
        "_highest",
        "_starts",
        "_unbounded",
        "_unindexed",
    )

    def __init__(self) -> None:
        """Start empty."""
        self._groups: dict[Interval, Group[T]] = {}
        self._unindexed: dict[Interval, Group[T]] = {}
        self._emptied = 0
        self._bounded: list[tuple[bytes, bytes, Group[T]]] = []
        """The tree in order. The root of [a, b) is its middle element."""
        self._highest: list[bytes] = []
        """The highest upper bound in the subtree of the node with the same index."""
        self._starts: list[bytes] = []
        self._unbounded: list[Group[T]] = []
        """Groups of the intervals without an upper bound, sorted by lower bound (`_starts`)."""

    def __len__(self) -> int:
        return len(self._groups) - self._emptied

    def add(self, interval: Interval, thing: T) -> None:
        """Add a value to the interval's group."""
        group = self._groups.get(interval)
        if group is None:
            group = self._groups[interval] = self._unindexed[interval] = {}
        elif not group:
            self._emptied -= 1
        group[thing] = None
        if len(self._unindexed) > self._rebuild_threshold():
            self._build()

    def discard(self, interval: Interval, thing: T) -> None:
        """Remove a value, which must be present."""
        group = self._groups[interval]
        del group[thing]
        if not group:
            self._emptied += 1
            if self._emptied > _SLACK + len(self._groups) // 8:
                self._build()

    def at(self, key: bytes) -> Iterator[T]:
        """All values whose interval contains `key`."""
        for (lo, hi), group in self._unindexed.items():
            if contains(lo, hi, key):
                yield from group
        for group in self._unbounded[: bisect_right(self._starts, key)]:
            yield from group
        yield from self._search_tree(key)

    def _search_tree(self, key: bytes) -> Iterator[T]:
        spans = [(0, len(self._bounded))]
        while spans:
            lo, hi = spans.pop()
            middle = (lo + hi) // 2
            if lo == hi or self._highest[middle] <= key:
                continue
            spans.append((lo, middle))
            first, end, group = self._bounded[middle]
            if first <= key:
                spans.append((middle + 1, hi))
                if key < end:
                    yield from group

    def _rebuild_threshold(self) -> int:
        return _SLACK + isqrt(len(self._groups))

    def _build(self) -> None:
        self._groups = {interval: group for interval, group in self._groups.items() if group}
        self._unindexed = {}
        self._emptied = 0
        bounded, unbounded = [], []
        for (lo, hi), group in self._groups.items():
            if hi is None:
                unbounded.append((lo, group))
            else:
                bounded.append((lo, hi, group))
        unbounded.sort(key=lambda entry: entry[0])
        self._starts = [lo for lo, _ in unbounded]
        self._unbounded = [group for _, group in unbounded]
        bounded.sort(key=lambda entry: entry[:2])
        self._bounded = bounded
        self._highest = [b""] * len(bounded)
        self._compute_upper_bounds(0, len(bounded))

    def _compute_upper_bounds(self, lo: int, hi: int) -> bytes:
        """Set the highest upper bound of every subtree in [lo, hi). The recursion depth is
        logarithmic."""
        if lo == hi:
            return b""
        middle = (lo + hi) // 2
        end = self._bounded[middle][1]
        highest = max(
            self._compute_upper_bounds(lo, middle), end, self._compute_upper_bounds(middle + 1, hi)
        )
        self._highest[middle] = highest
        return highest
