"""Restarts or kills nodes one at a time, for `--rolling` of `restart`, `kill` and `up`.

    check that the others are a healthy quorum ─► restart the node ─► wait until it has caught up

After a node has failed the check or has not recovered, no further running node is touched. After
the client has left, no further node at all is touched, and the current one still comes back.
A node that is removed in the meantime is passed over. On a connected cluster, `defrag` works this
way too, and the leader is always last.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress

from conclave.cluster.host.deadline import Deadline
from conclave.cluster.management.caller import caller_has_left
from conclave.cluster.management.commands import (
    INTERRUPTED,
    Action,
    Commands,
    Handler,
    Result,
    Subject,
)
from conclave.cluster.management.order import S, leader_last
from conclave.cluster.management.params import Defrag, Kill, RestartNodes, Transfer
from conclave.cluster.management.parts import Part
from conclave.cluster.model.document import HealthDocument
from conclave.cluster.model.errors import BadRequest, ClusterError, NoSuchNode, Unsafe, WaitTimeout
from conclave.cluster.model.state import State
from conclave.cluster.process.process import START_TIMEOUT_MS
from conclave.cluster.supervisor.catching_up import reporting
from conclave.cluster.supervisor.health import obstacles
from conclave.cluster.supervisor.table import Node


class Rolling:
    """One command that acts on one node at a time.

    Args:
        done: what the command does to a node, for messages: "restarted".
        can_force: whether the command has the option `--force`.

    Raises:
        BadRequest, NoSuchNode: as `Commands.subjects`.
    """

    def __init__(
        self,
        commands: Commands,
        params: Kill | RestartNodes | Defrag,
        done: str,
        *,
        can_force: bool = True,
    ) -> None:
        self._commands = commands
        self._supervisor = commands.supervisor
        self._nodes = commands.supervisor.nodes
        self._params = params
        self._done = done
        self._is_rolling = isinstance(params, Defrag) or params.rolling
        self._is_forced = not isinstance(params, Defrag) and params.force
        self._is_external = commands.supervisor.config.is_connected
        self._can_force = can_force and not self._is_external
        self._refusal: ClusterError | None = None
        self._gap_due = False
        self._places: dict[str, int] = {}
        """For each subject, the position of the first selector that matched it."""
        self.subjects: list[Subject] = []
        commands.subjects(params, params.nodes)  # checks the size of the request
        for place, word in enumerate(word for each in params.nodes for word in each.split(",")):
            for subject in commands.subjects(params, [word]):
                self._add(subject, 0 if self._is_external else place)
        self._waiting = [subject.name for subject in self.subjects]

    def _add(self, subject: Subject, place: int) -> None:
        if isinstance(subject, Part) and subject.is_all:
            raise BadRequest(
                f"{subject.name!r} cannot be {self._done} one at a time",
                hint="list the nodes by name",
            )
        if subject.name not in self._places:
            self._places[subject.name] = place
            self.subjects.append(subject)

    async def run(self, act: Action) -> Result:
        """Run an action on each subject in its turn.

        Raises:
            ClusterError: as `Commands.on_each`.
        """

        async def in_turn(subject: Subject) -> bool:
            self._waiting.remove(subject.name)
            if isinstance(subject, Part) or subject.live:
                if self._refusal is not None:
                    raise self._refusal
                if self._gap_due and isinstance(self._params, Kill):
                    await self.sleep(self._params.gap_ms)
            self._check_caller()
            try:
                changed = await self._act_unless_removed(act, subject)
            except NoSuchNode:  # removed in the meantime
                raise
            except ClusterError as error:
                cause = "it has failed on {}" if self._is_external else "{} has not recovered"
                away = ClusterError(f"not {self._done}, because {cause.format(subject.name)}")
                if not caller_has_left():
                    self._refusal = self._refusal or (error if isinstance(error, Unsafe) else away)
                raise
            self._gap_due |= changed
            return changed

        return await self._commands.on_each(
            self._params, in_turn, self._order, harmful=True, subjects=self.subjects
        )

    async def _act_unless_removed(self, act: Action, subject: Subject) -> bool:
        """A node may exit because of its removal at any moment of its turn."""
        try:
            return await act(subject)
        except ClusterError:
            if not (isinstance(subject, Node) and subject.leaving):
                raise
        # The next check must not count this node as a voter.
        name = subject.name
        await self.until(lambda: subject.removed, START_TIMEOUT_MS, f"waiting for {name} to exit")
        raise NoSuchNode(f"{name} has been removed", hint="conclave status")

    def _order(self, subjects: Sequence[S]) -> Iterator[list[S]]:
        return leader_last(self._supervisor.readiness.leadership, self._rank, subjects)

    def first(self, waiting: Sequence[Node]) -> Node:
        """The node whose turn has come, for a caller that knows itself which nodes wait."""
        self._waiting = [node.name for node in waiting]
        return next(self._order(waiting))[0]

    def _rank(self, subject: Subject) -> tuple[bool, int, bool]:
        """The user's order comes first. Among the nodes of one selector, those that do not serve
        come first, and the leader last. A node that the quorum needs is never left waiting."""
        nodes = self._nodes
        away = isinstance(subject, Node) and subject.state is not State.RUNNING
        needed = away and nodes.voters_up <= nodes.quorum_needed and self._is_rolling
        return not needed, self._places[subject.name], not away

    def _check_caller(self) -> None:
        if caller_has_left():
            raise ClusterError(f"not {self._done}, {INTERRUPTED}", hint="conclave status")

    async def until(
        self, condition: Callable[[], bool], timeout_ms: float | Deadline, what: str
    ) -> None:
        """Wait until a condition holds, or the client has left.

        Raises:
            WaitTimeout: neither happened in time.
        """
        await self._supervisor.until(lambda: condition() or caller_has_left(), timeout_ms, what)

    async def sleep(self, for_ms: float) -> None:
        """Wait for a time, or until the client has left."""
        with suppress(WaitTimeout):
            await self.until(lambda: False, for_ms, "pause")

    async def check(self, node: Node) -> None:
        """Wait until the cluster is seen to have a quorum without a node.

        Only contact with the leader after this call counts, because a member that was cut off a
        moment ago still looks healthy.

        Raises:
            Unsafe: it has none. The message names the members that are not healthy.
            ClusterError: the client has left.
        """
        if not self._needs_check(node):
            return
        supervisor = self._supervisor
        asked_ms = supervisor.events.now_ms()

        def spared() -> bool:
            waited_ms = supervisor.events.now_ms() - asked_ms
            health = supervisor.health.look()
            enough = len(_quorum_without(node.name, health, waited_ms)) >= self._nodes.quorum_needed
            # Without the leader, the followers need their links to each other.
            leads = node.name == supervisor.readiness.leadership.leader
            cut = not health["may_fail"] and any(r["code"] == "cut" for r in health["reasons"])
            return (enough and not (leads and cut)) or not self._needs_check(node)

        def hopeless() -> bool:
            away = [each for each in self._nodes if not each.live or each.state is State.PAUSED]
            left = self._nodes.voters - 1 - sum(not (each.learner or each.leaving) for each in away)
            return left < self._nodes.quorum_needed

        # Members need some time after an election, or after the restart of the node before.
        with suppress(WaitTimeout):
            patience_ms = supervisor.health.limits.commit_ms
            await self.until(lambda: spared() or hopeless(), patience_ms, "health")
        self._check_caller()
        if not spared():
            reasons = obstacles(supervisor.health.look())
            causes = "; ".join(each["text"] for each in reasons if each["member"] != node.name)
            raise Unsafe(
                f"not {self._done}, because quorum would be lost: "
                + (causes or "the other members are not confirmed to be connected to the leader"),
                hint="conclave health"
                + ("; --force accepts the outage" if self._can_force else ""),
            )

    async def hand_over(self, node: Node, transfer: Handler) -> None:
        """Move leadership away from a node, and check again. Followers do not talk to each other,
        so only a new leader shows whether they can."""
        if node.name != self._supervisor.readiness.leadership.leader or not self._needs_check(node):
            return
        others = _quorum_without(node.name, self._supervisor.health.look(), float("inf"))
        successors = [name for name in others if name in self._nodes]
        # A successor that is restarted later would cost another election.
        successors.sort(key=lambda name: (name in self._waiting, -self._places.get(name, 0)))
        with suppress(ClusterError):  # the node tries again when it stops
            await transfer(Transfer(to=next(iter(successors), None)))
        await self.check(node)

    async def prepare(self, node: Node) -> None:
        """Make sure that the cluster serves without a node. Raises like `check`."""
        await self.check(node)
        await self.hand_over(node, self._commands.handler("transfer"))

    async def restart(self, node: Node, timeout_ms: int) -> None:
        """Restart a prepared node, and wait until it has caught up, unless that needs more nodes.

        Raises:
            ClusterError: it has not come back.
        """
        was_away = node.state is not State.RUNNING
        await self._supervisor.restart(node, timeout_ms)
        if not (was_away and self._nodes.voters_up < self._nodes.quorum_needed):
            await self.caught_up(node)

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
            page = node.page.status() if node.state is State.RUNNING else None
            if page is None or states.get(node.name, "unavailable") == "unavailable":
                return node.removed
            if commit is None:
                pages = (each.page.status() for each in self._nodes.serving)
                commit = max(each.commit for each in pages if each)
            return page.applied >= commit

        deadline = Deadline(START_TIMEOUT_MS)
        try:
            with deadline.following(), reporting([node], self._nodes):
                await self.until(back, deadline, f"waiting for {node.name} to recover")
        except WaitTimeout as error:
            message = supervisor.with_obstacles(error.message)
            raise WaitTimeout(message, hint="conclave health") from None

    def _needs_check(self, node: Node) -> bool:
        """Whether the quorum must be checked before this node goes down. Not with one or two
        voters: they lose the quorum in any case."""
        votes = node.state is State.RUNNING and not node.learner and not node.removed
        return votes and self._nodes.voters > 2 and not self._is_forced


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
