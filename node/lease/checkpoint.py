"""Schedules checkpoints of long leases: records of the remaining time for the next leader.

A new leader gives each lease its full TTL again, so with frequent elections a long lease would
never expire. The leader therefore writes the remaining time of long leases to the log every
`every_seconds`, and the next leader starts from there.

    granted ──every_seconds──► checkpoint ──renewal──► removal requested ──committed──► confirmed

The leader confirms a renewal only after the lease's checkpoint is removed. Otherwise the next
leader would give the lease less time than its client was promised. A checkpoint counts from the
moment when it is proposed. In etcd it counts when applied, and a renewal may come in between. A
removal counts when it is committed, so the renewal does not wait for the apply queue. The cost is
one entry for each batch of checkpoints, and one for each batch of removals.

Source: etcd server/lease/lessor.go (Checkpoint, scheduleCheckpointIfNeeded, Renew).
"""

from __future__ import annotations

import heapq
from collections.abc import Iterator


class LeaseCheckpoints:
    """Existing and scheduled checkpoints, while this member leads."""

    def __init__(self, every_seconds: float) -> None:
        """`every_seconds` 0 = write no checkpoints. Existing ones are still removed."""
        self._every_seconds = every_seconds
        self._next: dict[int, float] = {}
        # May contain outdated entries; `_next` has the valid time of each lease.
        self._heap: list[tuple[float, int]] = []
        self._existing: set[int] = set()
        self._removals: dict[int, int] = {}
        """Leases whose checkpoints must be removed → index of the removal; 0 = not in the log."""

    def clear(self) -> None:
        """Forget everything, because another member leads."""
        self._next.clear()
        self._heap.clear()
        self._existing.clear()
        self._removals.clear()

    def schedule(self, lease_id: int, left: float, now: float) -> None:
        """Schedule the next checkpoint of a lease, if it has more than `every_seconds` left."""
        if not 0 < self._every_seconds < left:
            self._next.pop(lease_id, None)
            return
        when = now + self._every_seconds
        self._next[lease_id] = when
        heapq.heappush(self._heap, (when, lease_id))
        if len(self._heap) > 64 + 4 * len(self._next):
            self._heap = [(when, key) for key, when in self._next.items()]
            heapq.heapify(self._heap)

    def forget(self, lease_id: int) -> None:
        """The lease was revoked."""
        self._next.pop(lease_id, None)
        self._existing.discard(lease_id)
        self._removals.pop(lease_id, None)

    def add(self, lease_id: int) -> None:
        """A checkpoint of a lease was proposed, or an earlier leader has left one."""
        self._existing.add(lease_id)

    def exists(self, lease_id: int) -> bool:
        """Whether a lease has a checkpoint, applied or proposed."""
        return lease_id in self._existing

    def remove(self, lease_id: int) -> None:
        """Request the removal of a checkpoint."""
        self._removals.setdefault(lease_id, 0)

    def removals(self) -> Iterator[int]:
        """Leases whose checkpoints must be removed, until that is `logged`."""
        return (lease_id for lease_id, index in self._removals.items() if not index)

    def logged(self, lease_id: int, index: int) -> None:
        """The removal of a checkpoint is in the leader's log at `index`."""
        self._removals[lease_id] = index

    def committed(self, commit: int) -> list[int]:
        """Return the leases whose checkpoints are removed with this commit index."""
        removed = [lease_id for lease_id, index in self._removals.items() if 0 < index <= commit]
        for lease_id in removed:
            del self._removals[lease_id]
            self._existing.remove(lease_id)
        return removed

    def due(self, now: float) -> Iterator[int]:
        """Leases that need a checkpoint now, each once. Leases with a pending removal are
        skipped."""
        while self._heap and self._heap[0][0] <= now:
            when, lease_id = heapq.heappop(self._heap)
            if self._next.get(lease_id) == when:
                del self._next[lease_id]
                if lease_id not in self._removals:
                    yield lease_id
