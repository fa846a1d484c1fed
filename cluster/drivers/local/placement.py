"""The steps of a replacement of all stores for the members that the supervisor runs."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Final

from conclave.cluster.engine.registry import NodeRegistry
from conclave.cluster.host.deadline import Deadline
from conclave.cluster.model.errors import ClusterError, WaitTimeout
from conclave.cluster.model.recovery import Replaced
from conclave.cluster.model.state import State
from conclave.cluster.settings.config import ClusterPaths
from conclave.cluster.stores import intent
from conclave.cluster.stores.contents.rescue import rescue
from conclave.cluster.stores.intent import Intent
from conclave.cluster.stores.next_step import Actual
from conclave.cluster.stores.placement import Placement
from conclave.cluster.supervisor.supervisor import Supervisor
from conclave.cluster.supervisor.table import Node

START_MS: Final = 300_000


class NodePlacement(Placement):
    """Each process checks its store, so the starts need no inspection."""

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
