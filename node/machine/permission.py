"""The keys that a user may read and write, as unions of intervals.

A permission is an interval with the rules of a Range request. Permissions add up: [a, m) and [m, z)
together allow a request for [a, z). They are merged into intervals without overlap, so that a check
is one binary search.

Source: etcd server/auth/range_perm_cache.go.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Iterable
from typing import NamedTuple

from conclave.node.machine.interval import Interval, interval
from conclave.node.proto import auth


class Intervals:
    """An immutable union of intervals."""

    __slots__ = ("_his", "_los")

    def __init__(self, intervals: Iterable[Interval]) -> None:
        """Merge intervals that overlap or touch. Empty intervals are ignored."""
        self._los: list[bytes] = []
        self._his: list[bytes | None] = []
        for lo, hi in sorted(intervals, key=lambda each: each[0]):
            if hi is not None and hi <= lo:
                continue
            if self._los and _reaches(self._his[-1], lo):
                self._his[-1] = _later_end(self._his[-1], hi)
            else:
                self._los.append(lo)
                self._his.append(hi)

    def covers(self, lo: bytes, hi: bytes | None) -> bool:
        """Whether the union contains every key of `[lo, hi)`.

        An empty interval counts as covered if one interval of the union contains both of its
        bounds.
        """
        place = bisect_right(self._los, lo) - 1
        if place < 0:
            return False
        end = self._his[place]
        begins_before = hi is None or self._los[place] < hi
        return begins_before and (end is None or (hi is not None and lo < end and hi <= end))

    def end_behind(self, key: bytes) -> bytes | None:
        """Return the end of the interval that contains `key`; None = it has no end."""
        return self._his[bisect_right(self._los, key) - 1]


class Rights(NamedTuple):
    """The permissions of a user from all of its roles."""

    read: Intervals
    write: Intervals


def rights(permissions: Iterable[auth.Permission]) -> Rights:
    """Combine permissions. Unknown types are ignored."""
    read, write = [], []
    for permission in permissions:
        keys = interval(permission.key, permission.range_end)
        if permission.permType in (auth.Permission.READ, auth.Permission.READWRITE):
            read.append(keys)
        if permission.permType in (auth.Permission.WRITE, auth.Permission.READWRITE):
            write.append(keys)
    return Rights(Intervals(read), Intervals(write))


def is_grantable(key: bytes, range_end: bytes) -> bool:
    """Whether a permission contains any key. The empty key contains none."""
    lo, hi = interval(key, range_end)
    return bool(lo) and (hi is None or lo < hi)


def _reaches(end: bytes | None, lo: bytes) -> bool:
    return end is None or lo <= end


def _later_end(one: bytes | None, other: bytes | None) -> bytes | None:
    return None if one is None or other is None else max(one, other)
