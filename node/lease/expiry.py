"""The leader's clock for leases: which have expired, and how much time the others have left.

    promote()       this member has become leader: the clock starts
    due()           expired leases, each repeated after RETRY_SECONDS until it is revoked
    checkpoints()   remaining times to write to the log, for the next leader
    demote()        this member no longer leads: all deadlines are dropped

Only the leader measures the time of leases, in monotonic seconds. It starts when it has applied all
entries of earlier leaders. For an expired lease it proposes a revocation. The lease exists until
that is applied, so that it ends at the same log position on every member.

A new leader does not know how much time has passed. It gives each lease its full TTL, or the
remaining time of its checkpoint (`node.lease.checkpoint`), plus one election timeout. After an
election, leases may live longer than their TTL, but never shorter.

The clock never stops, however long the apply queue is. Renewals do not wait for that queue.

Source: etcd server/lease/lessor.go (Promote, expireExists, Renew).
"""

from __future__ import annotations

import heapq
import math
from collections.abc import Container, Iterable, Iterator
from itertools import islice
from typing import assert_never

from conclave.failpoint import armed, failpoint
from conclave.node.lease.checkpoint import LeaseCheckpoints
from conclave.node.machine.answer import LeaseChange, LeaseChangeKind

RETRY_SECONDS = 3.0
"""Time until a revocation that was lost (full queue) is proposed again."""
LOADED_LEASES = 2_000
"""Leases that a new leader loads at a time: some milliseconds."""


