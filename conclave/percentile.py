"""The one definition of a percentile: the smallest value that a share of all values do not exceed.

This is the nearest-rank method. Every folder may import this module.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Iterable, Sequence
from itertools import accumulate
from math import ceil
from typing import TypeVar

T = TypeVar("T")


def percentile(ordered: Sequence[T], share: float) -> T:
    """Return the percentile of sorted values. There must be at least one."""
    return ordered[_rank(len(ordered), share) - 1]


def percentile_bucket(counts: Iterable[int], share: float) -> int | None:
    """Return the index of the histogram's bucket that has the percentile; None = it is empty."""
    below = list(accumulate(counts))
    return bisect_left(below, _rank(below[-1], share)) if below and below[-1] else None


def _rank(count: int, share: float) -> int:
    return max(1, ceil(share * count))
