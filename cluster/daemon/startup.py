"""Starts all nodes and reports progress to the launcher, such as `conclave up`.

    the zygote forks a node → nodes serve → a leader is elected → a write is committed = ready

The zygote is the process that has the nodes' modules loaded.

A node that fails to start does not stop the others. With a quorum the cluster is ready, and
`status` shows the rest. Without a quorum the launch fails.
"""

from __future__ import annotations

import asyncio
import json
import os
import select
import time
from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from conclave.cluster.host.deadline import Deadline
from conclave.cluster.host.log_file import last_lines
from conclave.cluster.management.boundary import Boundary
from conclave.cluster.model.document import StatusDocument
from conclave.cluster.model.errors import ClusterError, StartFailed, Stopping
from conclave.cluster.model.hints import Hint, command
from conclave.cluster.model.state import DOWN, State
from conclave.cluster.supervisor import catching_up
from conclave.cluster.supervisor.status import recovery_hint
from conclave.cluster.supervisor.supervisor import Supervisor
from conclave.cluster.supervisor.table import Node
from conclave.progress import Step

TIMEOUT_MS = 600_000
"""Limits the waits if there is no launcher. A launcher has a shorter timeout of its own."""
LOG_TAIL_LINES = 5
QUORUM_CHECK_S = 1.5
LEADERLESS_S = 3.0
"""After this time without a leader, report the external members that do not run."""
NOT_STARTED = (
    "it was added with etcdctl and is not running; start it with the settings that etcdctl printed"
)


class ProgressPipe:
    """Writes JSON lines to the launcher, which may end at any time."""

    def __init__(self, descriptor: int | None, boundary: Boundary) -> None:
        self._boundary = boundary
        self._descriptor = descriptor

    def report(self, phase: str, ms: float, **facts: Any) -> None:
        """Report that a phase is complete."""
        self._write({"phase": phase, "ms": round(ms, 3), **facts})

    def step(self, step: Step) -> None:
        """Report progress within a phase, unless a paused launcher has let the pipe fill up."""
        if self._descriptor is not None:
            poller = select.poll()
            poller.register(self._descriptor, select.POLLOUT)
            if poller.poll(0):
                self._write({"step": step})

    def fail(self, error: ClusterError) -> None:
        """Report that the launch has failed, as the last line."""
        self._write({"error": self._boundary.document(error)})

    @contextmanager
    def watching_launcher(self, on_gone: Callable[[], None]) -> Iterator[None]:
        """Call `on_gone` if the launcher stops waiting during the block."""
        if self._descriptor is None:
            yield
            return
        loop, watched = asyncio.get_running_loop(), os.dup(self._descriptor)

        def notice() -> None:
            loop.remove_reader(watched)
            on_gone()

        loop.add_reader(watched, notice)  # a pipe without a reader reports an error
        try:
            yield
        finally:
            loop.remove_reader(watched)
            os.close(watched)

    def close(self) -> None:
        if self._descriptor is not None:
            os.close(self._descriptor)
            self._descriptor = None

    def _write(self, document: dict[str, Any]) -> None:
        content = json.dumps(document).encode() + b"\n"
        try:
            while content and self._descriptor is not None:
                content = content[os.write(self._descriptor, content) :]
        except BrokenPipeError:
            self.close()


