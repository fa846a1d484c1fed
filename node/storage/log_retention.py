"""Decides how much of the log a member keeps after applying it.

    dropped … │ `log_entries_kept`, for followers slightly behind │ … applied
    dropped … │ needed by a follower, up to `log_entries_held_max` │ … applied

The log serves followers that are a few entries behind. The leader keeps more for an active follower
that is catching up. Otherwise, on a busy leader, the log could move on while a snapshot is sent,
and the follower would need one snapshot after another. Inactive followers are ignored, and the
amount is limited.

Both limits are in bytes too, because 10,000 large entries would fill a disk, and the quota does not
count them. They grow with the state, which a follower gets instead of the dropped entries.

Source: CockroachDB keeps the log for pending snapshots; etcd does not (snapshot-catchup-entries).
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Iterable
from typing import NamedTuple

from conclave.node.config import Limits
from conclave.node.raft.ready import PeerStatus
from conclave.node.storage.disk import Disk

KEPT_BYTES_MIN = 64 << 20
"""A log with twice this size, and at least that of the state, is cut to half of that."""
HELD_FACTOR = 4
"""It may be this much longer for a follower."""


class Excess(NamedTuple):
    """The last entries that exceed the limits in bytes; 0 = none."""

    kept: int = 0
    held: int = 0


NO_EXCESS = Excess()


def excess_of(disk: Disk) -> Excess:
    """Measure the log."""
    first = disk.first_index()
    log_bytes = disk.log_size(first)
    if log_bytes <= 2 * KEPT_BYTES_MIN or log_bytes <= (state_bytes := disk.state_size()):
        return NO_EXCESS
    kept_bytes = max(KEPT_BYTES_MIN, state_bytes // 2)
    indices = range(first, disk.durable_applied.index + 1)

    def last_beyond(size: int) -> int:
        return first - 1 + bisect_left(indices, True, key=lambda at: disk.log_size(at) <= size)

    return Excess(last_beyond(kept_bytes), last_beyond(HELD_FACTOR * kept_bytes))


def last_droppable(
    applied: int, peers: Iterable[PeerStatus], limits: Limits, excess: Excess = NO_EXCESS
) -> int:
    """The last index that may be dropped. `peers`: a leader's progress of its followers; a follower
    passes none."""
    needed = [first_needed(peer) for peer in peers if peer.recent_active]
    unkept = max(applied - limits.log_entries_kept, excess.kept)
    wanted = min([unkept, *(index - 1 for index in needed)])
    return max(wanted, applied - limits.log_entries_held_max, excess.held)


def first_needed(peer: PeerStatus) -> int:
    """The first index that a follower may still need. In state "replicate", entries before `next`
    were sent but may be lost."""
    return peer.match + 1 if peer.state == "replicate" else peer.next
