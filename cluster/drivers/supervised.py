"""The part of a driver for members whose processes are in the supervisor's table.

The supervisor forks such a process itself, or an attendant runs the commands of a drill's target.
"""

from __future__ import annotations

from collections.abc import Callable

from conclave.cluster.members.driver import Driver
from conclave.cluster.members.rules.inspection import Inspection
from conclave.cluster.model.errors import NoSuchNode
from conclave.cluster.model.hints import command
from conclave.cluster.model.state import State
from conclave.cluster.supervisor.supervisor import Supervisor
from conclave.cluster.supervisor.table import Node


class SupervisedDriver(Driver):
    """On its own, it leaves the check of a store to the process."""

    def __init__(self, supervisor: Supervisor) -> None:
        self._supervisor = supervisor

    def _node(self, name: str) -> Node:
        if (node := self._supervisor.nodes.get(name)) is None:
            raise NoSuchNode(f"{name} has been removed", hint=command("status"))
        return node

    def why_down(self, name: str) -> str | None:
        node = self._node(name)
        is_up = node.live and node.state is not State.STOPPING
        return None if is_up else f"it is {node.state.value}"

    async def inspect(self, name: str) -> Inspection:
        return Inspection(is_running=self._node(name).live, checks_own_store=True)

    async def start(self, name: str) -> None:
        await self._supervisor.start(self._node(name))

    async def await_service(self, name: str, lacks_quorum: Callable[[], bool]) -> None:
        await self._supervisor.ready(self._node(name))

    async def stop(self, name: str, timeout_ms: float) -> bool:
        return await self._supervisor.end(self._node(name), timeout_ms)

    async def restart(self, name: str, timeout_ms: float) -> None:
        await self._supervisor.restart(self._node(name), timeout_ms)
