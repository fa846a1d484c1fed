"""The keys that a user may read and write, as unions of intervals.

A permission is an interval with the rules of a Range request. Permissions add up: [a, m) and [m, z)
together allow a request for [a, z). They are merged into intervals without overlap, so that a check
is one binary search.

Source: etcd server/auth/range_perm_cache.go.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Callable, Iterable, Iterator
from operator import itemgetter
from typing import NamedTuple

from conclave.node.machine.interval import Interval, interval
from conclave.node.proto import auth

SEEK_KEYS = 16
"""Reading this many keys costs about as much as a new scan."""


class Intervals:
    """An immutable union of intervals."""

    __slots__ = ("_his", "_los")

    def __init__(self, intervals: Iterable[Interval]) -> None:
        """Merge intervals that overlap or touch. Empty intervals are ignored."""
        self._los: list[bytes] = []
        self._his: list[bytes | None] = []
        los, his = self._los, self._his
        for lo, hi in sorted(intervals, key=itemgetter(0)):
            if hi is not None and hi <= lo:
                continue
            end = his[-1] if his else None
            if not his or (end is not None and end < lo):
                los.append(lo)
                his.append(hi)
            elif end is not None and (hi is None or end < hi):
                his[-1] = hi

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

    def covers_keys(self, keys_from: Callable[[bytes], Iterator[bytes]]) -> bool:
        """Whether the union contains a set of keys. `keys_from(key)` returns those that are not
        before `key`, in order. Most keys inside a wide interval are skipped."""
        keys, end, inside = keys_from(b""), b"", 0
        while (key := next(keys, None)) is not None:
            if key < end:
                inside += 1
                if inside == SEEK_KEYS:
                    keys = keys_from(end)
                continue
            place = bisect_right(self._los, key) - 1
            if place < 0:
                return False
            hi = self._his[place]
            if hi is None or hi <= key:
                return hi is None
            end, inside = hi, 0
        return True


class Grant(NamedTuple):
    """A permission, in a form that is much faster to read than its message."""

    keys: Interval
    read: bool
    write: bool


def grant_of(permission: auth.Permission) -> Grant:
    """Convert a permission. One of an unknown type allows nothing."""
    kind = permission.permType
    return Grant(
        interval(permission.key, permission.range_end),
        read=kind in (auth.Permission.READ, auth.Permission.READWRITE),
        write=kind in (auth.Permission.WRITE, auth.Permission.READWRITE),
    )


def allowed(grants: Iterable[Grant], *, write: bool) -> Intervals:
    """The keys that these permissions allow to write, or to read."""
    return Intervals([keys for keys, reads, writes in grants if (writes if write else reads)])


def is_grantable(key: bytes, range_end: bytes) -> bool:
    """Whether a permission contains any key. The empty key contains none."""
    lo, hi = interval(key, range_end)
    return bool(lo) and (hi is None or lo < hi)
