"""The commands that change the membership: add, promote, remove, replace. Also defrag.

    add      reserve a port, add a learner, start its node, wait for its snapshot, promote it
    remove   remove the member, wait until its node stops or kill it, release the node's resources
    replace  remove, then add with the same name and a new ID; repairs a node with a damaged disk

A new node starts as a learner. As a voter it would count for the quorum before it has any data.
Changes run one at a time, as in Raft. A node that `etcdctl member remove` removes is stopped in the
same way, because members report changes. Changes made while no supervisor ran are detected once the
cluster is ready.
"""

from __future__ import annotations

import asyncio
import signal
import time
from collections.abc import Awaitable, Callable, Mapping
from contextlib import suppress
from typing import TYPE_CHECKING, Any, TypeVar

from conclave.cluster.management.commands import Commands
from conclave.cluster.management.params import Add, Change, Defrag
from conclave.cluster.management.registry import NodeRegistry
from conclave.cluster.model.errors import (
    BadRequest,
    ClusterError,
    Conflict,
    Degraded,
    NotReady,
    WaitTimeout,
)
from conclave.cluster.model.state import DOWN, State
from conclave.cluster.supervisor.status import recovery_hint
from conclave.cluster.supervisor.table import Node

if TYPE_CHECKING:
    from conclave.cluster.management.member_client import Members

CALL_S = 6.0
"""Slightly longer than the members' own request timeout."""
RETRY_S = 0.1
LEAVE_MS = 3_000
"""Time for a removed node to notice and stop."""
KILL_MS = 5_000
DOWN_MS = 2_000
"""Time for the members to promote a node that is down, which they do if it had caught up."""
APPLY_MS = 5_000
"""Time for a promoted node to apply its promotion. Until then, it refuses writes."""
COMPARE_MS = 30_000
COMING = frozenset({State.STARTING, State.STOPPING, State.BACKOFF})
"""States of a node that may serve soon. A stopping one may be restarting."""
T = TypeVar("T")


