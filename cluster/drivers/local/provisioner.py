"""The `Provisioner` for the members that the supervisor runs, and the end of removed ones."""

from __future__ import annotations

import asyncio
import signal
from dataclasses import replace
from typing import Final

from conclave.cluster.directories.space import check_room
from conclave.cluster.engine.registry import NodeRegistry
from conclave.cluster.host.deadline import Deadline
from conclave.cluster.members.changes.controller import STARTS_MAX, Provisioner
from conclave.cluster.members.changes.next_step import Actual, Progress
from conclave.cluster.members.rules.inspection import Inspection
from conclave.cluster.model.errors import ClusterError, WaitTimeout
from conclave.cluster.model.hints import command, either, then
from conclave.cluster.model.state import DOWN, State
from conclave.cluster.operations.requests import COMING
from conclave.cluster.process.restart_policy import ExitClass
from conclave.cluster.supervisor.donor import choose_donor
from conclave.cluster.supervisor.supervisor import Supervisor
from conclave.cluster.supervisor.table import Node
from conclave.store.space import size_of_tree

LEAVE_MS: Final = 3_000
"""Time for a removed node to notice and stop."""
KILL_MS: Final = 5_000


class Retirement:
    """Stops the node of a removed member, and releases its resources.

    Members report each removal (`Hooks.on_removed`), so this also follows `etcdctl member remove`.
    """

    def __init__(self, supervisor: Supervisor, registry: NodeRegistry) -> None:
        self._supervisor = supervisor
        self._registry = registry
        self._leaving: dict[int, asyncio.Task[None]] = {}

    def retire(self, node: Node) -> asyncio.Task[None]:
        """Stop and unregister a removed node, once."""
        node.leaving = True
        task = self._leaving.get(node.member_id)
        if task is None:
            task = self._leaving[node.member_id] = asyncio.create_task(self._end_removed(node))
        return task

    async def _end_removed(self, node: Node) -> None:
        supervisor = self._supervisor
        if node.live:
            node.expected_exit = "removed"
            try:
                await supervisor.until(
                    lambda: not node.live, LEAVE_MS, f"waiting for {node.name} to exit"
                )
            except WaitTimeout:
                node.send(signal.SIGKILL)
                await supervisor.until(
                    lambda: not node.live, KILL_MS, f"waiting for {node.name} to exit"
                )
        if node.state is State.BACKOFF:
            node.cancel_timers()
        if supervisor.nodes.get(node.name) is node:
            supervisor.dismiss(node)
            try:
                self._registry.remove(node.name)
            except OSError as error:
                # A full disk must not end the cluster. The next `up` starts the node again, and
                # then finds that its member was removed.
                supervisor.events.append("roll.unwritten", node.name, reason=str(error))


class NodeProvisioner(Provisioner):
    """A new node gets an empty directory, and a port from the registry."""

    needs_stop = False

    def __init__(
        self, supervisor: Supervisor, registry: NodeRegistry, retirement: Retirement
    ) -> None:
        self._supervisor = supervisor
        self._registry = registry
        self._retirement = retirement

    def peer_url(self, name: str) -> str:
        return self._registry.peer_url(name)

    def can_inspect(self, name: str) -> bool:
        return name in self._supervisor.nodes

    def check_room(self, name: str, found: Inspection | None) -> None:
        """The smallest store is the estimate for the new node's copy of the data."""
        stores = [node.database for node in self._supervisor.nodes.serving if node.database]
        if stores:
            data = stores[0].parent.parent
            directory = data / name if (data / name).is_dir() else data
            check_room(f"the store of {name}", directory, min(map(size_of_tree, stores)))

    def prepare(self, name: str) -> None:
        self._registry.prepare(name)

    async def observe(self, name: str, actual: Actual) -> Actual:
        progress = _progress_of(self._supervisor.nodes.get(name))
        return replace(actual, node_id=self._registry.member_id(name), progress=progress)

    async def retire(self, name: str) -> None:
        if node := self._supervisor.nodes.get(name):
            await self._retirement.retire(node)
        else:
            self._registry.remove(name)

    def admit(self, name: str, member_id: int) -> None:
        self._supervisor.admit(self._registry.add(name, member_id))

    def donor(self, name: str) -> Node | None:
        return choose_donor(self._supervisor, self._supervisor.nodes[name])

    async def catch_up(self, name: str, deadline: Deadline) -> None:
        node = self._supervisor.nodes[name]
        await self._supervisor.await_work(
            [node],
            lambda: _progress_of(node) != "catching-up",
            deadline,
            f"waiting for {name} to receive a snapshot",
        )

    def down_error(self, name: str) -> ClusterError:
        node = self._supervisor.nodes.get(name)
        ended = node.exit if node else None
        reason = (ended["detail"] or ended["reason"]) if ended else "it could not be forked"
        hint = either(command("replace", name), command("remove", name))
        if ended and ended["reason"] == ExitClass.STORAGE.value:
            hint = then("free space or repair the disk", command("replace", name))
        return ClusterError(f"the new node is down: {reason}", hint=hint)


def _progress_of(node: Node | None) -> Progress:
    """How far a new node has come."""
    if node is None or node.leaving:
        return "down"
    if node.state in DOWN - COMING and not node.timers and not node.restarting:
        by_command = node.exit is not None and node.exit["expected"]
        return "down" if by_command or node.starts >= STARTS_MAX else "startable"
    page = node.page.status() if node.state is State.RUNNING else None
    has_data = page is not None and page.member_id == node.member_id and page.applied > 0
    return "has-data" if has_data else "catching-up"
