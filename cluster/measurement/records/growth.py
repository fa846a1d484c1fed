"""Turns the totals of one member into the counts of samples. Pure.

The metrics of a real etcd are read only every few seconds. Their growth is spread evenly over the
time between two readings, so that any window of samples has the right rates. The last rates
continue until the next reading is due. Times are seconds of the monotonic clock.
"""

from __future__ import annotations

from collections import Counter, deque
from collections.abc import Iterator
from itertools import pairwise
from operator import gt
from typing import Final, NamedTuple

from conclave.cluster.diagnosis.sample import Durations, MemberSample
from conclave.node.metrics.totals import METHODS, Totals

READINGS_MAX: Final = 5
CONTINUED_S: Final = 6.0


class Part(NamedTuple):
    """A part of the time between two readings, as fractions of it. They may exceed 1."""

    before: Totals
    after: Totals
    first: float
    last: float

    def count(self, grown: int) -> int:
        """Rounded so that the parts add up."""
        return round(max(0, grown) * self.last) - round(max(0, grown) * self.first)

    def durations(self, grown: int, grown_ns: int) -> Durations:
        count = self.count(grown)
        return Durations(count, round(max(0, grown_ns) * count / grown / 1e6, 2) if count else 0.0)


class Growth:
    """The recent readings of one process."""

    def __init__(self) -> None:
        self._readings: deque[tuple[float, Totals]] = deque(maxlen=READINGS_MAX)

    def add(self, at_s: float, totals: Totals) -> float | None:
        """Take a reading. Returns since when samples must be filled again; None = it is not new."""
        before_s, before = self._readings[-1] if self._readings else (None, totals)
        if before_s is not None and at_s <= before_s:
            return None
        if before.syncs > totals.syncs or any(map(gt, before.requests, totals.requests)):
            self._readings.clear()  # another process, whose start was not noticed
        self._readings.append((at_s, totals))
        return at_s if before_s is None else before_s

    def fill(self, member: MemberSample, began_s: float, ended_s: float) -> None:
        """Replace the counts of a sample."""
        parts = list(self._parts(began_s, ended_s))
        if not parts:
            return
        member.syncs = member.commits = Durations()
        member.watch_events = member.sent_bytes = member.received_bytes = 0
        requests, cpu_ns = Counter[str](), 0
        for part in parts:
            a, b = part.before, part.after
            member.syncs += part.durations(b.syncs - a.syncs, b.sync_ns - a.sync_ns)
            member.commits += part.durations(b.commits - a.commits, b.commit_ns - a.commit_ns)
            member.watch_events += part.count(b.watch_events - a.watch_events)
            member.sent_bytes += part.count(b.sent_bytes - a.sent_bytes)
            member.received_bytes += part.count(b.received_bytes - a.received_bytes)
            cpu_ns += part.count(b.cpu_ns - a.cpu_ns)
            for method, old, new in zip(METHODS, a.requests, b.requests, strict=True):
                if new > old:
                    requests[method] += part.count(new - old)
        member.requests = dict(+requests)
        a, b, share = parts[-1].before, parts[-1].after, min(1.0, parts[-1].last)
        if member.process is None and b.cpu_ns:  # else the kernel knows better
            member.cpu_ms = round(cpu_ns / 1e6, 1)
        member.database_bytes = _between(a.database_bytes, b.database_bytes, share)
        if a.in_use_bytes and b.in_use_bytes:  # 0 = not measured
            member.in_use_bytes = _between(a.in_use_bytes, b.in_use_bytes, share)
        member.quota_bytes, member.is_defragmenting = b.quota_bytes, bool(b.is_defragmenting)

    def _parts(self, began_s: float, ended_s: float) -> Iterator[Part]:
        for (from_s, before), (to_s, after) in pairwise(self._readings):
            limit_s = to_s + (CONTINUED_S if to_s == self._readings[-1][0] else 0.0)
            first_s, last_s = max(began_s, from_s), min(ended_s, limit_s)
            if first_s < last_s:
                length_s = to_s - from_s
                yield Part(
                    before, after, (first_s - from_s) / length_s, (last_s - from_s) / length_s
                )


def _between(before: int, after: int, share: float) -> int:
    return round(before + (after - before) * share)
