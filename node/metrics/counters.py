"""Counters, histograms and recent samples of a member.

Counters start at 0 with the process and only increase.
"""

from __future__ import annotations

from bisect import bisect_left
from collections import deque
from collections.abc import Sequence

from msgspec import Struct

from conclave.percentile import percentile

RECENT_SECONDS = 10.0
"""Age limit of samples."""
SAMPLES_MAX = 1_000


class OperationCounters(Struct):
    """Counts the operations of the state machine like etcd's metrics of the same names.

    Each member counts the entries that it applies and the reads that it answers.
    """

    ranges: int = 0
    """Ranges read, also by transactions and by writes that return previous values."""
    puts: int = 0
    deletes: int = 0
    """Ranges deleted, even if empty. The keys of a lease count one by one."""
    txns: int = 0
    """Requests with more than one operation, as etcd counts them."""
    put_bytes: int = 0
    """Keys and values of all puts."""
    leases_granted: int = 0
    leases_revoked: int = 0
    versions_compacted: int = 0

    def operations(self, ranges: int, puts: int, deletes: int) -> None:
        """Count the operations of one request."""
        self.ranges += ranges
        self.puts += puts
        self.deletes += deletes
        self.txns += ranges + puts + deletes > 1


class Histogram:
    """Counts durations by size. `counts[i]` is for durations up to `bounds_seconds[i]` and above
    the bound before. The last count is for durations above all bounds."""

    __slots__ = ("bounds_seconds", "counts", "sum_seconds")

    def __init__(self, bounds_seconds: Sequence[float]) -> None:
        """Start empty. The bounds must be in ascending order."""
        self.bounds_seconds = tuple(bounds_seconds)
        self.counts = [0] * (len(self.bounds_seconds) + 1)
        self.sum_seconds = 0.0

    def add(self, seconds: float) -> None:
        """Count one duration."""
        self.counts[bisect_left(self.bounds_seconds, seconds)] += 1
        self.sum_seconds += seconds


class Samples:
    """Recent durations and their percentiles, limited by number and age."""

    def __init__(self) -> None:
        self._samples: deque[tuple[float, float]] = deque(maxlen=SAMPLES_MAX)
        self.measuring = False
        """A measurement is under way. Its owner measures one operation at a time, so that the cost
        does not grow with the load."""

    def add(self, now: float, seconds: float) -> None:
        """Add a duration that ended at `now`."""
        self._samples.append((now, seconds))

    def percentiles(self, now: float) -> tuple[float, float]:
        """Return the median and the 99th percentile in seconds; zeros if there is no sample."""
        samples = self._samples
        while samples and samples[0][0] < now - RECENT_SECONDS:
            samples.popleft()
        if not samples:
            return 0.0, 0.0
        durations = sorted([seconds for _, seconds in samples])
        return percentile(durations, 0.5), percentile(durations, 0.99)