class MemberCommands:
    """The commands, and the removal of nodes whose member was removed with etcdctl."""

    def __init__(
        self,
        commands: Commands,
        registry: NodeRegistry,
        load_members: Callable[[], Members],
    ) -> None:
        """Register the commands. `load_members` is called in threads, and imports modules."""
        self._supervisor = commands.supervisor
        self._registry = registry
        self._load_members = load_members
        self._commands = commands
        self.lock = asyncio.Lock()
        """Held during changes of the membership."""
        self._leaving: dict[int, asyncio.Task[None]] = {}
        commands.supervisor.on_removed = self._retire
        commands.register(
            add=self._add,
            defrag=self._defrag,
            promote=self._on_each(self._promote),
            remove=self._on_each(self._remove),
            replace=self._on_each(self._replace),
        )

    async def compare(self) -> None:
        """Compare the nodes with the members: stop nodes whose member was removed, and count
        members that were added with etcdctl.

        Raises:
            ClusterError: the members did not answer.
        """
        async with self.lock:
            members = await self._members(_deadline(COMPARE_MS))
            nodes = self._supervisor.nodes
            ours = {node.member_id: node for node in nodes}
            nodes.take_members(members)
            for member_id in ours.keys() - members.keys():
                await self._retire(ours[member_id])

    async def missing(self) -> list[int]:
        """Return the members that the supervisor does not run and that no node hears from.

        It reads one node's local member list, because without them there may be no leader.
        """
        nodes = self._supervisor.nodes
        endpoints = [node.direct_endpoint for node in nodes.serving]
        try:
            members = await asyncio.to_thread(self._load_members)
            found = await asyncio.to_thread(members.learners, endpoints, CALL_S, local=True)
        except ClusterError:
            return []
        nodes.take_members(found)
        return sorted(nodes.external_members.keys() - nodes.external_members_up())

    # Commands.

    async def _add(self, params: Add) -> Mapping[str, Any]:
        began_ms = self._supervisor.events.now_ms()
        deadline = _deadline(params.timeout_ms)
        async with self.lock:
            node = await self._join(self._registry.free_name(), deadline)
            if not params.learner:
                await self._promote_learner(node, deadline)
        return {
            "node": node.name,
            "id": f"{node.member_id:x}",
            "role": "learner" if node.learner else "voter",
            "client": node.endpoint,
            "ms": round(self._supervisor.events.now_ms() - began_ms, 3),
        }

    def _on_each(
        self, act: Callable[[Node, float], Awaitable[bool]]
    ) -> Callable[[Change], Awaitable[Mapping[str, Any]]]:
        async def run(params: Change) -> Mapping[str, Any]:
            deadline = _deadline(params.timeout_ms)

            async def one(node: Node) -> bool:
                async with self.lock:
                    return await act(node, deadline)

            return await self._commands.on_each_node(params, one)

        return run

    async def _defrag(self, params: Defrag) -> Mapping[str, Any]:
        """etcd's maintenance request. It changes no membership, but needs the same client."""
        deadline = _deadline(params.timeout_ms)

        async def act(node: Node) -> bool:
            if node.state is not State.RUNNING:
                raise Degraded(f"the node is {node.state.value}", hint="conclave status")
            self._commands.check_hit("defrag", [node.name])
            with self._commands.hitting([node.name]):
                members = await asyncio.to_thread(self._load_members)
                left_s = max(0.0, deadline - time.monotonic())
                await asyncio.to_thread(members.defragment, node.direct_endpoint, left_s)
            self._supervisor.events.append("node.defragmented", node.name)
            return True

        return await self._commands.on_each_node(params, act)

    async def _promote(self, node: Node, deadline: float) -> bool:
        if not node.learner:
            return False
        await self._promote_learner(node, deadline)
        return True

    async def _remove(self, node: Node, deadline: float) -> bool:
        if len(self._supervisor.nodes) == 1:
            raise BadRequest(
                "the last node cannot be removed",
                hint=recovery_hint(self._supervisor) or "conclave add, then run the command again",
            )
        self._check_quorum_without(node)
        await self._ask(
            lambda members, endpoints: members.remove(endpoints, node.member_id, CALL_S),
            deadline,
            avoid=node,
        )
        await self._retire(node)
        return True

    async def _replace(self, node: Node, deadline: float) -> bool:
        learner = node.learner
        await self._check_room_for_learner(node, deadline)
        self._registry.prepare(node.name)  # finds a full disk before anything is removed
        await self._remove(node, deadline)
        try:
            successor = await self._join(node.name, deadline)
        except ClusterError as error:
            if node.name not in self._supervisor.nodes:
                error.message = f"{node.name} was removed, but not replaced: {error.message}"
                error.hint = "conclave add"
            raise
        if not learner:
            await self._promote_learner(successor, deadline)
        return True

    # Steps.

    async def _check_room_for_learner(self, leaving: Node, deadline: float) -> None:
        """Check that there is no other learner, because the new node starts as one and only one is
        allowed."""
        members = await self._members(deadline)
        for member_id in [each for each in members if members[each] and each != leaving.member_id]:
            name = self._supervisor.nodes.name_of(member_id)
            way_out = f"conclave promote {name}, or conclave remove {name}" if name else ""
            raise Conflict(
                f"{name or f'member {member_id:x}'} is already a learner, and only one learner is "
                "allowed at a time",
                hint=way_out or f"etcdctl member remove {member_id:x}",
            )

    def _check_quorum_without(self, node: Node) -> None:
        """Check that enough voters remain. The members check too, but consider a node alive that
        has just died."""
        if node.learner:
            return
        nodes = self._supervisor.nodes
        voters, serving = nodes.voters - 1, nodes.voters_up - (node.state is State.RUNNING)
        if serving <= voters // 2:
            raise Degraded(
                f"quorum would be lost: without {node.name} only {serving} of {voters} voters "
                "would be serving",
                hint=recovery_hint(self._supervisor) or "conclave start down",
            )

    def _check_quorum(self) -> None:
        """Check that a majority serves. Otherwise the members would answer only after seconds,
        without a reason."""
        nodes = self._supervisor.nodes
        coming = any(node.timers or node.state in COMING for node in nodes)
        if nodes.voters_up < nodes.quorum_needed and not coming:
            away = sorted(nodes.external_members.keys() - nodes.external_members_up())
            hint = recovery_hint(self._supervisor)
            hint = hint or "conclave start down, or conclave resume paused"
            if away and len(nodes.serving) == len(nodes):
                hint = f"start member {away[0]:x} with the settings that etcdctl member add printed"
            raise Degraded(
                f"{nodes.voters_up} of {nodes.voters} voters are serving, but a membership change "
                f"requires {nodes.quorum_needed}",
                hint=hint,
            )

    async def _join(self, name: str, deadline: float) -> Node:
        """Add a learner and its node; returns when the node serves and has the data."""
        self._registry.prepare(name)
        peer_url = self._registry.peer_url(name)
        member_id = await self._ask(
            lambda members, endpoints: members.add_learner(endpoints, peer_url, CALL_S),
            deadline,
        )
        node = self._registry.add(name, member_id)
        self._supervisor.admit(node)
        try:
            await self._supervisor.start(node)
            await self._supervisor.ready(node)
            await self._supervisor.until(
                lambda: self._has_data(node),
                _left_ms(deadline),
                f"waiting for {name} to receive a snapshot",
            )
        except ClusterError as error:
            error.hint = (
                f"{name} is a learner now: conclave start {name}, or conclave remove {name}"
            )
            raise
        return node

    async def _members(self, deadline: float) -> dict[int, bool]:
        return await self._ask(
            lambda members, endpoints: members.learners(endpoints, CALL_S), deadline
        )

    def _has_data(self, node: Node) -> bool:
        page = node.page.status()
        return page is not None and page.member_id == node.member_id and page.applied > 0

    async def _promote_learner(self, node: Node, deadline: float) -> None:
        down = node.state in DOWN - COMING and not node.timers
        if down:  # waiting does not help it to catch up
            deadline = min(deadline, _deadline(DOWN_MS))
        try:
            await self._ask(
                lambda members, endpoints: members.promote(endpoints, node.member_id, CALL_S),
                deadline,
            )
        except NotReady as error:
            if down:
                error.hint = f"conclave start {node.name}"
            raise
        await self._supervisor.until(
            lambda: not node.learner, _left_ms(deadline), f"waiting for {node.name} to be promoted"
        )
        with suppress(WaitTimeout):  # the promotion is committed, even if the node is cut off
            await self._supervisor.until(
                lambda: not _serves_as_learner(node),
                min(APPLY_MS, _left_ms(deadline)),
                f"waiting for {node.name} to apply its promotion",
            )

    async def _ask(
        self,
        request: Callable[[Members, list[str]], T],
        deadline: float,
        *,
        avoid: Node | None = None,
    ) -> T:
        """Send a request to the members, and repeat it while they cannot execute it yet.

        Raises:
            Degraded: there is no quorum, or they could not execute it until the deadline.
            ClusterError: they refused or did not answer.
        """
        while True:
            self._check_quorum()
            try:
                members = await asyncio.to_thread(self._load_members)
                return await asyncio.to_thread(request, members, self._endpoints(avoid))
            except Degraded:
                if time.monotonic() + RETRY_S > deadline:
                    raise
            except OSError as error:  # no free descriptor for a connection or a module
                if time.monotonic() + RETRY_S > deadline:
                    raise Degraded(f"the supervisor cannot send the request: {error}") from error
            await asyncio.sleep(RETRY_S)

    def _endpoints(self, avoid: Node | None) -> list[str]:
        """Endpoints of serving voters, the leader first and `avoid` last."""
        leader = self._supervisor.readiness.leadership.leader
        voters = [node for node in self._supervisor.nodes.serving if not node.learner]
        ranked = sorted(voters, key=lambda node: (node is avoid, node.name != leader))
        if not ranked:
            raise Degraded("no voting member is serving", hint="conclave start all")
        return [node.direct_endpoint for node in ranked]

    # Removal.

    def _retire(self, node: Node) -> asyncio.Task[None]:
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
                self._registry.remove(node)
            except OSError as error:
                # A full disk must not end the cluster. The next `up` starts the node again, and
                # then finds that its member was removed.
                supervisor.events.append("roll.unwritten", node.name, reason=str(error))


def _serves_as_learner(node: Node) -> bool:
    page = node.page.status()
    return node.state is State.RUNNING and page is not None and bool(page.is_learner)


def _deadline(timeout_ms: int) -> float:
    return time.monotonic() + timeout_ms / 1e3


def _left_ms(deadline: float) -> float:
    return max(1.0, (deadline - time.monotonic()) * 1e3)
