"""What has happened between two readings of a member's metrics. Pure."""

from __future__ import annotations

from math import inf
from typing import Final

from conclave.cluster.observe.metrics import Histogram, Metrics
from conclave.percentile import percentile_bucket

RESTART_S: Final = 1.5
"""A start time is derived from the machine's boot time, which can move by a second."""


def has_restarted(before: Metrics, now: Metrics) -> bool:
    """Whether the readings are from two processes, so that their counters cannot be compared."""
    return abs((now.started_at or 0) - (before.started_at or 0)) > RESTART_S


def growth(before: float | None, now: float | None) -> float:
    """How much a counter has grown. A missing one is 0."""
    return max(0.0, (now or 0) - (before or 0))


def added(before: Histogram | None, now: Histogram) -> Histogram:
    """The durations that were added to a histogram. It keeps all its buckets."""
    before = before or Histogram()
    return Histogram(
        int(growth(before.count, now.count)),
        growth(before.sum_s, now.sum_s),
        {bound: int(growth(before.buckets.get(bound), n)) for bound, n in now.buckets.items()},
    )


def percentile_ns(durations: Histogram, share: float) -> int:
    """The middle of the bucket that contains the percentile; 0 = there are no durations."""
    bounds = sorted(durations.buckets)
    bucket = percentile_bucket((durations.buckets[bound] for bound in bounds), share)
    return 0 if bucket is None else middle_ns(durations, bounds[bucket])


def middle_ns(durations: Histogram, bound: float) -> int:
    """The geometric middle of a bucket. Each of etcd's bounds is twice the previous one, and the
    same is assumed for the last bucket, which has none."""
    if bound == inf:
        bound = 2 * max((known for known in durations.buckets if known != inf), default=0.0)
    return round(bound / 2**0.5 * 1e9)
