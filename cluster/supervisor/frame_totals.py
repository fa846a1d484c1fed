"""Counts the frames that the nodes of a cluster have sent to each other, by transport: ZeroMQ or
shared memory."""

from __future__ import annotations

from collections.abc import Iterable

from conclave.node.metrics.status_page import NodeStatus, ReportedStatus
from conclave.transport.mesh.traffic import Via


class FrameTotals:
    """Sums that never decrease, although the counters of a node start at 0 with each process."""

    def __init__(self) -> None:
        self._totals = dict.fromkeys(Via, 0)
        self._counted: dict[int, NodeStatus] = {}  # by member

    def update(self, pages: Iterable[ReportedStatus | None]) -> dict[Via, int]:
        """Add what the status pages have gained since the last call, and return the sums."""
        for page in pages:
            if not isinstance(page, NodeStatus):
                continue
            before = self._counted.get(page.member_id)
            self._add(page, 1)
            if before is not None and before.incarnation == page.incarnation:
                self._add(before, -1)
            self._counted[page.member_id] = page
        return dict(self._totals)

    def _add(self, page: NodeStatus, sign: int) -> None:
        self._totals[Via.ZEROMQ] += sign * page.zeromq_frames
        self._totals[Via.SHARED_MEMORY] += sign * page.shared_memory_frames
