"""Publishes a member's name and URLs to the cluster, and its figures on its status page.

The name and URLs are proposed through the log if the roster does not show them. If that fails, the
next call tries again. The page is written even if nothing has changed: its age shows whether the
member is paused.

Source: etcd server/etcdserver/server.go (publishV3).
"""

from __future__ import annotations

import time
from collections.abc import Callable

from conclave.node.config import MemberSpec
from conclave.node.machine.answer import Answer
from conclave.node.machine.envelope import RequestKind
from conclave.node.machine.errors import Refusal
from conclave.node.member.facade import MemberFacade
from conclave.node.member.loop import Loop
from conclave.node.member.parts import Parts
from conclave.node.metrics.counters import Samples
from conclave.node.metrics.status import ALARMS
from conclave.node.metrics.status_page import NodeStatus, StatusPage
from conclave.node.proto import rpc_pb2
from conclave.transport.mesh.traffic import Via

PAGE_INTERVAL_SECONDS = 0.05
"""The page is written at most this often, and when there is a new leader."""
QUIET_INTERVAL_SECONDS = 0.35
"""The page is written at most this often if nothing has changed."""


class StatusWriter:
    """Keeps the roster and the status page up to date."""

    def __init__(
        self,
        member: MemberFacade,
        loop: Loop,
        parts: Parts,
        page: StatusPage,
        spec: MemberSpec,
        fixed: NodeStatus,
        report: Callable[[str], None],
    ) -> None:
        """`fixed` has the values that do not change: PID, IDs, start time. `report` receives
        "published" once there is a leader and the roster shows this member; etcd calls that
        ready."""
        self._member = member
        self._loop = loop
        self._parts = parts
        self._page = page
        self._spec = spec
        self._peer_urls = spec.peer_urls or (f"unix://{spec.name}",)
        self._fixed = fixed
        self._report = report
        self._publishing = False
        self._in_roster = False
        self._written_at = 0.0
        self._written: tuple[object, ...] = (0, 0)
        """What the page shows of the state: first the term and the leader."""
        self._lateness = Samples()
        self._lateness_p99_ns = 0
        self._lateness_since = 0.0
        self._write_times = (0.0, 0.0)

    def tick(self, now: float) -> None:
        """Publish if it is due. Call it at news of the loop."""
        self._lateness.add(now, self._loop.timers.lateness_seconds)
        if now - self._lateness_since > 1.0:
            self._lateness_since = now
            self._lateness_p99_ns = int(self._lateness.percentiles(now)[1] * 1e9)
            self._write_times = self._member.write_times.percentiles(now)
        loop, disk = self._loop, self._parts.disk
        state = loop.term, loop.leader, loop.role, disk.applied, disk.durable_applied
        quiet = state == self._written
        interval = QUIET_INTERVAL_SECONDS if quiet else PAGE_INTERVAL_SECONDS
        if now - self._written_at >= interval or state[:2] != self._written[:2]:
            self._written_at, self._written = now, state
            self._write_page()
            self._publish_name()

    def _publish_name(self) -> None:
        if self._publishing or not self._loop.leader or self._is_published():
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
            RequestKind.MEMBER_PUBLISH, message.SerializeToString(), self._published
        )

    def _is_published(self) -> bool:
        """Whether the roster shows this member as it is. The first time, report it."""
        spec = self._spec
        for record in self._parts.machine.members():
            if record.id != spec.id:
                continue
            # Peer URLs with a port come from a membership change. Only another one may change them.
            known = record.peer_urls == self._peer_urls or not record.in_directory
            if known and (record.name, record.client_urls) == (spec.name, spec.client_urls):
                if not self._in_roster:
                    self._in_roster = True
                    self._report("published")
                return True
        return False

    def _published(self, outcome: Answer | Refusal) -> None:
        self._publishing = False
        self._is_published()

    def _write_page(self) -> None:
        parts, fixed = self._parts, self._fixed
        core = parts.core.status()
        syncs = parts.disk.sync_figures()
        raised = {alarm.kind for alarm in parts.machine.alarms()}
        self._page.publish(
            NodeStatus(
                pid=fixed.pid,
                member_id=fixed.member_id,
                incarnation=fixed.incarnation,
                started_at_ns=fixed.started_at_ns,
                updated_at_ns=time.monotonic_ns(),
                role=int(core.role),
                term=core.term,
                leader=core.leader,
                is_learner=int(parts.is_learner),
                commit=core.commit,
                applied=core.applied,
                last_index=core.last_index,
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