class LeaseExpiry:
    """Deadlines of all leases while this member leads; empty otherwise."""

    def __init__(self, extra_seconds: float, checkpoint_seconds: float = 0.0) -> None:
        """`extra_seconds` (one election timeout) is added to all deadlines on `promote`.

        `checkpoint_seconds`: interval between checkpoints; 0 = none.
        """
        self._extra_seconds = extra_seconds
        self._checkpoints = LeaseCheckpoints(checkpoint_seconds)
        self._leading = False
        self._unloaded: Iterator[tuple[int, int, int]] | None = None
        self._changes_while_loading: list[LeaseChange] = []
        self.renewed = 0
        """Renewals."""
        self.expired = 0
        """Expired leases, including repeated ones."""
        self._deadlines: dict[int, float] = {}
        self._ttls: dict[int, int] = {}
        # May contain outdated entries; `_deadlines` has the valid deadline of each lease.
        self._heap: list[tuple[float, int]] = []
        self._expired_until = -math.inf
        """The time of the last `due`. Earlier deadlines are final."""
        self._extended: set[int] = set()
        """Leases that `resume` has extended since their last renewal."""

    @property
    def leading(self) -> bool:
        """Whether the clock runs."""
        return self._leading

    @property
    def loading(self) -> bool:
        """Whether `promote` has left leases for `load`. The clock does not run until then."""
        return self._unloaded is not None

    @property
    def running(self) -> bool:
        """Whether the clock runs for any lease."""
        return bool(self._deadlines)

    def knows(self, lease_id: int) -> bool:
        """Whether the clock runs for this lease."""
        return self._leading and lease_id in self._deadlines

    def promote(self, leases: Iterable[tuple[int, int, int]], now: float) -> None:
        """This member leads. `leases` are (ID, granted TTL, seconds of the checkpoint or 0) of the
        applied state."""
        self.demote()
        self._unloaded = iter(leases)
        self.load(now)

    def load(self, now: float) -> None:
        """Load the next leases. After the last one, the clock runs."""
        leases = list(islice(self._unloaded or (), LOADED_LEASES))
        for lease_id, ttl, remaining in leases:
            left = remaining or ttl
            self._set_deadline(lease_id, ttl, now + left + self._extra_seconds)
            if remaining:
                self._checkpoints.add(lease_id)
            self._checkpoints.schedule(lease_id, left, now)
        if self.loading and len(leases) < LOADED_LEASES:
            self._leading, self._unloaded = True, None
            changes, self._changes_while_loading = self._changes_while_loading, []
            self.note(changes, now)

    def resume(self, now: float) -> None:
        """This process was paused, so renewals may be waiting in its sockets. Leases that would
        expire now get one election timeout. A lease gets that only once without a renewal."""
        end = now + self._extra_seconds
        for lease_id, deadline in self._deadlines.items():
            if self._expired_until < deadline < end and lease_id not in self._extended:
                self._deadlines[lease_id] = end
                self._extended.add(lease_id)
        self._rebuild_heap()

    def demote(self) -> None:
        """Forget everything, because another member leads."""
        self._leading, self._unloaded, self._changes_while_loading = False, None, []
        self._deadlines.clear()
        self._ttls.clear()
        self._heap.clear()
        self._extended.clear()
        self._checkpoints.clear()

    def note(self, changes: Iterable[LeaseChange], now: float) -> None:
        """An applied entry has granted or revoked leases."""
        if self.loading:
            self._changes_while_loading += changes
            return
        for change in changes:
            match change.kind:
                case LeaseChangeKind.GRANTED:
                    self.granted(change.id, change.ttl, now)
                case LeaseChangeKind.REVOKED:
                    self.revoked(change.id)
                case _:
                    assert_never(change.kind)

    def granted(self, lease_id: int, ttl: int, now: float) -> None:
        """A grant was applied."""
        if self._leading:
            self._set_deadline(lease_id, ttl, now + ttl)
            self._checkpoints.schedule(lease_id, ttl, now)

    def revoked(self, lease_id: int) -> None:
        """A revocation was applied."""
        self._deadlines.pop(lease_id, None)
        self._ttls.pop(lease_id, None)
        self._extended.discard(lease_id)
        self._checkpoints.forget(lease_id)

    def checkpoints(
        self, now: float, count_max: int, being_revoked: Container[int] = ()
    ) -> list[tuple[int, int]]:
        """Checkpoints to propose now: (lease ID, seconds left; 0 = remove the checkpoint)."""
        if self.loading:
            return []
        found = [(lease_id, 0) for lease_id in islice(self._checkpoints.removals(), count_max)]
        for lease_id in islice(self._checkpoints.due(now), count_max - len(found)):
            left = math.ceil(self._deadlines[lease_id] - now)
            if left <= 0:
                continue  # expired
            self._checkpoints.schedule(lease_id, left, now)
            if left < self._ttls[lease_id] and lease_id not in being_revoked:
                self._checkpoints.add(lease_id)
                found.append((lease_id, left))
        return found

    def logged(self, checkpoints: Iterable[tuple[int, int]], index: int) -> None:
        """A result of `checkpoints` is in this leader's log at `index`."""
        for lease_id, left in checkpoints:
            if not left:
                self._checkpoints.logged(lease_id, index)

    def committed(self, commit: int, now: float) -> None:
        """This leader's log is committed up to `commit`."""
        for lease_id in self._checkpoints.committed(commit):
            self._checkpoints.schedule(lease_id, self._deadlines[lease_id] - now, now)

    def renew(self, lease_id: int, now: float) -> int | None:
        """Renew a lease. Returns its TTL; 0 = the lease does not exist.

        None = not certain yet, ask again. Either the lease has expired but is not revoked yet, and
        a new leader might extend it. Or it is renewed, but its checkpoint must be removed first.
        """
        if armed:
            failpoint("lease.before-renew")
        deadline = self._deadlines.get(lease_id)
        if deadline is None:
            return 0
        if deadline <= now:
            return None
        ttl = self._ttls[lease_id]
        self._set_deadline(lease_id, ttl, now + ttl)
        self._extended.discard(lease_id)
        if self._checkpoints.exists(lease_id):
            self._checkpoints.remove(lease_id)
            return None
        self.renewed += 1
        return ttl

    def remaining(self, lease_id: int, now: float) -> tuple[int, int]:
        """(whole seconds left, granted TTL); (-1, 0) = the lease does not exist."""
        deadline = self._deadlines.get(lease_id)
        if deadline is None:
            return -1, 0
        return max(0, math.floor(deadline - now)), self._ttls[lease_id]

    def due(self, now: float, count_max: int, being_revoked: Container[int] = ()) -> list[int]:
        """At most `count_max` expired leases that need a revocation, oldest deadline first."""
        self._expired_until = now
        ids: list[int] = []
        heap = self._heap
        while self._leading and heap and heap[0][0] <= now and len(ids) < count_max:
            _, lease_id = heapq.heappop(heap)
            deadline = self._deadlines.get(lease_id)
            if deadline is None or deadline > now:
                continue  # revoked or renewed
            if lease_id not in being_revoked:
                ids.append(lease_id)
            heapq.heappush(heap, (now + RETRY_SECONDS, lease_id))
        self.expired += len(ids)
        return ids

    def _set_deadline(self, lease_id: int, ttl: int, deadline: float) -> None:
        self._deadlines[lease_id] = deadline
        self._ttls[lease_id] = ttl
        heapq.heappush(self._heap, (deadline, lease_id))
        if len(self._heap) > 64 + 4 * len(self._deadlines):
            # Each renewal leaves an outdated entry; rebuilding keeps the heap bounded.
            self._rebuild_heap()

    def _rebuild_heap(self) -> None:
        self._heap = [(when, key) for key, when in self._deadlines.items()]
        heapq.heapify(self._heap)
