"""Tracks the leader, the quorum and whether the cluster is ready.

Nodes report when they are elected or step down. The supervisor notes when a node ends, is paused or
is killed. The cluster is ready when, in addition, a write of the supervisor was committed in the
leader's term. `HealthMonitor.ready` adds the condition that the cluster still serves.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Coroutine

from conclave.cluster.faults.active import ActiveFaults
from conclave.cluster.host.event import EventLog
from conclave.cluster.model.document import Event
from conclave.cluster.model.state import State
from conclave.cluster.supervisor.leadership import Change, Leadership
from conclave.cluster.supervisor.table import Node, Table
from conclave.node.metrics.status_page import NodeStatus
from conclave.node.raft.ready import Role

Probe = Callable[[str], Awaitable[float]]
"""Commit a write through the member at an endpoint, retrying if needed; returns milliseconds."""
Spawn = Callable[[Coroutine[None, None, None]], asyncio.Task[None]]


class Readiness:
    """The leader and the quorum, derived from the nodes' reports. Each change appends an event."""

    def __init__(
        self, nodes: Table, events: EventLog, faults: ActiveFaults, probe: Probe, spawn: Spawn
    ) -> None:
        self.leadership = Leadership()
        self.election: Event = {}
        """The event of the latest election."""
        self.ready_term = 0
        """The latest term in which a write of the supervisor was committed."""
        self.was_ready = False
        self._nodes = nodes
        self._events = events
        self._faults = faults
        self._probe = probe
        self._spawn = spawn
        self._probing: asyncio.Task[None] | None = None
        self._quorum_up = False

    @property
    def ready(self) -> bool:
        """A quorum serves, a leader is known, and a write was committed in its term."""
        led = self.leadership.leader is not None and self.ready_term == self.leadership.term
        return led and self._nodes.voters_up >= self._nodes.quorum_needed

    def elected(self, node: Node, term: int) -> None:
        """Handle a node's report that it leads, and start the write that makes the cluster
        ready."""
        if node.kill_sent or not self._take_leader(node, term):
            return
        if self._probing is not None:
            self._probing.cancel()
        self._probing = self._spawn(self._commit_probe(node.name, node.direct_endpoint, term))

    def confirmed(self, node: Node, term: int) -> None:
        """Handle a linearizable read under a leader. It replaces the write, because a leader serves
        one only after it has committed an entry of its term."""
        if term < self.leadership.term:  # the cluster was restored from a snapshot
            self.leadership.term = 0
        if self._take_leader(node, term):
            self.ready_term, self.was_ready = term, True
            self._events.append("cluster.ready", leader=node.name, term=term)

    def _take_leader(self, node: Node, term: int) -> bool:
        """Record a leader; False = it is known already, or its term is over."""
        before = self._nodes.get(self.leadership.leader)
        if before is not None and before is not node and term > self.leadership.term:
            self.lost(before, f"{node.name} elected in term {term}")
        change = self.leadership.elected(node.name, term, self._events.now_ms())
        if change is not None:
            self._announce(change, node.name, term)
        return change is not None

    def lost(self, node: Node, cause: str, ago_ms: float = 0.0) -> None:
        """Record that a node has not led for `ago_ms`. Does nothing if it was not the leader."""
        if self.leadership.lost(node.name, self._events.now_ms() - ago_ms):
            # A stopped process explains the loss. Otherwise, name the node's injected faults.
            undisturbed = node.state is State.RUNNING and not node.kill_sent
            if undisturbed and (wrong := self._faults.summary(node.member_id)):
                cause += f" ({wrong})"
            late = {"ago_ms": round(ago_ms, 3)} if ago_ms else {}
            self._events.append(
                "leader.lost", node.name, term=self.leadership.term, cause=cause, **late
            )

    def update_quorum(self) -> None:
        """Update the quorum after a node was added, removed, or changed its state or vote."""
        up = self._nodes.voters_up >= self._nodes.quorum_needed
        if up != self._quorum_up:
            self._quorum_up = up
            kind = "quorum.regained" if up else "quorum.lost"
            nodes = self._nodes
            self._events.append(kind, up=nodes.voters_up, needed=nodes.quorum_needed)

    def reconcile(self, changed_at: int) -> None:
        """Correct the leader from the status pages of running nodes, in case a report was lost.

        A status page (a node's figures in shared memory) is written periodically, so it may be
        older than the node's last report. Such a page is ignored: it could show a leader that has
        just stepped down.

        Args:
            changed_at: log index of the last known membership change.
        """
        for node in self._nodes.serving:
            page = node.page.status()
            if node.child is None or not isinstance(page, NodeStatus) or page.pid != node.child.pid:
                continue
            if page.updated_at_ns < node.heard_ns:
                continue
            # An earlier page may predate a promotion that other members have reported.
            if page.applied >= max(1, changed_at):
                node.learner = bool(page.is_learner)
            if page.role == Role.LEADER:
                self.elected(node, page.term)
            elif page.term >= self.leadership.term:
                self.lost(node, f"{node.name} stepped down")
        self._follow_external_leader()
        if self._nodes.external_members:
            self.update_quorum()

    def _follow_external_leader(self) -> None:
        """Detect a leader that the supervisor did not start, from the nodes that follow it. It is
        named by its member ID."""
        external_members, leader, endpoint, term = self._nodes.external_members, "", "", 0
        for node in self._nodes.serving if external_members else ():
            page = node.page.status()
            if page is not None and page.leader in external_members and page.term > term:
                leader, endpoint, term = f"{page.leader:x}", node.direct_endpoint, page.term
        before, now_ms = self.leadership.leader, self._events.now_ms()
        if before not in (None, leader) and before not in self._nodes:
            self.leadership.lost(str(before), now_ms)
            self._events.append("leader.lost", before, term=self.leadership.term, cause="left")
        if leader and (change := self.leadership.elected(leader, term, now_ms)):
            self._announce(change, leader, term)
            self._probing = self._spawn(self._commit_probe(leader, endpoint, term))

    def _announce(self, change: Change, leader: str, term: int) -> None:
        event = self._events.append(f"leader.{change}", leader, term=term)
        if change == "elected":
            self.election = event

    async def _commit_probe(self, leader: str, endpoint: str, term: int) -> None:
        """Commit a write under a new leader. Only then is the cluster ready."""
        ms = await self._probe(endpoint)
        if not self.was_ready:
            await self._names_published()
        if self.leadership.term == term and self.leadership.leader == leader:
            self.ready_term, self.was_ready = term, True
            self._events.append("cluster.ready", leader=leader, term=term, ms=round(ms, 3))

    async def _names_published(self) -> None:
        """Wait about 5 s at most until the running nodes have published their names. Before that,
        they do not count as started, and a membership change would be refused."""
        for _ in range(1_000):
            if all(node.published for node in self._nodes.serving):
                return
            await asyncio.sleep(0.005)