class Startup:
    """One start of the cluster. Times are seconds of the monotonic clock."""

    def __init__(
        self,
        supervisor: Supervisor,
        progress: ProgressPipe,
        log_path: Callable[[str], Path],
        launched_at: float,
        missing: Callable[[], Awaitable[list[int]]],
    ) -> None:
        """`missing` returns the members that do not run and that the supervisor does not start."""
        self._missing = missing
        self._supervisor = supervisor
        self._progress = progress
        self._log_path = log_path
        self._launched_at = launched_at
        self._phase_began = launched_at
        self._deadline = Deadline(TIMEOUT_MS)

    async def seed(self, creating: Awaitable[None]) -> None:
        """Wait for the stores of a cluster that starts from a snapshot, as a phase of its own."""
        await creating
        self._report_phase("snapshot")
        self._deadline = Deadline(TIMEOUT_MS)

    async def run(self, status: Callable[[], StatusDocument]) -> None:
        """Start all nodes and wait until a write is committed.

        Raises:
            StartFailed: fewer nodes than a quorum came up.
        """
        nodes = self._supervisor.nodes
        with self._deadline.following(), catching_up.reporting(nodes, nodes):
            await self._run(status)

    async def _run(self, status: Callable[[], StatusDocument]) -> None:
        await self._start_nodes()
        leadership = self._supervisor.readiness.leadership
        reporting = asyncio.create_task(self._report_missing_members())
        try:
            await self._supervisor.until(
                lambda: leadership.leader is not None or self._supervisor.readiness.ready,
                self._deadline,
                "leader",
            )
        finally:
            reporting.cancel()
        self._report_phase("leader", node=leadership.leader, term=leadership.term)
        await self._supervisor.until(
            lambda: self._supervisor.readiness.ready, self._deadline, "waiting for the first write"
        )
        await self._await_contact()
        await self._await_replay()
        reasons = self._supervisor.health.look()["reasons"]
        self._report_phase("write", alarms=[r["text"] for r in reasons if r["code"] == "alarm"])
        ms = (time.monotonic() - self._launched_at) * 1e3
        self._progress.report("ready", ms, status=status())

    async def _await_contact(self) -> None:
        """Wait briefly until all running nodes are connected, so that the cluster is healthy when
        `up` returns. Wait longer while it is not even seen to serve."""
        health, nodes = self._supervisor.health, self._supervisor.nodes
        deadline = time.monotonic() + health.limits.commit_ms / 1e3
        while time.monotonic() < deadline and not health.ready():
            await asyncio.sleep(0.005)
        deadline = time.monotonic() + health.limits.contact_ms / 1e3
        while time.monotonic() < deadline and any(
            reason["code"] == "cut"
            or (reason["code"] in ("silent", "out-of-touch") and reason["member"] in nodes.names)
            for reason in health.look()["reasons"]
        ):
            await asyncio.sleep(0.005)

    async def _await_replay(self) -> None:
        """Wait briefly until the leader's status page includes its old log, which may raise an
        alarm. The page may date from the election, which has added one entry."""
        supervisor = self._supervisor
        leader = supervisor.nodes.get(supervisor.readiness.leadership.leader)
        if leader is None or (page := leader.page.status()) is None:
            return
        old_index = page.last_index - 1
        deadline = time.monotonic() + supervisor.health.limits.contact_ms / 1e3
        while time.monotonic() < deadline and page and page.applied < old_index:
            await asyncio.sleep(0.005)
            page = leader.page.status()

    async def _report_missing_members(self) -> None:
        await asyncio.sleep(LEADERLESS_S)
        for member in await self._missing():
            self._progress.report("node-failed", 0.0, node=f"member {member:x}", reason=NOT_STARTED)

    async def _start_nodes(self) -> None:
        nodes = list(self._supervisor.nodes)
        starting = [asyncio.create_task(self._start_node(node)) for node in nodes]
        await self._supervisor.until(
            # A node that could not be forked is down without an exit.
            lambda: (
                any(node.child for node in nodes)
                or all(node.starts and node.state in DOWN for node in nodes)
            ),
            self._deadline,
            "zygote",
        )
        self._report_phase("zygote")
        await self._await_starts(starting)
        serving = self._supervisor.nodes.voters_up
        if serving < self._supervisor.nodes.quorum_needed:
            raise self._failure(nodes, serving)
        self._report_phase("nodes")

    async def _await_starts(self, starting: list[asyncio.Task[None]]) -> None:
        """Wait until each node serves or has exited. Without a quorum, a real etcd does neither."""
        waiting, checks_failed = set(starting), 0
        try:
            while waiting and checks_failed < 2:
                done, waiting = await asyncio.wait(waiting, timeout=QUORUM_CHECK_S)
                await asyncio.gather(*done)
                checks_failed = checks_failed + 1 if self._supervisor.nodes.lacks_quorum else 0
        finally:
            for task in waiting:
                task.cancel()

    async def _start_node(self, node: Node) -> None:
        try:
            await self._supervisor.start(node)
        except StartFailed as error:
            self._progress.report("node-failed", 0.0, node=node.name, reason=error.message)
            return
        except Stopping:  # the whole start is being cancelled
            return
        await self._supervisor.until(
            lambda: node.state is not State.STARTING,
            self._deadline,
            f"waiting for {node.name} to start",
        )
        ms = self._supervisor.events.now_ms() - node.started_ms
        if node.state in DOWN:
            self._progress.report("node-failed", ms, node=node.name, reason=_reason(node))
        else:
            self._progress.report("node", ms, node=node.name)

    def _report_phase(self, name: str, **facts: Any) -> None:
        now = time.monotonic()
        self._progress.report(name, (now - self._phase_began) * 1e3, **facts)
        self._phase_began = now

    def _failure(self, nodes: list[Node], serving: int) -> StartFailed:
        failed = [node for node in nodes if node.state in DOWN]
        reasons = {node.name: _reason(node) for node in failed}
        tails = {
            node.name: last_lines(self._log_path(node.name), LOG_TAIL_LINES) for node in failed
        }
        text = ", ".join(f"{name} exited ({reason})" for name, reason in reasons.items())
        needed = self._supervisor.nodes.quorum_needed
        return StartFailed(
            f"{serving} of {len(nodes)} nodes are serving, {needed} needed: {text}",
            hint=recovery_hint(self._supervisor) or self._hint_for(failed),
            data={"reasons": reasons, "log": tails},
        )

    def _hint_for(self, failed: list[Node]) -> Hint:
        if not failed:
            return command("doctor")
        hint = Hint(failed[0].exit_cause.relaunch or command("logs", failed[0].name))
        config = self._supervisor.config
        # No exit code of a real etcd tells that its data is corrupt.
        if config.engine == "etcd" and config.capabilities.runs_members:
            return Hint(hint, "; if its data is corrupt: ", command("recover"))
        return hint


def _reason(node: Node) -> str:
    if node.exit is None:
        return "could not be forked"
    how = node.exit["signal"] or f"exit {node.exit['code']}"
    return ": ".join(filter(None, (f"{node.exit['reason']}, {how}", node.exit["detail"])))
