"""Moves the leadership to another member: for `transfer`, and before a restart or a defrag."""

from __future__ import annotations

from collections.abc import Awaitable, Callable

import msgspec

from conclave.cluster.members.commands import Commands
from conclave.cluster.members.maintenance import Maintenance
from conclave.cluster.methods.nodes import Transfer, Transferred
from conclave.cluster.model.errors import BadRequest, Conflict, Degraded, Unsafe
from conclave.cluster.model.hints import command
from conclave.cluster.model.selector import Candidate, resolve
from conclave.cluster.model.state import State
from conclave.cluster.supervisor.table import Node

MoveLeader = Callable[[Node, Node, int], Awaitable[None]]
"""Asks a leader to transfer leadership to a node, within some milliseconds."""


class Transfers:
    """The transfers of one cluster."""

    def __init__(
        self,
        commands: Commands,
        maintenance: Maintenance,
        move_leader: MoveLeader,
        on_transfer: Callable[[], None],
    ) -> None:
        """Register the command. `on_transfer` is called after each transfer, because the events of
        a real etcd do not show that an election was one."""
        self._commands = commands
        self._supervisor = commands.supervisor
        self._move_leader = move_leader
        self._on_transfer = on_transfer
        self._maintenance = maintenance
        commands.dispatcher.handle(Transfer, self._transfer)

    async def _transfer(self, params: Transfer) -> Transferred:
        return await self._maintenance.run("transfer", lambda: self.transfer(self._safe(params)))

    def _safe(self, params: Transfer) -> Transfer:
        """A transfer blocks writes until the new leader has caught up, or it times out."""
        if not self._maintenance.is_strict:
            return params
        supervisor = self._supervisor
        leader, health = supervisor.readiness.leadership.leader, supervisor.health.look()
        if leader is None or health["state"] == "unavailable":
            text = supervisor.with_obstacles("transfer requires a quorum")
            raise Unsafe(text, hint=command("health"))
        self._maintenance.check_responding(leader)
        healthy = {e["name"] for e in health["members"] if e["state"] == "healthy" and e["voter"]}
        chosen = [node.name for node in self._commands.select_nodes([params.to or "followers"])]
        if not (able := [name for name in chosen if name in healthy]):
            text = supervisor.with_obstacles("only a healthy voter can become the leader")
            raise Unsafe(text, hint=command("health"))
        return msgspec.structs.replace(params, to=",".join(chosen) if params.to else able[0])

    async def transfer(self, params: Transfer) -> Transferred:
        """Return when the new leader leads."""
        leadership = self._supervisor.readiness.leadership
        if leadership.leader is None:
            raise Degraded("there is no leader right now", hint=command("wait", "leader"))
        leader = self._supervisor.nodes.get(leadership.leader)
        if leader is None:
            raise Conflict(
                f"member {leadership.leader} is the leader, and conclave does not manage it",
                hint="etcdctl --endpoints ITS_ADDRESS move-leader ID",
            )
        to = self._next_leader(leader, params.to)
        began_ms = self._supervisor.events.now_ms()
        if to is not leader:
            self._commands.check_permitted("transfer", [leader.name])
            await self._move_leader(leader, to, params.timeout_ms)
            await self._supervisor.until(
                lambda: leadership.leader == to.name,
                params.timeout_ms,
                f"waiting for {to.name} to be elected",
            )
            self._on_transfer()
        ms = round(self._supervisor.events.now_ms() - began_ms, 3)
        return {"from": leader.name, "to": to.name, "term": leadership.term, "ms": ms}

    async def hand_over(self, node: Node) -> bool:
        """Let a healthy voter lead instead of a real etcd that is about to be defragmented or
        removed. The clients of all members would wait for it, or for an election.

        Returns whether the node led, and had such a successor. Raises like `transfer`.
        """
        if node.name != self._supervisor.readiness.leadership.leader:
            return False
        members = self._supervisor.health.look()["members"]
        healthy = {each["name"] for each in members if each["state"] == "healthy"}
        able = [e for e in self._commands.candidates() if _can_lead(e) and e.name in healthy]
        if able:
            await self.transfer(Transfer(to=min(able, key=lambda row: row.lag).name))
        return bool(able)

    def _next_leader(self, leader: Node, selector: str | None) -> Node:
        """The requested follower, by default the one that has caught up most."""
        if selector is None:
            rows = sorted(self._commands.candidates(), key=lambda row: row.lag)
            selector = next((row.name for row in rows if _can_lead(row)), None)
            if selector is None:
                raise Degraded("no running follower can become leader", hint=command("status"))
        names = resolve(selector, self._commands.candidates(), self._commands.random)
        if len(names) != 1:
            raise BadRequest(
                f"{selector!r} matches {len(names)} nodes, but only one can be the leader"
            )
        node = self._supervisor.nodes[names[0]]
        if node.learner:
            raise BadRequest(
                f"{node.name} is a learner and cannot become the leader",
                hint=command("promote", node.name),
            )
        if node.state is not State.RUNNING and node is not leader:
            verb = "resume" if node.state is State.PAUSED else "start"
            raise Degraded(f"{node.name} is {node.state.value}", hint=command(verb, node.name))
        return node


def _can_lead(row: Candidate) -> bool:
    return row.state is State.RUNNING and not row.leads and not row.learner
