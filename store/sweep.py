"""Deletes obsolete records in small steps.

Records become obsolete when Raft drops old entries of its log, when a snapshot install replaces the
set of state records (a *generation*), and when an install is abandoned. Deleting them is not
urgent, so it does not happen in the same batch. Each synced write deletes a share, and the idle
writer the rest.

`Floor.swept` records how far the entries are deleted, so that a restart continues there. Otherwise
it would have to pass over all tombstones: 72 ms for 200,000 of them, against 0.07 ms for a seek to
a known key.

In this module, *compaction* is LevelDB's, not Raft's: it rewrites the files of a key range and
drops the tombstones that deletions leave. After enough deletions, their range is due for one. A
compaction blocks its caller, so the writer runs it only when idle.

Used by the writer's thread.
"""

from collections import deque

from conclave.chunks import Chunk, take_chunk, value_of
from conclave.store import record
from conclave.store.config import StoreConfig
from conclave.store.engine import Engine, Operation
from conclave.store.errors import check
from conclave.store.record import Floor, Position

_KEY_AFTER = b"\0"
_STEP_BYTES = 16 << 20
"""One step reads at most this much. It is more than a group commit adds."""
_COMPACT_BYTES = 32 << 20
"""Fewer deleted records are worth a compaction too, if they are this large."""


class Sweep:
    """Finds obsolete records and returns their deletions in limited portions."""

    def __init__(self, engine: Engine, floor: Floor, generation: int, config: StoreConfig) -> None:
        """Finds generations left by an interrupted install or sweep, with one seek for each."""
        self.records_max = config.sweep_records
        self._engine = engine
        self._floor = floor
        self._compact_after = config.compact_after_records
        self._leftover: deque[bytes] = deque()
        """The key prefixes of obsolete generations."""
        self._cursor = b""
        """The key at which the deletion of the first of them continues."""
        self._ranges: deque[tuple[bytes, bytes]] = deque()
        """Ranges of deleted keys that wait for a compaction."""
        self._range_lo = self._range_hi = b""
        self._range_records = self._range_bytes = 0
        for found in _generations(engine):
            if found != generation:
                self.add_generation(found)

    def add_generation(self, generation: int) -> None:
        """Mark all state records of this generation as obsolete."""
        self._leftover.append(record.state_prefix(generation))

    def raise_floor(self, boundary: Position) -> Operation:
        """Mark entries up to `boundary` as obsolete. Returns the floor record for the same
        batch."""
        check(boundary.index >= self._floor.boundary.index, "the log's floor decreased", boundary)
        self._floor = Floor(boundary, min(self._floor.swept, boundary.index + 1))
        return record.FLOOR, record.encode_floor(self._floor)

    @property
    def due(self) -> bool:
        """Whether there may be something to delete."""
        return self._floor.swept <= self._floor.boundary.index or bool(self._leftover)

    def operations(self, records_max: int) -> list[Operation]:
        """The next deletions, at most about `records_max`; empty if there is nothing to delete.

        Write them, in order, before the next call.
        """
        if self._floor.swept <= self._floor.boundary.index:
            return self._sweep_entries(records_max)
        operations: list[Operation] = []
        while self._leftover and not operations:
            operations = self._sweep_generation(records_max)
        return operations

    def take_compaction_range(self) -> tuple[bytes, bytes] | None:
        """A range of keys whose tombstones are worth a compaction. Returns each range once."""
        return self._ranges.popleft() if self._ranges else None

    def _sweep_entries(self, records_max: int) -> list[Operation]:
        """Delete entries that exist: after an install, most indices below the boundary may not."""
        boundary = self._floor.boundary
        stop = record.entry_key(boundary.index + 1)
        operations, more = self._deletions_in(
            record.entry_key(self._floor.swept), stop, records_max
        )
        swept = boundary.index + 1
        if more:
            swept = record.entry_index(operations[-1][0]) + 1
        self._floor = Floor(boundary, swept)
        operations.append((record.FLOOR, record.encode_floor(self._floor)))
        return operations

    def _sweep_generation(self, records_max: int) -> list[Operation]:
        prefix = self._leftover[0]
        lo = max(self._cursor, prefix)
        operations, more = self._deletions_in(lo, record.after_prefix(prefix), records_max)
        if not more:
            # Its last record is deleted in this batch. After that, an install may reuse the
            # generation.
            self._leftover.popleft()
            self._cursor = b""
        else:
            self._cursor = operations[-1][0] + _KEY_AFTER
        return operations

    def _deletions_in(self, lo: bytes, hi: bytes, records_max: int) -> tuple[list[Operation], bool]:
        """Deletions of the records in a range, and whether more records remain."""
        found = self._engine.scan(lo, hi)
        chunk = take_chunk(found, records_max, _STEP_BYTES)
        if chunk:
            self._extend_range(chunk)
        return [(key, None) for key, _ in chunk], next(found, None) is not None

    def _extend_range(self, deleted: Chunk) -> None:
        lo = deleted[0][0]
        # The first two bytes of a key tell the log's entries and each generation apart.
        if self._range_records and self._range_lo[:2] != lo[:2]:
            self._end_range()  # entries and generations are far apart: skip the keys between
        if not self._range_records:
            self._range_lo = lo
        self._range_hi = deleted[-1][0] + _KEY_AFTER
        self._range_records += len(deleted)
        self._range_bytes += sum(map(len, map(value_of, deleted)))
        if self._range_records >= self._compact_after or self._range_bytes >= _COMPACT_BYTES:
            self._end_range()

    def _end_range(self) -> None:
        self._ranges.append((self._range_lo, self._range_hi))
        self._range_records = self._range_bytes = 0


def _generations(engine: Engine) -> list[int]:
    """Return the generations that have records."""
    found: list[int] = []
    key: bytes | None = record.STATE
    while key is not None:
        first = next(engine.scan(key, record.after_prefix(record.STATE)), None)
        key = None
        if first is not None:
            # `first` is (key, value). The key begins with STATE and one byte for the generation.
            found.append(first[0][1])
            key = record.after_prefix(first[0][:2])  # skip the rest of this generation
    return found
