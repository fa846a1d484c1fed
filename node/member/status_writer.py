"""Keeps two descriptions of this member up to date: its entry in the member list, and its status
page.

The member list is replicated (`etcdctl member list`). If it lacks this member's name or URLs, they
are proposed through the log, again and again until the list shows them.

The status page is shared memory that the supervisor reads: role, term, indexes and latencies. It is
rewritten even if nothing has changed, because its age shows whether the process is paused.

Source: etcd server/etcdserver/server.go (publishV3).
"""

from __future__ import annotations

import time
from collections import deque
from collections.abc import Callable

from conclave.node.config import MemberSpec
from conclave.node.machine.answer import Answer
from conclave.node.machine.envelope import RequestKind
from conclave.node.machine.errors import Refusal
from conclave.node.member.facade import MemberFacade
from conclave.node.member.loop import Loop
from conclave.node.member.parts import Parts
from conclave.node.member.totals_meter import TotalsMeter
from conclave.node.metrics.counters import Samples
from conclave.node.metrics.status import ALARMS
from conclave.node.metrics.status_page import NodeStatus, StatusPage
from conclave.node.proto import rpc_pb2
from conclave.transport.mesh.traffic import Via

PAGE_INTERVAL_SECONDS = 0.05
"""Minimum time between two writes of the page. A new term or leader is written at once."""
UNCHANGED_INTERVAL_SECONDS = 0.35
"""Minimum time between two writes of the page while nothing changes."""
TOTALS_INTERVAL_SECONDS = 0.45
WRITE_MARKS_MAX = 1_000


class StatusWriter:
    def __init__(
        self,
        member: MemberFacade,
        loop: Loop,
        parts: Parts,
        page: StatusPage,
        spec: MemberSpec,
        constant_status: NodeStatus,
        report: Callable[[str], None],
        check_links: Callable[[int], None] = lambda leader: None,
        meter: TotalsMeter | None = None,
    ) -> None:
        """`constant_status` has the fields that never change: PID, IDs, start time.

        `report` is called with "published" once the member list shows this member. At this point,
        etcd says that it is ready. `check_links` is called with the leader. It checks the links
        that carry no heartbeats, or few, and records them on the page. Without `meter`, the page
        has no totals.
        """
        self._member = member
        self._loop = loop
        self._parts = parts
        self._page = page
        self._spec = spec
        self._peer_urls = spec.peer_urls or (f"unix://{spec.name}",)
        self._constant_status = constant_status
        self._report = report
        self._check_links = check_links
        self._meter = meter
        self._totals_at = 0.0
        self._write_marks: deque[tuple[int, float]] = deque()
        """Writes that are not on disk yet: the number of each, and when it was first seen."""
        self._publishing = False
        self._reported = False
        self._written_at = 0.0
        self._written_state: tuple[object, ...] = (0, 0, False)
        """The `state` of `tick` at the last write."""
        self._lateness = Samples()
        self._lateness_p99_ns = 0
        self._percentiles_at = 0.0
        self._write_times = (0.0, 0.0)

    def tick(self, now: float) -> None:
        """Write the page and propose the name, if they are due. Call it when the loop's state may
        have changed."""
        self._lateness.add(now, self._loop.timers.lateness_seconds)
        if now - self._percentiles_at > 1.0:
            self._percentiles_at = now
            self._lateness_p99_ns = int(self._lateness.percentiles(now)[1] * 1e9)
            self._write_times = self._member.write_times.percentiles(now)
        loop, disk = self._loop, self._parts.disk
        self._check_links(loop.leader)
        disk_wait = self._disk_wait_seconds(now)
        urgent = loop.term, loop.leader, self._parts.is_learner
        state = *urgent, loop.role, disk.applied, disk.durable_applied, disk_wait
        unchanged = state == self._written_state
        interval = UNCHANGED_INTERVAL_SECONDS if unchanged else PAGE_INTERVAL_SECONDS
        if now - self._written_at >= interval or urgent != self._written_state[:3]:
            self._written_at, self._written_state = now, state
            self._write_page(disk_wait)
            self._publish_name()
        if self._meter is not None and now - self._totals_at >= TOTALS_INTERVAL_SECONDS:
            self._totals_at = now
            self._page.publish_totals(self._meter.totals(now))

    def note_wakeup(self, late_seconds: float) -> None:
        """As `TotalsMeter.note_wakeup`."""
        if self._meter is not None:
            self._meter.note_wakeup(late_seconds)

    def _disk_wait_seconds(self, now: float) -> float:
        """Return a lower bound for the age of the oldest write that is not on disk. Sampling the
        queue here keeps the clock out of the write path."""
        disk, marks = self._parts.disk, self._write_marks
        durable, depth = disk.durable_write, disk.queue_depth()
        while marks and (not depth or marks[0][0] <= durable):
            marks.popleft()
        unmarked = depth and (not marks or marks[-1][0] < durable + depth)
        if unmarked and len(marks) < WRITE_MARKS_MAX:
            marks.append((durable + depth, now))
        return now - marks[0][1] if marks else 0.0

    def _publish_name(self) -> None:
        # Look even while a proposal is open: one that arrives in a snapshot is never answered.
        if not self._loop.leader or self._check_published() or self._publishing:
            return
        self._publishing = True
        spec = self._spec
        message = rpc_pb2.Member(
            ID=spec.id,
            name=spec.name,
            peerURLs=self._peer_urls,
            clientURLs=spec.client_urls,
        )
        self._member.propose(
            RequestKind.MEMBER_PUBLISH, message.SerializeToString(), self._on_publish_outcome
        )

    def _check_published(self) -> bool:
        """Whether the member list has this member's name and URLs. The first True is reported."""
        spec = self._spec
        for record in self._parts.machine.members():
            if record.id != spec.id:
                continue
            # Peer URLs with a port were set by a membership change, and publishing keeps them.
            peer_urls_ok = record.peer_urls == self._peer_urls or not record.in_directory
            if peer_urls_ok and (record.name, record.client_urls) == (spec.name, spec.client_urls):
                if not self._reported:
                    self._reported = True
                    self._report("published")
                return True
        return False

    def _on_publish_outcome(self, outcome: Answer | Refusal) -> None:
        self._publishing = False
        self._check_published()

    def _write_page(self, disk_wait_seconds: float) -> None:
        parts, constant_status = self._parts, self._constant_status
        core = parts.core.status()
        syncs = parts.disk.sync_figures()
        raised = {alarm.kind for alarm in parts.machine.alarms()}
        self._page.publish(
            NodeStatus(
                pid=constant_status.pid,
                member_id=constant_status.member_id,
                incarnation=constant_status.incarnation,
                started_at_ns=constant_status.started_at_ns,
                updated_at_ns=time.monotonic_ns(),
                role=int(core.role),
                term=core.term,
                leader=core.leader,
                is_learner=int(parts.is_learner),
                commit=core.commit,
                applied=core.applied,
                revision=parts.machine.revision,
                last_index=core.last_index,
                disk_wait_ns=int(disk_wait_seconds * 1e9),
                loop_lateness_p99_ns=self._lateness_p99_ns,
                sync_p99_ns=syncs.p99_us * 1000,
                alarms=sum({1 << (kind - 1) for kind in raised & ALARMS.keys()}),
                corrupt=int(parts.machine.corrupt),
                write_p50_ns=int(self._write_times[0] * 1e9),
                write_p99_ns=int(self._write_times[1] * 1e9),
                zeromq_frames=parts.mesh.counters.sent_via[Via.ZEROMQ],
                shared_memory_frames=parts.mesh.counters.sent_via[Via.SHARED_MEMORY],
            )
        )
