"""The commands that change the membership: add, promote, remove, replace.

A command waits for its turn, and only then selects its nodes. It checks that the change is safe,
and hands it to the controller.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING, Any, Final, TypeVar

import msgspec

from conclave.cluster.engine.registry import NodeRegistry
from conclave.cluster.host.deadline import Deadline
from conclave.cluster.members.changes.change import Change
from conclave.cluster.members.changes.controller import Controller
from conclave.cluster.members.changes.next_step import Actual
from conclave.cluster.members.commands import Commands
from conclave.cluster.members.defrag import Defragmentation
from conclave.cluster.methods import members as api
from conclave.cluster.methods.members import Authenticated
from conclave.cluster.methods.nodes import Defrag
from conclave.cluster.model.document import Affected
from conclave.cluster.model.errors import ClusterError, Conflict
from conclave.cluster.model.external import ETCDCTL
from conclave.cluster.model.hints import Hint, again, command, either, then
from conclave.cluster.operations.requests import CALL_S, Requests, deadline_after
from conclave.cluster.operations.turns import Turns
from conclave.cluster.supervisor.table import Node

if TYPE_CHECKING:
    from conclave.cluster.engine.comparer import Comparer

COMPARE_MS: Final = 30_000
LOGIN_MS: Final = 10_000
Action = Callable[[str, Deadline], Awaitable[bool]]
"""Acts on the node of a name until a deadline, and returns whether it has changed something."""

R = TypeVar("R", bound=Affected | api.AddedNode)


class MemberCommands:
    """The commands of one cluster."""

    def __init__(
        self,
        commands: Commands,
        registry: NodeRegistry,
        requests: Requests,
        controller: Controller,
        defragmentation: Defragmentation,
        turns: Turns,
        comparer: Comparer | None,
    ) -> None:
        """Register the commands. `comparer` is that of a real etcd."""
        self._comparer = comparer
        self._commands = commands
        self._supervisor = commands.supervisor
        self._gate = commands.gate
        self._registry = registry
        self._requests = requests
        self._controller = controller
        self._turns = turns
        commands.dispatcher.handle(api.Add, partial(self._in_turn, self._add))
        commands.dispatcher.handle(api.Promote, partial(self._in_turn, self._promote))
        commands.dispatcher.handle(
            api.Remove, partial(self._in_turn, partial(self._on_each, self._remove))
        )
        commands.dispatcher.handle(api.Replace, self._replace_once)
        commands.dispatcher.handle(Defrag, partial(self._in_turn, defragmentation.run))
        commands.dispatcher.handle(api.Authenticate, self._authenticate)

    async def compare(self) -> None:
        """Stop nodes whose member was removed while no supervisor ran, and count added members."""
        with suppress(ClusterError):
            await self._turns.run(
                "up", lambda: self._controller.compare(deadline_after(COMPARE_MS))
            )

    async def missing(self) -> list[int]:
        """Return the members that the supervisor does not run and that no node hears from.

        It reads one node's local member list, because without them there may be no leader.
        """
        nodes = self._supervisor.nodes
        endpoints = [node.direct_endpoint for node in nodes.serving]
        try:
            members = await self._requests.client()
            found = await asyncio.to_thread(members.learners, endpoints, CALL_S, local=True)
        except ClusterError:
            return []
        nodes.take_members(found)
        return sorted(nodes.external_members.keys() - nodes.external_members_up())

    async def check_replace(self, selectors: Sequence[str]) -> list[str]:
        """Run the checks of `replace`, and return the names that it would act on."""
        names = self._absent(selectors)
        if (rest := [each for each in selectors if each not in names]) or not names:
            names += [node.name for node in self._commands.select_nodes(rest)]
        self._supervisor.check_stores_free()
        for name in names:
            await self._checked_replacement(
                name, deadline_after(api.Replace.declaration.limit_ms), names
            )
        return names

    async def _in_turn(
        self,
        handle: Callable[[Any, Deadline], Awaitable[R]],
        params: api.Add | api.Promote | api.Remove | api.Replace | Defrag,
    ) -> R:
        name, began_ms = params.declaration.name, self._supervisor.events.now_ms()
        deadline = Deadline.of(params.timeout_ms, params.declaration.limit_ms)

        async def work() -> R:
            self._supervisor.check_not_stopping()
            await self._gate.refresh()
            await self._controller.resume()
            return await handle(params, deadline)

        # `Turns` runs the work in a task of its own, so that it goes on if the client leaves.
        with deadline.following():
            result = await self._turns.run(name, work, deadline)
        result["ms"] = round(self._supervisor.events.now_ms() - began_ms, 3)
        return result

    async def _on_each(self, act: Action, params: api.Change, deadline: Deadline) -> Affected:
        """Act on the selected nodes. A name also selects a node that a change has taken out."""
        absent = self._absent(params.nodes)
        for name in absent:
            await act(name, deadline)
        result: Affected = {
            "selector": "",
            "resolved": [],
            "done": [],
            "unchanged": [],
            "failed": {},
            "ms": 0.0,
        }
        if (rest := tuple(each for each in params.nodes if each not in absent)) or not absent:
            result = await self._commands.on_each_node(
                msgspec.structs.replace(params, nodes=rest), lambda node: act(node.name, deadline)
            )
        result["resolved"][:0] = absent
        result["done"][:0] = absent
        return {**result, "selector": " ".join(params.nodes)}

    def _absent(self, selectors: Sequence[str]) -> list[str]:
        unfinished, nodes = self._controller.changes.by_node, self._supervisor.nodes
        return [name for name in unfinished if name in selectors and name not in nodes]

    # Commands.

    async def _add(self, params: api.Add, deadline: Deadline) -> api.AddedNode:
        name = self._registry.free_name()
        await self._controller.steps.check(name)
        await self._check_data_for(name)
        self._controller.steps.provisioner.prepare(name)
        actual = await self._controller.observe(name, deadline)
        await self._controller.perform(
            Change("add", name, learner=params.learner), actual, deadline
        )
        node = self._supervisor.nodes[name]
        return {
            "node": name,
            "id": f"{node.member_id:x}",
            "role": "learner" if node.learner else "voter",
            "client": node.endpoint,
            "ms": 0.0,
        }

    async def _promote(self, params: api.Change, deadline: Deadline) -> Affected:
        """A promotion is one request, so it needs no record."""

        async def act(node: Node) -> bool:
            if not node.learner:
                return False
            await self._controller.promote(node, deadline)
            return True

        return await self._commands.on_each_node(params, act)

    async def _remove(self, name: str, deadline: Deadline) -> bool:
        if name in self._supervisor.nodes:
            await self._gate.check_leave([name], "removal")
        actual = await self._controller.observe(name, deadline)
        change = Change("remove", name, actual.node_id or actual.unstarted_id)
        await self._controller.perform(change, actual, deadline)
        return True

    async def _replace_once(self, params: api.Replace) -> Affected:
        """A command that repeats an interrupted one may get its turn only when that has ended."""
        changes = self._controller.changes
        begun = {name for name, each in changes.by_node.items() if each.command == "replace"}

        def has_ended(name: str) -> bool:
            node = self._supervisor.nodes.get(name)
            return name in begun and name not in changes.by_node and node is not None and node.live

        return await self._in_turn(partial(self._replace_all, has_ended), params)

    async def _replace_all(
        self, has_ended: Callable[[str], bool], params: api.Change, deadline: Deadline
    ) -> Affected:
        """Check all nodes before the first one leaves. A real etcd may add no member while a voter
        is down, so all such nodes leave first."""
        absent = self._absent(params.nodes)
        rest = [each for each in params.nodes if each not in absent]
        names = [node.name for node in self._commands.select_nodes(rest)] if rest else []
        due = [name for name in names if not has_ended(name)]
        for name in due if len(due) > 1 else ():
            await self._controller.steps.check(name)
        may_block = self._supervisor.config.engine == "etcd" and not self._controller.unfinished()
        down = [name for name in due if may_block and self._gate.why_down(name)]
        for name in down if len(down) > 1 else ():
            await self._replace(name, deadline, down, joins=False)

        async def replace(name: str, deadline: Deadline) -> bool:
            return has_ended(name) or await self._replace(name, deadline)

        named = msgspec.structs.replace(params, nodes=(*absent, *names) or params.nodes)
        result = await self._on_each(replace, named, deadline)
        return {**result, "selector": " ".join(params.nodes)}

    async def _replace(
        self, name: str, deadline: Deadline, named: Sequence[str] = (), *, joins: bool = True
    ) -> bool:
        change, actual = await self._checked_replacement(name, deadline, named)
        self._controller.steps.provisioner.prepare(name)
        await self._controller.perform(change, actual, deadline, joins=joins)
        return True

    async def _checked_replacement(
        self, name: str, deadline: Deadline, named: Sequence[str]
    ) -> tuple[Change, Actual]:
        """If a node is joining under that name and can go on, the change completes that.

        Args:
            named: the nodes of the same command. Those that are down leave together.
        """
        steps, nodes = self._controller.steps, self._supervisor.nodes
        down = [each for each in named if each in nodes and self._gate.why_down(each)]
        # A running node leaves only after those that are down have been replaced.
        is_next = name in down or not down
        if name in nodes and name not in self._controller.changes.by_node and is_next:
            await self._gate.check_leave(down or [name], "replacement")
        actual = await self._controller.observe(name, deadline)
        node, earlier = self._supervisor.nodes.get(name), self._controller.changes.by_node.get(name)
        leaves = node is not None
        learner = actual.members.get(actual.node_id, False)
        if earlier is not None and earlier.command != "remove":
            is_joining = learner and actual.node_id != earlier.old_id
            leaves = leaves and not (is_joining and actual.progress != "down")
            learner = earlier.learner
        self._check_room_for_learner(actual.members, actual.node_id or actual.unstarted_id)
        if node is not None and leaves:
            if earlier is not None:
                await self._gate.check_leave([name], "removal")
            await steps.check(name)
            await self._check_data_for(name)
        return Change("replace", name, actual.node_id if leaves else 0, learner), actual

    async def _authenticate(self, params: api.Authenticate) -> Authenticated:
        login = params.user, params.password
        if self._supervisor.config.engine == "etcd":  # conclave's nodes know their supervisor
            await self._requests.check_login(login, deadline_after(LOGIN_MS))
            self._requests.keep_login(login)
        return {
            "user": params.user,
            "per_call": self._supervisor.config.capabilities.login_per_command,
        }

    # Checks.

    async def _check_data_for(self, name: str) -> None:
        """A new node copies the leader's data, which would then be that of the majority."""
        if self._comparer is None:
            return
        await self._comparer.compare()
        leader = self._supervisor.readiness.leadership.leader
        for reason in self._supervisor.health.look()["reasons"]:
            if reason["code"] == "differs" and reason["member"] in {None, leader} - {name}:
                # If only the leader differs, another one has the right data.
                hint = then(command("transfer"), again()) if reason["member"] else reason["hint"]
                raise Conflict(
                    f"{name} could get wrong data from the leader: {reason['text']}", hint=hint
                )

    def _check_room_for_learner(self, members: Mapping[int, bool], own_id: int) -> None:
        """Check that there is no other learner, because the new node starts as one and only one is
        allowed."""
        for member_id in [each for each in members if members[each] and each != own_id]:
            name = self._supervisor.nodes.name_of(member_id)
            hint = Hint(f"{ETCDCTL} member remove {member_id:x}")
            if name:
                hint = either(command("promote", name), command("remove", name))
            raise Conflict(
                f"{name or f'member {member_id:x}'} is already a learner, and only one learner is "
                "allowed at a time",
                hint=hint,
            )
