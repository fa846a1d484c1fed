"""Makes LevelDB drop a mass of deleted records soon.

LevelDB keeps a marker for each deleted record until it compacts that part of the database. A scan
passes over adjacent markers inside one call, which the loop cannot interrupt: a quarter of a second
for a million. So their ranges are compacted on another thread, a *purge*, as soon as enough have
gathered. What waits for the purge depends on the source of the deletions:

    a large request, if markers would make scans too long   its client, later entries and scans
    other requests                                          nothing
    an etcd compaction                                      its next step

A purge is skipped if the disk has too little space for it.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from itertools import groupby

from conclave.node.machine.answer import Operation
from conclave.node.storage.disk import Disk
from conclave.store import record
from conclave.store.overlay import StateView
from conclave.store.rewrite import Rewriter

PURGE_RECORDS = 60_000
"""Fewer deleted records are left to LevelDB."""
BLOCKING_RECORDS = 200_000
"""A scan passes over this many markers, and the records below them, in a tenth of a second."""
RECORDS_PER_TICK = 1_000
"""Clients and entries wait at most a tenth of a second per this many deleted records. With ten
programs for each processor, LevelDB needed half of that, and a scan before the end of the purge
caused an election."""


class Deletions:
    """The number of deleted records, and for each table the range in which most of them are."""

    def __init__(self) -> None:
        self.count = 0
        self.ranges: dict[int, tuple[bytes, bytes]] = {}

    def note(self, operations: Iterable[Operation]) -> None:
        """Add a few thousand effects at most. Only their middle key extends a range, so that a few
        distant records do not cause the compaction of a whole table."""
        deleted = sorted(key for key, value in operations if value is None)
        self.count += len(deleted)
        for table, found in groupby(deleted, key=lambda key: key[0]):
            keys = list(found)
            middle = keys[len(keys) // 2]
            self._extend(table, middle, middle)

    def add(self, others: Deletions) -> None:
        """Add the records and ranges of `others`."""
        self.count += others.count
        for table, (lo, hi) in others.ranges.items():
            self._extend(table, lo, hi)

    def _extend(self, table: int, lo: bytes, hi: bytes) -> None:
        known_lo, known_hi = self.ranges.get(table, (lo, hi))
        self.ranges[table] = min(known_lo, lo), max(known_hi, hi)


class Purge:
    """The purges of one member, one at a time."""

    def __init__(self, disk: Disk, view: StateView, rewriter: Rewriter) -> None:
        self._disk = disk
        self._view = view
        self._rewriter = rewriter
        self._gathered = Deletions()
        """Deletions that are too few for a purge so far."""
        self._waiting: list[tuple[bytes, bytes]] = []
        """Ranges of database keys for the next purge."""
        self._requested = 0
        """The records of the purges that wait or run."""
        self._write = 0
        """Number of the write after which the deletions of `_waiting` are on disk."""
        self._done: Callable[[], None] | None = None
        """Answers the client of a large deletion, after the purge or after `_ticks_left` ticks."""
        self._ticks_left = 0
        self.busy = False
        """Whether a purge waits or runs."""

    @property
    def blocks(self) -> bool:
        """Whether scans and entries have to wait."""
        return self._done is not None

    def after_short_change(self, effects: Iterable[Operation]) -> None:
        """Note staged effects. Their purge is left to `tick`, because it begins with a write, and
        the disk does not know the applied index of these effects yet."""
        self._gathered.note(effects)

    def after_compaction(self, effects: Iterable[Operation]) -> None:
        """Note the staged effects of a slice of a compaction."""
        self._gathered.note(effects)
        self._request_gathered()

    def after_long_change(self, deletions: Deletions, done: Callable[[], None]) -> None:
        """Call `done` when scans are short again, or after a limited time."""
        self._gathered.add(deletions)
        if self._requested + self._gathered.count < BLOCKING_RECORDS:
            done()
        else:
            self._done = done
            self._ticks_left = (self._requested + self._gathered.count) // RECORDS_PER_TICK + 2
            self._request()

    def tick(self) -> None:
        """Request a purge if one is due, and limit the wait for it. Called ten times a second."""
        if not self.busy:
            self._request_gathered()
        self._ticks_left -= 1
        if self._ticks_left <= 0:
            self._answer()

    def advance(self) -> None:
        """Continue with the next step if possible."""
        if self._rewriter.busy:
            return
        if not self._waiting:
            self.busy, self._requested = False, 0
            self._answer()
        elif self._disk.durable_write >= self._write:
            ranges, self._waiting = self._waiting, []
            self._rewriter.begin(ranges)

    def _answer(self) -> None:
        done, self._done = self._done, None
        if done is not None:
            done()

    def _request_gathered(self) -> None:
        if self._gathered.count >= PURGE_RECORDS:
            self._request()

    def _request(self) -> None:
        deletions, self._gathered = self._gathered, Deletions()
        self._requested += deletions.count
        prefix = record.state_prefix(self._view.generation)
        self._waiting += [(prefix + lo, prefix + hi) for lo, hi in deletions.ranges.values()]
        self._write = self._disk.newest_write()
        self.busy = True
