"""Stops a cluster: its services, its last backup, and then its nodes."""

from __future__ import annotations

import asyncio
import os
import signal
import sys
from collections.abc import Iterable, Mapping
from contextlib import suppress
from typing import TYPE_CHECKING, Any

from conclave.cluster.daemon.core import Core
from conclave.cluster.daemon.handlers import Handlers
from conclave.cluster.model.errors import WaitTimeout
from conclave.cluster.model.state import LIVE
from conclave.cluster.supervisor.table import Node

if TYPE_CHECKING:
    from conclave.cluster.daemon.successor import Successor

KILL_TIMEOUT_MS = 5_000


class Shutdown:
    """The end of one cluster. Implements `cluster_commands.Stopper`."""

    def __init__(self, core: Core, handlers: Handlers) -> None:
        self._core = core
        self._handlers = handlers
        self._supervisor = core.supervisor
        self._config = core.config
        self._paths = core.paths
        self._stopping: asyncio.Task[None] | None = None
        self.stopped = asyncio.Event()
        self.wipe = core.config.ephemeral
        """Whether the data is deleted at the end."""
        self.failure: str | None = None
        """Why the cluster ends, if no command stopped it."""
        self.successor: Successor | None = None
        """The supervisor that `conclave connect` has asked for."""
        self.is_owned = False
        """Whether the end of another process stops the cluster."""

    def check_data(self) -> None:
        """Stop a cluster whose data directory was deleted. Its nodes would fail one by one, and the
        next `up` would start an empty cluster beside them."""
        paths, names = self._paths, [node.name for node in self._supervisor.nodes]
        if self._stopping is not None or paths.config.exists():
            return
        # A node may have created its log again to report its own end.
        if not any(set(paths.log(name).parent.glob("*")) - {paths.log(name)} for name in names):
            self.failure = (
                f"its data directory {paths.data} was deleted or moved while it was running"
            )
            sys.stderr.write(f"the cluster is stopping: {self.failure}\n")
            self._core.events.append("supervisor.failed", reason=self.failure)
            self.begin()

    async def check_wipe(self) -> None:
        """Raise `Conflict` if the data is the only copy of writes that should be backed up."""
        config = self._supervisor.config
        if (
            config.ephemeral
            or config.capabilities.follows_members
            or not (backups := self._handlers.backups.document())
        ):
            return
        if not await self._handlers.backups.flush(times=True):
            from conclave.cluster.backups import wipe

            wipe.check_running(config.name, self._paths.data, backups["directory"])

    async def shut_down(self, *, wipe: bool, timeout_ms: int) -> None:
        """Stop all nodes; the process ends after this returns. After the timeout, nodes are
        killed."""
        self.wipe = self.wipe or wipe
        await asyncio.shield(self.begin(timeout_ms))

    def expect_successor(self, wanted: Mapping[str, Any]) -> bool:
        """Return whether this process will launch it. Raises as `Successor`."""
        from conclave.cluster.daemon.successor import Successor  # few clusters need it

        self.successor = Successor(wanted, self._config)
        return self.is_owned

    def begin(self, timeout_ms: int = KILL_TIMEOUT_MS) -> asyncio.Task[None]:
        """Stop the cluster in the background, unless that has begun."""
        if self._stopping is None:
            self._stopping = asyncio.create_task(self._stop_all(timeout_ms))
        return self._stopping

    async def _stop_all(self, timeout_ms: int) -> None:
        self._handlers.diagnosis.flush()
        self._supervisor.health.record(False)
        self._core.events.append("cluster.stopping")
        self._supervisor.closing = True
        self._supervisor.faults.clear_all()
        nodes = self._own_nodes()
        await self._handlers.keys.close()
        await self._core.services.close(timeout_ms)
        pages = [node.page.status() for node in nodes]
        await self._handlers.backups.flush(times=True)
        try:
            if self._core.engine.leader_leaves_last:
                await self._stop_followers(timeout_ms)
            await asyncio.gather(*(self._supervisor.leave(node) for node in nodes if node.outside))
            for node in nodes:
                self._supervisor.stop(node, hand_over=False)
                if self._config.unsafe_no_fsync:  # nothing of the nodes is kept
                    node.send(signal.SIGKILL)
            await self._supervisor.until(
                self._all_down, timeout_ms, "waiting for all nodes to stop"
            )
        except WaitTimeout:
            for node in nodes:
                node.send(signal.SIGKILL)
            with suppress(WaitTimeout):
                await self._supervisor.until(
                    self._all_down, KILL_TIMEOUT_MS, "waiting for all nodes to exit"
                )
        if not self._config.ephemeral and os.path.exists(self._paths.data / "backups.json"):
            from conclave.cluster.backups import shortfall

            reached = max((page.revision for page in pages if page), default=0)
            shortfall.remember_shortfall(self._config.name, self._paths.data, reached)
        self.stopped.set()

    async def _stop_followers(self, timeout_ms: int) -> None:
        leader = self._supervisor.readiness.leadership.leader
        followers = [node for node in self._supervisor.nodes if node.name != leader]
        for node in followers:
            self._supervisor.stop(node, hand_over=False)
        await self._supervisor.until(
            lambda: not any(node.live for node in followers),
            timeout_ms,
            "waiting for the followers to stop",
        )

    def _all_down(self) -> bool:
        return all(node.state not in LIVE for node in self._own_nodes())

    def _own_nodes(self) -> Iterable[Node]:
        """The nodes that stop with the supervisor."""
        return () if self._config.capabilities.follows_members else self._supervisor.nodes
