"""A checksum of the keyspace at a revision (HashKV), computed in steps, to compare members.

Members with the same revision and compact revision have the same checksum, whatever each has
physically removed. It differs from etcd's HashKV, which covers other bytes.

The scans start at once and show the records of that moment, even if records change later.

Between two compactions, the history only grows. So a checksum continues from the last one, and
reads only the newer versions. `node.machine.state_hash`, which has to find damage, reads all.

A compaction to R changes what a checksum at R covers. So, as in etcd, a member computes the former
checksum at each compaction, and keeps answering with it.

Source: etcd server/storage/mvcc/hash.go (HashByRev).
"""

from __future__ import annotations

from collections.abc import Iterator

from fastcrc.crc32 import iso_hdlc as crc32  # zlib's checksum, but faster

from conclave.chunks import Chunk, value_of
from conclave.node.machine.keyspace import Keyspace, KnownHash
from conclave.node.machine.record import REVISION, is_tombstone, position, position_of, previous_of

COMPACTIONS_KEPT = 10
"""As in etcd."""
FIRST_STEPS = 4
"""The checksum of a small history is complete at once, so the next compaction cannot replace it."""
_NOTHING = crc32(b"key")
"""The checksum of an empty keyspace. Not 0, because JSON would omit a zero."""


class KeyspaceHash:
    """CRC-32 over all versions up to a revision that remain after a compaction."""

    __slots__ = (
        "_horizon",
        "_keyspace",
        "_replaced",
        "_replacing",
        "_revision",
        "_versions",
        "compact_revision",
        "value",
    )

    def __init__(self, keyspace: Keyspace, revision: int, removed: int) -> None:
        """Start a checksum at `revision`. Call `step` or `finish` to compute it.

        `removed` is the revision up to which the physical compaction is finished.
        """
        self._keyspace = keyspace
        self._revision = revision
        self.compact_revision = keyspace.compact_revision
        self.value = _NOTHING
        """The checksum, after the last step."""
        view, known, compacted = keyspace.view, keyspace.known_hash, max(self.compact_revision, 0)
        self._horizon = _start_of(compacted)
        self._replaced: set[bytes] = set()
        """Versions below the compact revision that were replaced at or below it."""
        self._replacing: Iterator[Chunk] = iter(())
        if known and known.compact_revision == self.compact_revision and known.revision <= revision:
            self.value, first = known.crc, known.revision + 1
        else:
            first, unremoved = 0, min(max(removed, 0), compacted)
            self._replacing = view.chunks(_start_of(unremoved), _start_of(compacted + 1))
        self._versions = view.chunks(_start_of(first), _start_of(revision + 1))

    def step(self) -> bool:
        """Process one chunk. Returns True if the checksum is complete."""
        if chunk := next(self._replacing, None):
            self._replaced.update(map(previous_of, map(value_of, chunk)))
        elif chunk := next(self._versions, None):
            if chunk[0][0] < self._horizon:
                chunk = self._without_obsolete(chunk)
            # Of each version: its position, and its KeyValue.
            joined = b"".join([key[1:] + record[record[0] :] for key, record in chunk])
            self.value = crc32(joined, self.value)
        else:
            self._replaced.clear()
            found = KnownHash(self.compact_revision, self._revision, self.value)
            self._keyspace.known_hash = max(found, self._keyspace.known_hash or found)
            return True
        return False

    def finish(self) -> int:
        """Process all remaining records."""
        while not self.step():
            pass
        return self.value

    def _without_obsolete(self, chunk: Chunk) -> Chunk:
        horizon, replaced = self._horizon, self._replaced
        return [
            (key, record)
            for key, record in chunk
            if key >= horizon or not (is_tombstone(record) or position_of(record) in replaced)
        ]


def _start_of(revision: int) -> bytes:
    return REVISION + position(revision, 0)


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
        """Whether `step` has something to do. Until then, the old records keep their disk space."""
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
        any(self.step() for _ in range(FIRST_STEPS))

    def step(self) -> bool:
        """Do one step. Returns True if all checksums are complete."""
        revision = self._unfinished
        if revision is not None and self._by_revision[revision].step():
            self._unfinished = None
        return self._unfinished is None

    def abandon(self) -> None:
        """Drop the checksum that is not finished."""
        if self._unfinished is not None:
            del self._by_revision[self._unfinished]
            self._unfinished = None
