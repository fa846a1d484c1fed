"""The size of a member's database: `dbSize` in its status, and the size that its quota limits.

It leaves out the tombstones at the compact revision. A compaction keeps them for watches that start
there, and only a later revision lets them go. Under NOSPACE there may be none: when all keys are
deleted, no request that is still allowed changes anything.
"""

from __future__ import annotations

from collections.abc import Callable

from conclave.node.machine.keyspace import NEVER_COMPACTED
from conclave.node.machine.machine import Machine
from conclave.node.machine.record import DEAD, REVISION, position, table_end
from conclave.node.storage.disk import Disk

DEAD_RECORD_FACTOR = 2
"""A tombstone has its key twice in the table of dead keys, and once in the history."""


class DatabaseSize:
    """Call it for the current size in bytes."""

    def __init__(self, disk: Disk, machine: Callable[[], Machine]) -> None:
        self._disk = disk
        self._machine = machine
        self._compacted = NEVER_COMPACTED
        self._is_deletion = False
        """Whether the revision `_compacted` has deleted keys."""

    def __call__(self) -> int:
        return max(1, self._disk.state_size() - self._tombstone_bytes())  # 0 would mean "unknown"

    def _tombstone_bytes(self) -> int:
        machine, disk = self._machine(), self._disk
        revision = machine.compact_revision
        if revision != self._compacted:
            self._compacted, self._is_deletion = revision, machine.is_deletion(revision)
        if not self._is_deletion:
            return 0
        lo, hi = (REVISION + position(each, 0) for each in (revision, revision + 1))
        history = disk.size_of(lo, hi)
        return history + min(disk.size_of(DEAD, table_end(DEAD)), DEAD_RECORD_FACTOR * history)
