"""The steps of a replacement of all stores that act on the nodes and their files.

`NodePlacement` takes them for the nodes that the supervisor runs. A connected cluster has
`drivers.machines.placement.MachinePlacement` instead.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from contextlib import AbstractAsyncContextManager, nullcontext
from dataclasses import dataclass
from pathlib import Path
from typing import Final, Protocol

from conclave.cluster.engine.registry import NodeRegistry
from conclave.cluster.host.deadline import Deadline
from conclave.cluster.model.errors import ClusterError, WaitTimeout
from conclave.cluster.model.recovery import Replaced
from conclave.cluster.model.state import State
from conclave.cluster.settings.config import ClusterPaths
from conclave.cluster.stores import intent
from conclave.cluster.stores.contents.rescue import rescue
from conclave.cluster.stores.intent import Intent
from conclave.cluster.supervisor.supervisor import Supervisor
from conclave.cluster.supervisor.table import Node

START_MS: Final = 300_000


@dataclass(frozen=True, slots=True, kw_only=True)
class Actual:
    """The state of the stores and the nodes."""

    is_held: bool = False
    """No node runs, and none can start."""
    is_moved: bool = False
    """All new stores are in their places."""
    is_adopted: bool = False
    """The supervisor starts its nodes with the new stores and IDs."""
    is_ready: bool = False
    """A leader commits writes."""
    is_starting: bool = False
    """A node is starting."""
    is_hopeless: bool = False
    """The time is over, or too many nodes have failed for a quorum."""


class Placement(Protocol):
    """Each method can be repeated, and may raise `ClusterError` or `OSError`. Those with a body
    have nothing to do where the stores are on the supervisor's disk."""

    installs_at_start: bool
    """A new supervisor has installed the committed stores before it runs its event loop."""
    can_roll_back: bool = False
    """The stores are committed, but it is certain that no node has its new one yet."""

    # Before the commit.

    def readable(self, *, is_recovery: bool) -> AbstractAsyncContextManager[None]:
        """In the block, a job finds the store of each node in that node's directory."""
        return nullcontext()

    async def check_room(self, database_bytes: int) -> None:
        """Check that each node has the space for a new store, unless the job does that."""
        return

    async def deliver(self, folder: Path) -> None:
        """Bring the new stores in a scratch directory to where a rename installs them."""
        return

    async def stop(self) -> None:
        """Stop all nodes."""

    async def resume(self) -> None:
        """Start those that were running at the last `stop`, because they keep their stores."""

    # After it.

    def observe(self, wanted: Intent) -> Actual:
        """The state without `is_adopted` and `is_ready`."""

    async def move(self, wanted: Intent) -> None:
        """Set the old stores aside, and put the new ones into their places."""

    async def adopt(self, wanted: Intent) -> None:
        """Record the new IDs, and use them."""

    async def start(self) -> None:
        """Start all nodes. One that fails does not stop the others."""

    async def wait(self, is_over: Callable[[], bool]) -> list[str]:
        """Wait for the started nodes, with a limit. Returns warnings."""

    def tell_of_old(self, error: ClusterError, result: Replaced) -> None:
        """Add the place of the old data to an error."""


class NodePlacement(Placement):
    """The stores are on the supervisor's disk. Each process checks its store, so the starts need no
    inspection by the gate."""

    installs_at_start = True

    def __init__(self, supervisor: Supervisor, registry: NodeRegistry, paths: ClusterPaths) -> None:
        self._supervisor = supervisor
        self._registry = registry
        self._paths = paths
        self._is_late = False
        self._were_live: list[Node] = []

    async def stop(self) -> None:
        supervisor = self._supervisor
        self._were_live = [node for node in supervisor.nodes if node.live]
        async with supervisor.all_paused():
            for node in supervisor.nodes:
                if node.pid is not None:
                    await asyncio.to_thread(rescue, self._paths, node.name, node.pid)
            await supervisor.kill_all()

    async def resume(self) -> None:
        await asyncio.gather(*map(self._supervisor.start_quietly, self._were_live))

    def observe(self, wanted: Intent) -> Actual:
        supervisor, nodes = self._supervisor, self._supervisor.nodes
        have_failed = nodes.lacks_quorum and all(node.starts for node in nodes)
        return Actual(
            is_held=supervisor.stores_in_use and not any(node.live for node in nodes),
            is_moved=not intent.unmoved(self._paths, wanted),
            is_starting=any(node.state is State.STARTING for node in nodes),
            is_hopeless=self._is_late or have_failed,
        )

    async def move(self, wanted: Intent) -> None:
        await asyncio.to_thread(intent.move_stores, self._paths, wanted)

    async def adopt(self, wanted: Intent) -> None:
        await asyncio.to_thread(intent.record_ids, self._paths, wanted)
        self._registry.adopt(wanted.new, wanted.seed_digest)
        self._supervisor.nodes.renumber(dict(wanted.new.members), wanted.learners)

    async def start(self) -> None:
        self._is_late = False
        with self._registry.equal_stores():
            await asyncio.gather(*map(self._supervisor.start_quietly, self._supervisor.nodes))

    async def wait(self, is_over: Callable[[], bool]) -> list[str]:
        nodes = self._supervisor.nodes
        try:
            await self._supervisor.await_work(nodes, is_over, Deadline(START_MS), "start")
        except WaitTimeout:
            self._is_late = True
        return []

    def tell_of_old(self, error: ClusterError, result: Replaced) -> None:
        intent.tell_of_old(error, self._paths, result)
