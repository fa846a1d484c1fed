"""Physical compaction: removes versions that a compaction has made unreadable, in small steps.

A compaction to C takes effect when its entry is applied. Each member then removes the obsolete
versions at its own pace. No read, event or answer depends on the progress.

Obsolete are versions whose successor is at or below C, and tombstones below C. A tombstone exactly
at C stays for watches that start there. Each version names its predecessor, so one pass over the
history between the last compaction P and C finds them all:

    up to P       finished by an earlier pass
    P to C        the cursor is here; each version's predecessor is removed
    above C       not touched

The pass starts at P itself, because a tombstone at P can be removed now. For the same reason, the
cursor goes back to the old C if C moves during a pass. Removing a version twice is harmless.
"""

from __future__ import annotations

from collections.abc import Sequence
from struct import Struct

from conclave.failpoint import armed, failpoint
from conclave.node.machine.answer import Operation
from conclave.node.machine.history import revisions
from conclave.node.machine.keyspace import NEVER_COMPACTED, Keyspace
from conclave.node.machine.record import (
    COMPACT_PROGRESS,
    DEAD,
    NOWHERE,
    REVISION,
    is_tombstone,
    last_position,
    position,
    position_of,
    previous_of,
)
from conclave.node.machine.view import View
from conclave.node.metrics.counters import OperationCounters
from conclave.node.proto import kv

_PROGRESS = Struct(">qq12s")
"""The revision that is finished, the revision that the pass aims at, and the cursor's position."""
_START = bytes(12)


class Compaction:
    """The progress of this member's compaction."""

    __slots__ = ("_cursor", "_done", "_keyspace", "_tally", "_target")

    def __init__(self, keyspace: Keyspace, tally: OperationCounters) -> None:
        """Load the stored progress. Removed versions are counted in `tally`."""
        self._keyspace = keyspace
        self._tally = tally
        stored = keyspace.view.get(COMPACT_PROGRESS)
        if stored is None:
            self._done, self._target, self._cursor = NEVER_COMPACTED, NEVER_COMPACTED, _START
        else:
            self._done, self._target, self._cursor = _PROGRESS.unpack(stored)

    @property
    def finished_revision(self) -> int:
        """The highest revision for which `done` is true."""
        return self._done

    def done(self, revision: int) -> bool:
        """Whether all versions that a compaction to `revision` made obsolete are removed."""
        return self._done >= revision

    def slice(self, records_max: int) -> Sequence[Operation]:
        """Process about `records_max` records. Returns the records to write, or nothing if the
        compaction is finished."""
        goal = self._keyspace.compact_revision
        if self._done >= goal:
            return ()
        if armed:
            failpoint("compaction.before-slice")
        if self._target != goal:
            self._cursor = min(self._cursor, position(max(self._target, 0), 0))
            self._target = goal
        view = self._keyspace.view
        effects: list[Operation] = []
        end = last_position(goal)
        for seen, (place, record) in enumerate(revisions(view, self._cursor, end)):
            if seen == records_max:
                self._cursor = place
                break
            _remove(view, record, position(goal, 0), effects)
        else:
            self._done, self._cursor = goal, position(max(goal, 0), 0)
        self._tally.versions_compacted += sum(key[:1] == REVISION for key, _ in effects)
        effects.append((COMPACT_PROGRESS, _PROGRESS.pack(self._done, goal, self._cursor)))
        if armed:
            failpoint("compaction.after-slice")
        return effects


def _remove(view: View, record: bytes, goal: bytes, effects: list[Operation]) -> None:
    """Add the removals that follow from one version at or below the compact revision `goal`.

    Versions at `goal` itself stay, because a watch may start there.
    """
    previous = previous_of(record)
    if previous != NOWHERE and previous < goal:
        effects.append((REVISION + previous, None))
    place = position_of(record)
    if is_tombstone(record) and place < goal:
        effects.append((REVISION + place, None))
        key = DEAD + kv.Event.FromString(record[record[0] :]).kv.key
        tombstone = view.get(key)
        if tombstone is not None and position_of(tombstone) == place:
            effects.append((key, None))
