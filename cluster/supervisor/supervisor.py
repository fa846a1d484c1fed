"""Manages the node processes of a cluster. It is the only writer of the process table.

Everything runs on one event loop. An exit (pidfd), a report (pipe), a command (socket) or a timer
changes the table, appends an event and wakes the waiting commands. Blocking work, such as forks and
test writes, runs in threads.

The supervisor takes no part in consensus. It learns about a node in two ways:
- A *report* is a JSON line on a pipe. It arrives within a millisecond, but is lost if the pipe is
  full.
- The *status page* holds the node's figures in shared memory, and is always available. So `tick`
  regularly corrects the supervisor's view from the pages.
"""

from __future__ import annotations

import asyncio
import signal
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass
from functools import partial
from typing import Any

from conclave.cluster.faults.active import ActiveFaults
from conclave.cluster.faults.fault import InjectedFault
from conclave.cluster.host.deadline import Deadline
from conclave.cluster.host.event import EventLog
from conclave.cluster.host.installation import OWN
from conclave.cluster.host.refusal import limit_behind, with_limit
from conclave.cluster.members.rules.inspection import Inspection
from conclave.cluster.model.document import Exit, HealthDocument
from conclave.cluster.model.errors import Conflict, WaitTimeout
from conclave.cluster.model.hints import command
from conclave.cluster.model.state import State
from conclave.cluster.process import backup_credentials
from conclave.cluster.process.process import Processes, exit_document
from conclave.cluster.process.restart_policy import Decision, decide
from conclave.cluster.process.throttle import Throttle
from conclave.cluster.process.zygote import ForkedChild
from conclave.cluster.settings.config import ClusterConfig
from conclave.cluster.supervisor.catching_up import reporting
from conclave.cluster.supervisor.exit_cause import NOTHING, cause_of
from conclave.cluster.supervisor.health import obstacles
from conclave.cluster.supervisor.health_monitor import Concerns, HealthMonitor, RemoteView
from conclave.cluster.supervisor.memory import MemoryKills
from conclave.cluster.supervisor.readiness import Probe, Readiness
from conclave.cluster.supervisor.table import Node, Table
from conclave.node.faults.schema import DOWN

TICK_S = 0.05
QUIET_TICK_S = 1.0
"""The interval while the cluster is ready and no command waits. Nodes report changes at once."""
MEMORY_POLL_S = 1.0
HEARTBEATS_MS_MAX = 2_000.0
"""The longest wait for the heartbeats that show whether a limit is met now."""
END_MS = 10_000
LAG_WINDOW_TICKS = 20
OUTSIDE_START_MS = 90_000
"""Extra start time for a member that others run, for its start command and a large database."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Hooks:
    """The calls from the supervisor to the layers above it. The defaults are for a supervisor
    without an engine, services or operations."""

    fork: Callable[[str], Awaitable[ForkedChild]]
    """Fork the named node from the zygote. Raises `StartFailed` if the zygote failed.
    `daemon.core.Core._fork` provides it."""
    probe: Probe
    post_faults: Callable[[bytes], object] = lambda _: None
    check_supported: Callable[[InjectedFault], object] = lambda _: None
    service_pid: Callable[[str], int] = lambda _: DOWN
    """These three are the arguments of `ActiveFaults`."""
    await_stores: Callable[[], Awaitable[None]] | None = None
    """Wait until a cluster that starts from a snapshot has its stores."""
    on_spawned: Callable[[Node], object] = lambda _: None
    """Called for each new process of a target's member."""
    on_removed: Callable[[Node], object] = lambda _: None
    """Called when a node was removed from the cluster, by conclave or by etcdctl.
    `drivers.local.provisioner.Retirement.retire` provides it."""
    concerns: Callable[[], Concerns] = Concerns
    """`daemon.handlers.Handlers.concerns` provides it. It only reads."""
    store_fault: Callable[[Node], str] = lambda _: ""
    """That of the engine."""


