"""Restarts or kills nodes one at a time, for `restart --rolling` and `kill --rolling`.

    check that the others are a healthy quorum ─► restart the node ─► wait until it has caught up

After a node has failed the check or has not recovered, no further running node is touched.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from contextlib import suppress

from conclave.cluster.management.commands import Commands
from conclave.cluster.model.document import HealthDocument
from conclave.cluster.model.errors import ClusterError, NoSuchNode, Unsafe, WaitTimeout
from conclave.cluster.model.state import State
from conclave.cluster.process.process import START_TIMEOUT_MS
from conclave.cluster.supervisor.table import Node


class Rolling:
    """One rolling command.

    Args:
        done: what the command does to a node, for messages: "restarted".
        force: take nodes out without the check.
    """

    def __init__(self, commands: Commands, done: str, *, force: bool) -> None:
        self._commands = commands
        self._supervisor = commands.supervisor
        self._nodes = commands.supervisor.nodes
        self._done = done
        self._force = force
        self._refusal: ClusterError | None = None

    def in_turn(self, act: Callable[[Node], Awaitable[bool]]) -> Callable[[Node], Awaitable[bool]]:
        """Wrap an action so that, once it has failed for a node, it refuses all running nodes."""

        async def act_unless_refused(node: Node) -> bool:
            if self._refusal is not None and node.live:
                raise self._refusal
            try:
                return await act(node)
            except NoSuchNode:  # removed in the meantime
                raise
            except ClusterError as error:
                away = ClusterError(f"not {self._done}, because {node.name} has not recovered")
                self._refusal = self._refusal or (error if isinstance(error, Unsafe) else away)
                raise

        return act_unless_refused

    async def check(self, node: Node) -> None:
        """Wait until the cluster is seen to have a quorum without a node.

        Only contact with the leader after this call counts, because a member that was cut off a
        moment ago still looks healthy.

        Raises:
            Unsafe: it has none. The message names the members that are not healthy.
        """
        if not self._needs_check(node):
            return
        supervisor = self._supervisor
        asked_ms = supervisor.events.now_ms()

        def spared() -> bool:
            waited_ms = supervisor.events.now_ms() - asked_ms
            others = _quorum_without(node.name, supervisor.health.look(), waited_ms)
            return len(others) >= self._nodes.quorum_needed or not self._needs_check(node)

        def hopeless() -> bool:
            away = [each for each in self._nodes if not each.live or each.state is State.PAUSED]
            left = self._nodes.voters - 1 - sum(not each.learner for each in away)
            return left < self._nodes.quorum_needed

        # Members need some time after an election, or after the restart of the node before.
        with suppress(WaitTimeout):
            patience_ms = supervisor.health.limits.commit_ms
            await supervisor.until(lambda: spared() or hopeless(), patience_ms, "health")
        if not spared():
            reasons = supervisor.health.look()["reasons"]
            causes = "; ".join(each["text"] for each in reasons if each["member"] != node.name)
            raise Unsafe(
                f"not {self._done}, because the quorum would be lost: "
                + (causes or "the other members have not been seen in touch with the leader"),
                hint="conclave health; --force accepts the outage",
            )

    async def hand_over(self, node: Node) -> None:
        """Move leadership away from a node, and check again. Followers do not talk to each other,
        so only a new leader shows whether they can."""
        if node.name != self._supervisor.readiness.leadership.leader or not self._needs_check(node):
            return
        others = _quorum_without(node.name, self._supervisor.health.look(), float("inf"))
        successors = [name for name in others if name in self._nodes]
        with suppress(ClusterError):  # the node tries again when it stops
            await self._commands.call("transfer", {"to": next(iter(successors), None)})
        await self.check(node)

    async def caught_up(self, node: Node) -> None:
        """Wait until a restarted node serves, and has applied what was committed by then.

        Raises:
            WaitTimeout: with the reasons.
        """
        supervisor = self._supervisor
        commit: int | None = None

        def back() -> bool:
            nonlocal commit
            states = {each["name"]: each["state"] for each in supervisor.health.look()["members"]}
            page = node.page.status()
            if page is None or states.get(node.name, "unavailable") == "unavailable":
                return node.removed
            if commit is None:
                pages = (each.page.status() for each in self._nodes.serving)
                commit = max(each.commit for each in pages if each)
            return page.applied >= commit

        try:
            await supervisor.until(back, START_TIMEOUT_MS, f"recovery of {node.name}")
        except WaitTimeout as error:
            texts = [reason["text"] for reason in supervisor.health.look()["reasons"]]
            raise WaitTimeout("; ".join([error.message, *texts]), hint="conclave health") from None

    def _needs_check(self, node: Node) -> bool:
        """Whether the quorum must be checked before this node goes down. Not with one or two
        voters: they lose the quorum in any case."""
        votes = node.state is State.RUNNING and not node.learner and not node.removed
        return votes and self._nodes.voters > 2 and not self._force


def _quorum_without(name: str, health: HealthDocument, within_ms: float) -> list[str]:
    """The other voters that can commit a write: those that are healthy or only late, and lead or
    were in touch with the leader within a time."""
    late = {reason["member"] for reason in health["reasons"] if reason["code"] == "late"}
    return [
        member["name"]
        for member in health["members"]
        if member["name"] != name and member["voter"]
        if member["state"] == "healthy" or member["name"] in late
        if (member["contact_age_ms"] or 0.0) <= within_ms
    ]
