"""The faults that are active on this member, as published by its supervisor in shared memory.

A *hit* is one occasion on which a fault has affected this member. The counts of hits go to the
status page, and the first hit of a fault is also reported as the event `fault.hit`.

A check without changes costs one read from memory. The *mesh*, the transport between members,
checks before each payload, so that a link can be cut between two of them. The supervisor also wakes
the member, which may have nothing to send. `node.faults.effects` passes the faults on to the mesh,
the disk, the clock and the client connections.
"""

from __future__ import annotations

from collections.abc import Callable
from threading import Lock
from time import monotonic_ns

from conclave.node.faults.schema import FAULTS_MAX, FaultSet, decode_faults
from conclave.transport.shared_memory.document import DocumentReader

CHECK_SECONDS = 0.01
"""Interval between calls of `tick` while faults are active."""


class ActiveFaults:
    """The active faults and the number of their hits."""

    def __init__(
        self,
        document: DocumentReader,
        hits: dict[int, int],
        publish: Callable[[dict[int, int]], None],
        report: Callable[..., None],
        clock_ns: Callable[[], int] = monotonic_ns,
    ) -> None:
        """Start without faults; `check` reads the published ones.

        Args:
            document: the shared memory with the published faults.
            hits: hits by fault ID before this member restarted. Updated in place.
            publish: shows the hits to the supervisor.
            report: sends an event to the supervisor.
            clock_ns: the host's monotonic clock, by which faults end.
        """
        self.hits = hits
        self._document = document
        self._publish = publish
        self._report = report
        self._clock_ns = clock_ns
        self._lock = Lock()
        self._subscribers: list[Callable[[FaultSet], None]] = []
        self.active: FaultSet = ()
        """All active faults of the cluster."""
        self._next_end_ns = 0
        """When the next fault ends by itself; 0 = none does."""
        self._published = sum(hits.values())

    def subscribe(self, update: Callable[[FaultSet], None]) -> None:
        """Call `update` with all active faults whenever they change."""
        self._subscribers.append(update)

    def check(self) -> None:
        """Start published faults, and end those whose time is over.

        Raises:
            msgspec.MsgspecError: the published bytes are invalid.
        """
        if self._document.changed():
            published = self._document.read()
            if published is not None:
                self.active = decode_faults(published)
                self._notify()
        elif self._next_end_ns and self._clock_ns() >= self._next_end_ns:
            self._notify()

    def tick(self) -> None:
        """Check for changes, and publish the hits if there are new ones."""
        self.check()
        if (total := sum(self.hits.values())) != self._published:
            self._published = total
            self.publish_hits()

    def hit(self, fault: int) -> None:
        """Count a hit: the fault has affected this member. Callable from any thread."""
        with self._lock:
            count = self.hits[fault] = self.hits.get(fault, 0) + 1
        if count == 1:
            self.publish_hits()
            self._report("fault.hit", fault=fault)

    def publish_hits(self) -> None:
        """Show the hits to the supervisor. They outlive this process. Callable from any thread."""
        with self._lock:
            self._publish(self.hits)

    def _notify(self) -> None:
        now_ns = self._clock_ns()
        self.active = tuple(f for f in self.active if not f.ends_ns or f.ends_ns > now_ns)
        self._next_end_ns = min((f.ends_ns for f in self.active if f.ends_ns), default=0)
        self._forget_old_hits()
        for update in self._subscribers:
            update(self.active)

    def _forget_old_hits(self) -> None:
        """Drop the hits of ended faults, oldest first, when the status page has no room for all."""
        with self._lock:
            ended = sorted(self.hits.keys() - {fault.id for fault in self.active})
            for fault in ended[: max(0, len(self.hits) - FAULTS_MAX)]:
                del self.hits[fault]
