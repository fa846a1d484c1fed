"""The command `defrag`: each member rewrites its database, one at a time and the leader last."""

from __future__ import annotations

import asyncio
from contextlib import suppress
from functools import partial

from conclave.cluster.directories.space import check_room
from conclave.cluster.host.deadline import Deadline
from conclave.cluster.host.store_watch import StoreWatch
from conclave.cluster.members.commands import INTERRUPTED, Commands
from conclave.cluster.members.gain import Gain
from conclave.cluster.members.maintenance import Maintenance
from conclave.cluster.members.order import leader_last
from conclave.cluster.members.rolling import await_catch_up
from conclave.cluster.members.transfers import Transfers
from conclave.cluster.methods.nodes import Defrag
from conclave.cluster.model.document import Affected
from conclave.cluster.model.errors import ClusterError, Degraded, Unsafe
from conclave.cluster.model.hints import command
from conclave.cluster.model.state import State
from conclave.cluster.operations.caller import caller_has_left
from conclave.cluster.operations.requests import Requests
from conclave.cluster.supervisor.table import Node
from conclave.progress import report


class Defragmentation:
    """The handler of one cluster. Its caller has the turn."""

    def __init__(
        self, commands: Commands, requests: Requests, transfers: Transfers, maintenance: Maintenance
    ) -> None:
        self._commands = commands
        self._supervisor = commands.supervisor
        self._requests = requests
        self._transfers = transfers
        self._maintenance = maintenance

    async def run(self, params: Defrag, deadline: Deadline) -> Affected:
        self._maintenance.check_responding()
        nodes = self._commands.select_nodes(params.nodes)
        gain = Gain(self._supervisor, self._requests, params.if_free)
        failed: list[str] = []

        async def act(node: Node) -> bool:
            if gain.skips_learner(node):
                return False
            self._maintenance.check_responding(node.name)
            if node.state is not State.RUNNING:
                raise Degraded(f"the node is {node.state.value}", hint=command("status"))
            if failed:  # the same cause could take this node down too
                raise ClusterError(f"skipped, because it has failed on {failed[0]}")
            if await gain.is_too_small(node, deadline):
                return False
            await self._check_leave(node)
            self._commands.check_hit("defrag", [node.name])
            try:
                with self._commands.hitting([node.name]):
                    await self._prepare(node)
                    await self._defragment(node, deadline)
                await gain.note_defragmented(node)
                await self._await_return(node)
            except ClusterError:
                failed.append(node.name)
                raise
            return True

        order = partial(leader_last, self._supervisor.readiness.leadership, lambda _: ())
        return await gain.reported(self._commands.on_each(params, act, order, subjects=nodes))

    async def _check_leave(self, node: Node) -> None:
        """A real etcd applies no write meanwhile."""
        try:
            if self._maintenance.is_strict:
                await self._commands.gate.check_leave([node.name], "restart")
        except Unsafe as error:
            error.message = f"not defragmented, because {error.message}"
            raise
        if caller_has_left():
            raise ClusterError(f"skipped, {INTERRUPTED}")

    async def _prepare(self, node: Node) -> None:
        """A real etcd writes a second database. Unlike a node, it does not check the space."""
        if self._supervisor.config.engine != "etcd":
            return
        if node.database is not None:
            _, needed = await self._requests.database_bytes(node)
            check_room("the defragmentation", node.database, needed)
        if self._maintenance.is_strict:
            if await self._transfers.hand_over(node):
                await self._check_leave(node)
            return
        with suppress(ClusterError):  # a drill's faults or plan may forbid it
            await self._transfers.hand_over(node)

    async def _defragment(self, node: Node, deadline: Deadline) -> None:
        watch = StoreWatch(node.database, node.pid) if node.database else None

        def time_left() -> float:
            if watch is not None:
                watch.look(f"defragmenting {node.name}")
            return deadline.left_s

        report(f"defragmenting {node.name}", 0)
        # Others may have given the endpoint to another member.
        follows = self._supervisor.config.capabilities.follows_members
        client = await self._requests.client()
        request = partial(client.defragment, member_id=node.member_id if follows else 0)
        try:
            await asyncio.to_thread(request, node.direct_endpoint, deadline.left_s, time_left)
        except ClusterError as error:
            if not deadline.left_s:
                late = f"cannot defragment it: {deadline.expiry}"
                error.message = self._supervisor.with_obstacles(late)
            raise
        report(f"{node.name} is defragmented", 0)

    async def _await_return(self, node: Node) -> None:
        if self._maintenance.is_strict:
            await self._commands.gate.refresh()
            await await_catch_up(self._supervisor, node)
