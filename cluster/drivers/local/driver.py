"""The driver for the members that the supervisor runs: conclave's nodes, or real etcds."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace

from conclave.cluster.drivers.last_seen import LastSeen, Seen
from conclave.cluster.engine.own import Engine
from conclave.cluster.engine.registry import NodeRegistry
from conclave.cluster.host.places import is_mount_point
from conclave.cluster.members.driver import Driver
from conclave.cluster.members.rules.inspection import Inspection
from conclave.cluster.model.document import Event
from conclave.cluster.model.errors import NoSuchNode
from conclave.cluster.model.hints import command
from conclave.cluster.model.state import State
from conclave.cluster.settings.config import ClusterPaths
from conclave.cluster.supervisor.supervisor import Supervisor
from conclave.cluster.supervisor.table import Node


class SupervisedDriver(Driver):
    """Starts and stops processes in the supervisor's table, and leaves the check of a store to
    them. `drivers.target` uses it too: there, an attendant stands for each process."""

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


class LocalDriver(SupervisedDriver):
    """A node's directory may be a mount point, or a link to another disk."""

    def __init__(
        self, supervisor: Supervisor, engine: Engine, registry: NodeRegistry, paths: ClusterPaths
    ) -> None:
        super().__init__(supervisor)
        self._engine = engine
        self._registry = registry
        self._paths = paths
        self._last_seen = LastSeen(paths.last_seen)
        self._had_store: set[str] = set()
        """The nodes whose store was seen while they served."""
        supervisor.events.follow(self._on_event)

    def _on_event(self, event: Event) -> None:
        if event["type"] == "node.serving":
            folder = self._paths.folder(event["node"]).resolve()
            mount = str(folder) if is_mount_point(folder) else None
            self._last_seen.note(event["node"], Seen(mount=mount))
            if self._paths.database(event["node"]).exists():
                self._had_store.add(event["node"])

    async def inspect(self, name: str) -> Inspection:
        """A node refuses a wrong store at its start, with a better reason than a look gives. So the
        store counts here only while a process has it open, which a restart would end."""
        node, registry = self._node(name), self._registry
        found = self._engine.inspect(node, registry.settings_of(name), registry.identity)
        assert found.store is not None
        seen, folder = self._last_seen.get(name), self._paths.folder(name).resolve()
        is_unmounted = seen is not None and seen.mount == str(folder) and not is_mount_point(folder)
        store = replace(
            found.store,
            missing_mount=str(folder) if is_unmounted and not found.store.is_whole else None,
            is_mount_given_up=not folder.exists(),
        )
        is_open = node.state in (State.RUNNING, State.PAUSED)
        return replace(
            found,
            is_running=node.live,
            store=store,
            checks_own_store=not (is_open and name in self._had_store),
        )
