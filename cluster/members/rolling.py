"""Restarts or kills nodes one at a time, for `--rolling` of `restart`, `kill` and `up`.

    check that the others are a healthy quorum ─► restart the node ─► wait until it has caught up

After a node has failed the check or has not recovered, no further running node is touched. After
the client has left, no further node at all is touched, and the current one still comes back.
A node that is removed in the meantime is passed over. On a cluster that others depend on, the
leader is always last.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress

from conclave.cluster.host.deadline import Deadline
from conclave.cluster.members.commands import (
    INTERRUPTED,
    Action,
    Commands,
    Subject,
)
from conclave.cluster.members.gate import confirmed_voters
from conclave.cluster.members.order import S, leader_last
from conclave.cluster.members.parts import Part
from conclave.cluster.members.rules.may_leave import FRAGILE_VOTERS_MAX
from conclave.cluster.members.transfers import Transfers
from conclave.cluster.methods.nodes import Kill, RestartNodes, Transfer
from conclave.cluster.model.document import Affected
from conclave.cluster.model.errors import BadRequest, ClusterError, NoSuchNode, Unsafe, WaitTimeout
from conclave.cluster.model.hints import Hint, command
from conclave.cluster.model.state import State
from conclave.cluster.operations.caller import caller_has_left
from conclave.cluster.process.process import START_TIMEOUT_MS
from conclave.cluster.supervisor.catching_up import reporting
from conclave.cluster.supervisor.supervisor import Supervisor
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
        transfers: Transfers,
        params: Kill | RestartNodes,
        done: str,
        *,
        can_force: bool = True,
    ) -> None:
        self._commands = commands
        self._supervisor = commands.supervisor
        self._nodes = commands.supervisor.nodes
        self._gate = commands.gate
        self._transfers = transfers
        self._params = params
        self._done = done
        self._is_strict = not commands.supervisor.config.capabilities.injects_faults
        self._can_force = can_force and not self._is_strict
        self._refusal: ClusterError | None = None
        self._gap_due = False
        self._places: dict[str, int] = {}
        """For each subject, the position of the first selector that matched it."""
        self.subjects: list[Subject] = []
        commands.subjects(params, params.nodes)  # checks the size of the request
        for place, word in enumerate(word for each in params.nodes for word in each.split(",")):
            for subject in commands.subjects(params, [word]):
                self._add(subject, 0 if self._is_strict else place)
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

    async def run(self, act: Action) -> Affected:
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
                cause = "it has failed on {}" if self._is_strict else "{} has not recovered"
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
        raise NoSuchNode(f"{name} has been removed", hint=command("status"))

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
        needed = away and nodes.voters_up <= nodes.quorum_needed and self._params.rolling
        return not needed, self._places[subject.name], not away

    def _check_caller(self) -> None:
        if caller_has_left():
            raise ClusterError(f"not {self._done}, {INTERRUPTED}", hint=command("status"))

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

    async def check_returns(self) -> None:
        """Check before the first restart that each node could start again. Raises like the gate."""
        if self._is_strict or not self._params.force:
            for node in (each for each in self.subjects if isinstance(each, Node)):
                await self._gate.check_return(node.name)

    async def check(self, node: Node) -> None:
        """Wait until the cluster is seen to have a quorum without a node.

        Raises:
            Unsafe: it has none. The message names the members that are not healthy.
            ClusterError: the client has left.
        """
        if self._params.force:
            return
        try:
            await self._gate.check_leave([node.name], "restart")
        except Unsafe as error:
            self._check_caller()
            error.message = f"not {self._done}, because {error.message}"
            if self._can_force:
                error.advice = Hint(error.advice, "; --force accepts the outage")
            raise
        self._check_caller()

    async def prepare(self, node: Node) -> None:
        """Make sure that the cluster serves without a node. Raises like `check`.

        A leader hands over first. Followers do not talk to each other, so only a new leader shows
        whether they can.
        """
        await self.check(node)
        leads = node.name == self._supervisor.readiness.leadership.leader
        if not leads or self._params.force or self._nodes.voters <= FRAGILE_VOTERS_MAX:
            return
        able = confirmed_voters(self._supervisor.health.look(), float("inf"), may_lag=False)
        successors = [name for name in able if name in self._nodes and name != node.name]
        # A successor that is restarted later would cost another election.
        successors.sort(key=lambda name: (name in self._waiting, -self._places.get(name, 0)))
        with suppress(ClusterError):  # the node tries again when it stops
            await self._transfers.transfer(Transfer(to=next(iter(successors), None)))
        await self.check(node)

    async def restart(self, node: Node, timeout_ms: int) -> None:
        """Restart a prepared node, and wait until it has caught up, unless that needs more nodes.

        Raises:
            ClusterError: the gate has refused, or it has not come back.
        """
        was_away = node.state is not State.RUNNING
        is_fault = self._params.force and not self._is_strict
        await self._gate.restart(node.name, timeout_ms, is_fault=is_fault)
        if not (was_away and self._nodes.voters_up < self._nodes.quorum_needed):
            await await_catch_up(self._supervisor, node)


async def await_catch_up(supervisor: Supervisor, node: Node) -> None:
    """Wait until a node that was away serves, and has applied what was committed by then. The wait
    ends when the client leaves.

    Raises:
        WaitTimeout: with the reasons.
    """
    commit: int | None = None

    def back() -> bool:
        nonlocal commit
        states = {each["name"]: each["state"] for each in supervisor.health.look()["members"]}
        page = node.page.status() if node.state is State.RUNNING else None
        if page is None or states.get(node.name, "unavailable") == "unavailable":
            return node.removed
        if commit is None:
            pages = (each.page.status() for each in supervisor.nodes.serving)
            commit = max(each.commit for each in pages if each)
        return page.applied >= commit

    deadline, what = Deadline(START_TIMEOUT_MS), f"waiting for {node.name} to recover"
    try:
        with deadline.following(), reporting([node], supervisor.nodes):
            await supervisor.until(lambda: back() or caller_has_left(), deadline, what)
    except WaitTimeout as error:
        raise WaitTimeout(
            supervisor.with_obstacles(error.message), hint=command("health")
        ) from None
