"""Key intervals in etcd's notation.

    range_end ""      exactly `key`
    range_end "\\0"    all keys from `key` on
    else              [key, range_end), empty if range_end <= key

The rest of the code uses half-open intervals `(lo, hi)`, where `hi` None means no upper bound.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections.abc import Iterator

Interval = tuple[bytes, bytes | None]

FROM_KEY = b"\x00"


def interval(key: bytes, range_end: bytes) -> Interval:
    """Convert the keys of a request to a half-open interval."""
    if not range_end:
        return key, key + b"\x00"
    return key, None if range_end == FROM_KEY else range_end


def prefix_range(prefix: bytes) -> tuple[bytes, bytes]:
    """`key` and `range_end` of a request for all keys that start with `prefix`."""
    return prefix or FROM_KEY, prefix_end(prefix)


def prefix_end(prefix: bytes) -> bytes:
    """The first key after all keys that start with `prefix`; FROM_KEY if there is none."""
    kept = prefix.rstrip(b"\xff")
    return kept[:-1] + bytes((kept[-1] + 1,)) if kept else FROM_KEY


def contains(lo: bytes, hi: bytes | None, key: bytes) -> bool:
    """Whether `key` lies in the interval."""
    return lo <= key and (hi is None or key < hi)


class IntervalSet:
    """A union of half-open intervals, merged so that a binary search finds a key."""

    __slots__ = ("_his", "_los")

    def __init__(self) -> None:
        self._los: list[bytes] = []
        self._his: list[bytes] = []

    def __contains__(self, key: bytes) -> bool:
        place = bisect_right(self._los, key) - 1
        return place >= 0 and key < self._his[place]

    def add(self, lo: bytes, hi: bytes) -> None:
        """Add `[lo, hi)`."""
        if lo >= hi:
            return
        first, last = bisect_left(self._his, lo), bisect_right(self._los, hi)
        if first < last:  # these intervals overlap or touch the new one
            lo, hi = min(lo, self._los[first]), max(hi, self._his[last - 1])
        self._los[first:last] = [lo]
        self._his[first:last] = [hi]

    def __iter__(self) -> Iterator[tuple[bytes, bytes]]:
        return zip(self._los, self._his, strict=True)

    def gaps(self, lo: bytes, hi: bytes) -> list[tuple[bytes, bytes]]:
        """Return the parts of `[lo, hi)` outside of the union, in order."""
        inside = slice(bisect_right(self._his, lo), bisect_left(self._los, hi))
        gaps = zip((lo, *self._his[inside]), (*self._los[inside], hi), strict=True)
        return [(start, end) for start, end in gaps if start < end]
