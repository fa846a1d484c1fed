"""The driver for the members of a drill's target.

An attendant runs the commands, and undoes each fault, also after the supervisor has died. Such a
start cannot ask the gate. It runs the guard from the drill's first inspection instead.
"""

from __future__ import annotations

import asyncio

from conclave.cluster.drivers.local.driver import SupervisedDriver
from conclave.cluster.drivers.machines.inspector import Inspectors
from conclave.cluster.engine.target import TargetEngine
from conclave.cluster.members.rules.inspection import Inspection
from conclave.cluster.model.hints import command
from conclave.cluster.model.state import State
from conclave.cluster.settings.config import ClusterPaths
from conclave.cluster.supervisor.supervisor import Supervisor


class TargetDriver(SupervisedDriver):
    def __init__(self, supervisor: Supervisor, engine: TargetEngine, paths: ClusterPaths) -> None:
        super().__init__(supervisor)
        self._inspectors = Inspectors(engine, paths, command("target.check", "FILE"))
        self._cluster_id = engine.draw(()).cluster_id

    async def prepare(self) -> None:
        """A drill begins only while all members serve."""
        names = self._supervisor.nodes.names
        await asyncio.gather(*(self._inspect(name, serves=True) for name in names))

    async def inspect(self, name: str) -> Inspection:
        return await self._inspect(name, serves=self._node(name).state is State.RUNNING)

    async def _inspect(self, name: str, *, serves: bool) -> Inspection:
        ids = self._cluster_id, self._node(name).member_id
        return await self._inspectors.of(name).inspect(ids, serves=serves, with_release=False)