class Supervisor(Processes[Node]):
    """The nodes of one cluster."""

    kind = "node"
    ready_word = "serving"

    def __init__(
        self,
        config: ClusterConfig,
        nodes: Iterable[Node],
        events: EventLog,
        hooks: Hooks,
        remote: RemoteView | None = None,
    ) -> None:
        """`remote` is the view of a connected cluster; None = the cluster is not one."""
        super().__init__(events)
        self.config = config
        backup_credentials.withhold_for(config.backup_to)
        self.nodes = Table(nodes)
        self._hooks = hooks
        self.faults = ActiveFaults(
            events,
            self._publish_faults,
            self.nodes.fault_hits,
            hooks.check_supported,
            hooks.service_pid,
        )
        self.readiness = Readiness(self.nodes, events, self.faults, hooks.probe, self._spawn)
        self.health = HealthMonitor(
            config,
            self.nodes,
            self.readiness,
            events,
            self.faults.slowest_clock_rate,
            hooks.concerns,
            remote,
        )
        self.loop_lag_ms = 0.0
        self.changed_at = 0
        """The log index of the last known membership change."""
        self.joining: str | None = None
        """The node whose member is being added. Members report that before its ID is known here."""
        self.stores_in_use = False
        """A recovery or a restore reads or moves the stores, so no node may start."""
        self._memory = MemoryKills()
        events.follow(Throttle(self.nodes.get, self.faults.cpu_share).on_event)

    def use(self, config: ClusterConfig) -> None:
        """Take the settings that `up --rolling` has changed."""
        self.config = config
        backup_credentials.withhold_for(config.backup_to)
        self.health.use(config)

    def _publish_faults(self, document: bytes) -> None:
        self._hooks.post_faults(document)
        for node in self.nodes:
            if node.child is not None:
                node.child.notify()

    # Membership.

    def admit(self, node: Node) -> None:
        """Add a node to the table."""
        self.nodes.admit(node)
        self.readiness.update_quorum()

    def dismiss(self, node: Node) -> None:
        """Remove a node, whose process has ended, from the table."""
        node.cancel_timers()
        node.removed = True
        self.faults.forget(node.member_id)
        self.nodes.dismiss(node)
        self.readiness.update_quorum()

    def _members_changed(self, kind: str, report: dict[str, Any]) -> None:
        """Handle a membership change. Every member reports it; the first report counts. For a
        real etcd, the observer of the leader reports all "members" instead."""
        if kind == "members":
            self.nodes.take_members(dict(report["learners"]))
            self.readiness.update_quorum()
            return
        index = int(report.get("index", 0))
        if index <= self.changed_at:
            return
        self.changed_at = index
        member_id = int(str(report.get("member", "0")), 16)
        name = self.nodes.name_of(member_id)
        self.events.append(
            kind, name or (self.joining if report.get("learner") else None), **report
        )
        node = self.nodes.get(name)
        if node is None:
            self.nodes.external_members.pop(member_id, None)
            if kind != "member.removed":
                self.nodes.external_members[member_id] = bool(report.get("learner"))
            self.readiness.update_quorum()
        if node is not None and kind == "member.promoted":
            node.learner = False
            self.readiness.update_quorum()
        if node is not None and kind == "member.removed":
            self._hooks.on_removed(node)

    def rewind(self, changed_at: int) -> None:
        """Forget terms and log indices, because all members start again with an earlier state.

        Args:
            changed_at: value of the attribute when that state was saved.
        """
        self.changed_at = changed_at
        self.readiness.leadership.term = self.readiness.ready_term = 0

    # Processes.

    async def start(self, process: Node) -> None:
        if self._hooks.await_stores is not None:
            await self._hooks.await_stores()
        self.check_stores_free()
        await super().start(process)

    def note_inspection(self, name: str, found: Inspection) -> None:
        """Keep the inspection of a node that does not serve, for its next step."""
        node = self.nodes.get(name)
        if node is not None and (not node.live or node.state is State.UNKNOWN):
            node.inspection = found

    def note_external_start(self, name: str) -> None:
        """A member of a connected cluster is being started. That has failed until it responds."""
        if node := self.nodes.get(name):
            node.failures, node.inspection = node.failures + 1, None
        self.events.append("node.starting", name)

    def check_stores_free(self) -> None:
        """Raise `Conflict` if no node may start, because all stores are being replaced."""
        if self.stores_in_use:
            raise Conflict(
                "a recovery or a restore is unfinished",
                hint=command("recover").on(self.config.name),
            )

    @asynccontextmanager
    async def all_paused(self) -> AsyncIterator[None]:
        """Pause all nodes for a block that reads their files. Their states do not change."""
        nodes = list(self.nodes)
        try:
            for node in nodes:
                node.send(signal.SIGSTOP)
            for node in nodes:
                await node.suspended()
            yield
        finally:
            for node in nodes:
                if node.state is not State.PAUSED:  # by a command
                    node.send(signal.SIGCONT)

    async def kill_all(self) -> None:
        """End all nodes at once, without a restart.

        Raises:
            WaitTimeout: one has not exited.
        """
        for node in self.nodes:
            node.send(signal.SIGKILL)  # first, because `stop` resumes a paused node
            self.stop(node, hand_over=False)
        await self.until(
            lambda: not any(node.live for node in self.nodes),
            END_MS,
            "waiting for all nodes to exit",
        )

    async def await_work(
        self, nodes: Iterable[Node], done: Callable[[], bool], deadline: Deadline, what: str
    ) -> None:
        """Wait for a condition that needs nodes to start or to catch up, and report their progress.

        Raises:
            WaitTimeout: with the obstacles that `health` knows.
        """
        try:
            with deadline.following(), reporting(nodes, self.nodes):
                await self.until(done, deadline, what)
        except WaitTimeout as error:
            raise WaitTimeout(self.with_obstacles(error.message)) from None

    async def measured_health(self, limit_ms: float | None, since_ns: int) -> HealthDocument:
        """The health. With a limit on heartbeat latency, wait for heartbeats after `since_ns`."""
        if limit_ms is None:
            return self.health.look()
        look = partial(self.health.look_with_limit, limit_ms, since_ns)
        with suppress(WaitTimeout):
            await self.until(lambda: look()[1], HEARTBEATS_MS_MAX, "heartbeats")
        return look()[0]

    def with_obstacles(self, message: str) -> str:
        """Add the likely causes to the message of a timeout."""
        return "; ".join([message, *(each["text"] for each in obstacles(self.health.look()))])

    async def _until_started(self, process: Node, started: Callable[[], bool], what: str) -> None:
        # A real etcd serves only with a quorum, so it may wait for the work of the others.
        nodes = [node for node in self.nodes if node is process or node.state is State.STARTING]
        await self.await_work(nodes, started, Deadline(self._start_timeout_ms(process)), what)

    def _start_timeout_ms(self, process: Node) -> float:
        usual_ms = super()._start_timeout_ms(process)
        return process.start_wait_ms + OUTSIDE_START_MS if process.outside else usual_ms

    async def _fork(self, process: Node) -> ForkedChild:
        return await self._hooks.fork(process.name)

    def _changed(self, process: Node, change: str, facts: dict[str, Any]) -> None:
        node, cause = process, ""
        match change:
            case "starting":
                node.kill_sent, node.exit_cause, node.refusal = False, NOTHING, ""
                node.has_served, node.store_fault, node.inspection = False, "", None
            case "stopping":
                self.faults.resumed(node.name)
            case "signalled" if facts["signal"] == signal.SIGKILL.name:
                # Now, not when its exit is known: another node may lead before that.
                node.kill_sent, cause = True, "killed"
            case "paused":
                self.faults.paused(node.name, node.member_id, facts["for_ms"])
                cause = "paused"
            case "resumed":
                node.heard_ns = time.monotonic_ns()
                self.faults.resumed(node.name)
            case "exited":
                self.faults.resumed(node.name)
                cause = facts["reason"]
            case "backoff":
                node.exit_cause = NOTHING  # the restart makes the hint obsolete
        if cause:
            self.readiness.lost(node, f"{node.name} {cause}")
        self.readiness.update_quorum()

    def _take_report(self, process: Node, kind: str, report: dict[str, Any]) -> None:
        node = process
        match kind:
            case "serving":
                node.has_served = True
                self._ready(node, **report)
            case "leader.elected":
                node.heard_ns = time.monotonic_ns()
                self.readiness.elected(node, int(report.get("term", 0)))
            case "raft.stepdown":
                node.heard_ns = time.monotonic_ns()
                self.events.append(kind, node.name, **report)
                self.readiness.lost(node, f"{node.name} stepped down")
            case "published":
                node.published = True
            case "status.refusal":
                node.refusal = str(report["reason"])
            case "stopping":
                return  # already recorded by `stop`
            case "spawned" if node.outside:
                node.program = report["pid"]
                self._hooks.on_spawned(node)
            case "ended" if node.outside:
                node.exit_status, node.exit_message = report["status"], str(report["reason"])
            case "refused" | "quarantined" | "storage_failed" | "invariant" | "removed":
                self._gave_up(node, kind, report)
            case "fault.hit":
                self.faults.on_hit(int(report.get("fault", 0)))
            case "member.added" | "member.promoted" | "member.removed" | "members":
                self._members_changed(kind, report)
            case _:
                self.events.append(kind, node.name, **report)

    def _gave_up(self, node: Node, kind: str, report: dict[str, Any]) -> None:
        """Handle a node's report of why it exits."""
        node.exit_message = with_limit(str(report.get("reason", "")))
        self.events.append(f"node.{kind}", node.name, **report)
        if kind == "removed":
            self._hooks.on_removed(node)

    def _exit(self, process: Node, status: int) -> Exit:
        if not process.expected_exit:
            limit = limit_behind(process.exit_message)
            cause = cause_of(
                status,
                process.name,
                memory_ran_out=self._memory.ran_out(),
                failpoint=self.faults.can_kill(process.member_id),
                limit=limit.option if limit is not None else "",
                installation=OWN.change(),
            )
            # The hint may have `down`, which deletes the data of an ephemeral cluster.
            hint = cause.hint.on(self.config.name, is_ephemeral=self.config.ephemeral)
            process.exit_cause = cause._replace(hint=hint)
            process.exit_message = process.exit_message or cause.cause
            if not process.has_served:  # a member that crashes at work may start again
                process.store_fault = self._hooks.store_fault(process)
        return exit_document(status, process.expected_exit, process.exit_message)

    def _decide(self, process: Node, status: int, failures: int, *, killed: bool) -> Decision:
        return decide(self.config.restart_policy, status, failures, killed=killed)

    async def tick(self) -> None:
        """Compare with the status pages and measure the event loop's lateness, until cancelled."""
        loop = asyncio.get_running_loop()
        lags = [0.0] * LAG_WINDOW_TICKS
        turn, looked_at = 0, loop.time()
        while True:
            steady = self.readiness.ready and not self._waiting and not self.nodes.external_members
            pause_s = QUIET_TICK_S if steady else TICK_S
            due = loop.time() + pause_s
            await asyncio.sleep(pause_s)
            lags[turn % LAG_WINDOW_TICKS] = (loop.time() - due) * 1e3
            turn += 1
            if loop.time() - looked_at >= MEMORY_POLL_S:
                looked_at = loop.time()
                self._memory.look()
            self.loop_lag_ms = max(lags)
            self.readiness.reconcile(self.changed_at)
            self._wake()
