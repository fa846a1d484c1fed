"""Collects the times of the revisions for each batch.

The recorder's own polls show them while its member serves. The supervisor's record also covers a
change of the member, an election, and the time in which no recorder ran.
"""

from __future__ import annotations

from math import ceil, floor
from pathlib import Path
from typing import Any, Final, NamedTuple

from conclave.cluster.backups.changes.layout import Batch
from conclave.cluster.times import record_file
from conclave.cluster.times.clock import Clock
from conclave.cluster.times.entry import TOLERANCE_S, Entry
from conclave.cluster.times.lookup import covers
from conclave.cluster.times.record import ENTRIES_MAX

ENTRIES_PER_S: Final = 20
"""The supervisor adds fewer."""


class Sealed(NamedTuple):
    """The times of one batch."""

    time_s: float
    skew_s: float
    marks: list[tuple[float, int]]
    entries: list[Entry]
    is_exact: bool
    """A revision is exact for each time since the previous batch."""

    def batch(self, since_s: float, **changes: Any) -> Batch:
        """`since_s` is the time after which its leases and users have changed. Each number is
        rounded so that it stays true."""
        end_ms, skew_ms = ceil(self.time_s * 1e3), round(self.skew_s * 1e3)
        times = [
            (revision, ceil(seen * 1e3) - end_ms, floor(last * 1e3) - end_ms, round(skew * 1e3))
            for revision, seen, last, skew in self.entries
        ]
        return Batch(
            time_ms=end_ms + skew_ms,
            skew_ms=skew_ms,
            marks=[(ceil(time_s * 1e3) + skew_ms, revision) for time_s, revision in self.marks],
            times=times,
            since_ms=end_ms - floor(since_s * 1e3),
            **changes,
        )


class Timing:
    """The times of one recorder. They are seconds of the steady clock."""

    def __init__(self, clock: Clock, data: Path) -> None:
        self._clock, self._path = clock, data / record_file.NAME
        self.skew_s = clock.skew_s
        """That of the next batch."""
        self._entries: dict[tuple[int, float], Entry] = {}
        self._earlier: list[Entry] = []
        """Those of earlier batches that may still cover a time."""
        self._read: list[Entry] = []
        self._sealed_s = self._copied_s = 0.0
        self._first_revision = 0
        self._is_stepped = False

    def begin(self, revision: int, time_s: float) -> None:
        """Continue after a batch, or at the beginning of a recording."""
        self._first_revision, self._sealed_s, self._copied_s = revision, time_s, time_s

    def now_s(self) -> float:
        return self._clock.now_s()

    def steady_s(self, uptime_s: float) -> float:
        """Convert a time of the boot clock."""
        return uptime_s + self._clock.base_s

    @property
    def has_stepped(self) -> bool:
        """Whether the wall clock was set. The next batch then has to end before its next mark."""
        self.now_s()
        return self._clock.skew_s != self.skew_s

    def read_record(self) -> None:
        """Call it before a poll. The poll then shows that the entries are of the same history."""
        count = min(ENTRIES_MAX, int(ENTRIES_PER_S * (self.now_s() - self._copied_s + 1)))
        self._read = record_file.load(self._path, max(1, count)).entries

    def confirm(self, revision: int, asked_s: float, answered_s: float) -> None:
        """Take a poll whose revision the watch has delivered."""
        since_s = self._copied_s - TOLERANCE_S
        for each in self._read:
            is_new = max(each.seen_s, each.confirmed_s) > since_s
            if is_new and self._first_revision <= each.revision <= revision:
                self._add(each)
        self._add(Entry(revision, answered_s, asked_s, self.skew_s))
        self._read, self._copied_s = [], asked_s

    def _add(self, new: Entry) -> None:
        key = new.revision, round(new.skew_s, 1)
        if old := self._entries.get(key):
            seen_s, confirmed_s = min(old.seen_s, new.seen_s), max(old.confirmed_s, new.confirmed_s)
            new = new._replace(seen_s=seen_s, confirmed_s=confirmed_s)
        self._entries[key] = new

    def seal(self, marks: list[tuple[float, int]]) -> Sealed:
        """End a batch. Each mark is a time, with the last revision that had arrived by then."""
        now_s, skew_s = self.now_s(), self.skew_s
        entries = [each for each in self._entries.values() if each not in self._earlier]
        known = [*self._earlier, *entries, *(Entry(n, time_s) for time_s, n in marks)]
        has_stepped, self.skew_s = self.has_stepped, self._clock.skew_s
        is_exact = covers(known, self._sealed_s, now_s) and not (has_stepped or self._is_stepped)
        since_s = now_s - 2 * TOLERANCE_S
        self._earlier = [each for each in known if max(each.seen_s, each.confirmed_s) > since_s]
        self._entries = {}
        self._sealed_s, self._is_stepped = now_s, has_stepped
        return Sealed(now_s, skew_s, marks, entries, is_exact)
