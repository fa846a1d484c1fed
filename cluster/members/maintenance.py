"""The rules of `restart`, `defrag` and `transfer` on a cluster that others depend on.

Where faults may be injected, these commands are faults too, and may overlap or stop the service.
Elsewhere they run one at a time, and only while each member that counts responds itself.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import TypeVar

from conclave.cluster.members.commands import Commands
from conclave.cluster.members.rules.may_leave import FRAGILE_VOTERS_MAX
from conclave.cluster.methods.nodes import RestartNodes
from conclave.cluster.model.errors import BadRequest, Unsafe
from conclave.cluster.model.hints import again, command
from conclave.cluster.operations.turns import Turns

T = TypeVar("T")


class Maintenance:
    """Each check passes where `is_strict` is False."""

    def __init__(self, commands: Commands, turns: Turns) -> None:
        self._supervisor = commands.supervisor
        self._gate = commands.gate
        self._turns = turns
        self.is_strict = not commands.supervisor.config.capabilities.injects_faults

    async def run(self, name: str, work: Callable[[], Awaitable[T]]) -> T:
        """Run a command, in its turn and on a current health if that is required."""

        async def in_turn() -> T:
            await self._gate.refresh()
            return await work()

        return await (self._turns.run(name, in_turn) if self.is_strict else work())

    def check_responding(self, *names: str) -> None:
        """By default, all members that serve. What peers report of a member is too late for a check
        of the quorum, and does not show its lag."""
        for name in names or [node.name for node in self._supervisor.nodes.serving]:
            if self.is_strict and (reason := self._gate.why_down(name)):
                text = f"maintenance requires a response from {name} ({reason})"
                raise Unsafe(text, hint=command("health"))

    def check_restart(self, params: RestartNodes) -> None:
        if not self.is_strict:
            return
        if not params.rolling:
            raise BadRequest(
                "the members of an external etcd are restarted only one at a time",
                hint=again(rolling=True),
            )
        is_fragile = self._supervisor.nodes.voters <= FRAGILE_VOTERS_MAX
        if is_fragile and not params.force:
            raise Unsafe(
                "a cluster of one or two voters loses quorum with any restart",
                hint="--force accepts the outage",
            )
        if params.force and not is_fragile:
            raise BadRequest(
                "--force is not allowed on an external etcd that can keep its quorum",
                hint="remove --force",
            )
        self.check_responding()
