"""A checksum of the keyspace at a revision (HashKV), computed in steps, to compare members.

Members with the same revision and compact revision have the same checksum, whatever each has
physically removed. It differs from etcd's HashKV, which covers other bytes.

The scans start at once and show the records of that moment, even if records change later.

A compaction to R changes what a checksum at R covers. So, as in etcd, a member computes the former
checksum at each compaction, and keeps answering with it (`CompactionHashes`).

Source: etcd server/storage/mvcc/hash.go (HashByRev).
"""

from __future__ import annotations

from collections.abc import Iterator
from itertools import islice
from zlib import crc32

from conclave.node.machine.history import revisions
from conclave.node.machine.record import is_tombstone, position, position_of, previous_of
from conclave.node.machine.view import View

COMPACTIONS_KEPT = 10
"""As in etcd."""
STEP_RECORDS = 256
STEP_BYTES = 256 * 1024
"""Limits of one step of `CompactionHashes`, which takes about 0.3 ms unless the disk is slow."""
_UNLIMITED = 1 << 62
_NOTHING = crc32(b"key")
"""The checksum of an empty keyspace. Not 0, because JSON would omit a zero."""


class KeyspaceHash:
    """CRC-32 over all versions up to a revision that remain after a compaction."""

    __slots__ = ("_horizon", "_replaced", "_replacing", "_total", "_versions", "compact_revision")

    def __init__(self, view: View, revision: int, compact_revision: int, removed: int) -> None:
        """Start a checksum at `revision`. Call `work` or `finish` to compute it.

        `removed` is the revision up to which the physical compaction is finished.
        """
        self.compact_revision = compact_revision
        compacted = max(compact_revision, 0)
        end = position(revision + 1, 0)
        self._horizon = position(compacted, 0)
        start = position(min(max(removed, 0), compacted), 0)
        self._replacing = revisions(view, start, min(end, position(compacted + 1, 0)))
        self._versions: Iterator[tuple[bytes, bytes]] = revisions(view, bytes(12), end)
        self._replaced: set[bytes] = set()
        """Versions below the compact revision that were replaced at or below it."""
        self._total = _NOTHING

    @property
    def value(self) -> int:
        """The checksum, after the work is done."""
        return self._total

    def work(self, records_max: int, bytes_max: int = _UNLIMITED) -> bool:
        """Process up to `records_max` records. Returns True if the checksum is complete."""
        seen = size = 0
        for _, record in islice(self._replacing, records_max):
            self._replaced.add(previous_of(record))
            seen, size = seen + 1, size + len(record)
            if size >= bytes_max:
                return False
        for place, record in islice(self._versions, records_max - seen):
            self._add(place, record)
            seen, size = seen + 1, size + len(record)
            if size >= bytes_max:
                return False
        if seen < records_max:
            self._replaced.clear()
        return seen < records_max

    def finish(self) -> int:
        """Process all remaining records."""
        while not self.work(1 << 20):
            pass
        return self._total

    def _add(self, place: bytes, record: bytes) -> None:
        obsolete = is_tombstone(record) or position_of(record) in self._replaced
        if place >= self._horizon or not obsolete:
            self._total = crc32(record[record[0] :], crc32(place, self._total))


class CompactionHashes:
    """The checksums at the revisions of the last compactions, as they were before each of them.

    They are in memory only, and are not part of the state that members compare.
    """

    __slots__ = ("_by_revision", "_unfinished")

    def __init__(self) -> None:
        self._by_revision: dict[int, KeyspaceHash] = {}
        self._unfinished: int | None = None

    @property
    def computing(self) -> bool:
        """Whether `work` has something to do. Until then, the old records keep their disk space."""
        return self._unfinished is not None

    def at(self, revision: int) -> KeyspaceHash | None:
        """The checksum of a compaction to this revision. It may need more work."""
        return self._by_revision.get(revision)

    def begin(self, revision: int, checksum: KeyspaceHash) -> None:
        """Add the checksum of a new compaction. It replaces one that is not finished."""
        self.abandon()
        if len(self._by_revision) == COMPACTIONS_KEPT:
            del self._by_revision[min(self._by_revision)]
        self._by_revision[revision], self._unfinished = checksum, revision
        self.work()

    def work(self, records_max: int = STEP_RECORDS) -> bool:
        """Do one step. Returns True if all checksums are complete."""
        revision = self._unfinished
        if revision is not None and self._by_revision[revision].work(records_max, STEP_BYTES):
            self._unfinished = None
        return self._unfinished is None

    def abandon(self) -> None:
        """Drop the checksum that is not finished."""
        if self._unfinished is not None:
            del self._by_revision[self._unfinished]
            self._unfinished = None
