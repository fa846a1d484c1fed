"""Sends the supervisor's requests to the voters, and repeats them until a deadline."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import TYPE_CHECKING, Final, TypeVar

from conclave.cluster.host.deadline import Deadline
from conclave.cluster.model.errors import Degraded
from conclave.cluster.model.hints import Hint, command, either
from conclave.cluster.model.state import State
from conclave.cluster.operations.caller import caller_login
from conclave.cluster.supervisor.status import recovery_hint
from conclave.cluster.supervisor.supervisor import Supervisor
from conclave.cluster.supervisor.table import Node

if TYPE_CHECKING:
    from conclave.cluster.operations.member_client import Members

CALL_S: Final = 6.0
"""Slightly longer than the members' own request timeout."""
FIRST_RETRY_S: Final = 0.01
RETRY_S: Final = 0.1
"""The pause between two attempts grows to this."""
COMING: Final = frozenset({State.STARTING, State.STOPPING, State.BACKOFF})
"""States of a node that may serve soon. A stopping one may be restarting."""
T = TypeVar("T")


class Requests:
    """The requests of one supervisor."""

    def __init__(self, supervisor: Supervisor, load_members: Callable[[], Members]) -> None:
        """`load_members` is called in threads, and imports modules."""
        self._supervisor = supervisor
        self._load_members = load_members
        self._is_per_command = supervisor.config.capabilities.login_per_command
        self.kept_login: tuple[str, str] | None = None
        """Of `authenticate`."""

    @property
    def login(self) -> tuple[str, str] | None:
        """The user and password for a real etcd with authentication. Never stored. On a connected
        cluster, each command brings its own."""
        return caller_login() if self._is_per_command else self.kept_login

    def keep_login(self, login: tuple[str, str]) -> None:
        """Use a login for later commands, unless the cluster is a connected one."""
        if not self._is_per_command:
            self.kept_login = login

    async def client(self) -> Members:
        """The client for the members. Its requests block."""
        members = await asyncio.to_thread(self._load_members)
        return members.as_user(self.login) if self.login else members

    async def move_leader(self, leader: Node, to: Node, timeout_ms: int) -> None:
        """Ask the leader to transfer leadership.

        Raises:
            ClusterError: it refused or did not answer.
        """
        request = (await self.client()).move_leader
        await asyncio.to_thread(request, leader.direct_endpoint, to.member_id, timeout_ms / 1e3)

    async def database_bytes(self, node: Node) -> tuple[int, int]:
        """Ask one node for the size of its database, and its size after a defragmentation.

        Raises:
            ClusterError: it refused or did not answer.
        """
        request = (await self.client()).database_bytes
        return await asyncio.to_thread(request, node.direct_endpoint, CALL_S, node.member_id)

    async def cluster_version(self) -> str:
        """etcd's cluster version, by the first serving voter that tells; "" = none does."""
        request = (await self.client()).cluster_version
        for node in self._supervisor.nodes.serving:
            if not node.learner and (
                found := await asyncio.to_thread(request, node.direct_endpoint)
            ):
                return found
        return ""

    # The requests of a membership change. Each is repeated, and raises, as `ask` says.

    async def learners(self, deadline: Deadline) -> dict[int, bool]:
        """The leader's members by ID, and whether each is a learner."""
        return await self.ask(lambda members, urls: members.learners(urls, CALL_S), deadline)

    async def membership(
        self, peer_url: str, deadline: Deadline, call_s: float
    ) -> tuple[dict[int, bool], int]:
        """The result of `learners`, and the ID of an unstarted member at this address, or 0."""
        return await self.ask(
            lambda members, urls: members.membership(urls, peer_url, call_s), deadline
        )

    async def commit_write(
        self, deadline: Deadline, call_s: float, *, through: Node | None = None
    ) -> None:
        """Commit a write that changes no key. By default, it goes through the leader."""

        def commit(members: Members, urls: list[str]) -> None:
            members.commit_write(urls[0] if through is None else through.direct_endpoint, call_s)

        await self.ask(commit, deadline)

    async def remove(self, member_id: int, deadline: Deadline, *, avoid: Node | None) -> None:
        """Remove a member. `avoid` is its node, which is asked last."""
        await self.ask(
            lambda members, urls: members.remove(urls, member_id, CALL_S), deadline, avoid=avoid
        )

    async def add_learner(self, peer_url: str, deadline: Deadline) -> int:
        """Add a member without a vote; returns its ID."""
        return await self.ask(
            lambda members, urls: members.add_learner(urls, peer_url, CALL_S), deadline
        )

    async def promote(self, member_id: int, deadline: Deadline) -> None:
        """Make a learner a voter. Raises `NotReady` if it has not caught up by the deadline."""
        await self.ask(lambda members, urls: members.promote(urls, member_id, CALL_S), deadline)

    async def check_login(self, login: tuple[str, str], deadline: Deadline) -> None:
        """Check a user and a password, if authentication is enabled."""
        await self.ask(lambda members, urls: members.check_login(urls, login, CALL_S), deadline)

    async def ask(
        self,
        request: Callable[[Members, list[str]], T],
        deadline: Deadline,
        *,
        avoid: Node | None = None,
    ) -> T:
        """Send a request to the members, and repeat it while they cannot execute it yet.

        Raises:
            Degraded: there is no quorum, or they could not execute it until the deadline.
            ClusterError: they refused or did not answer.
        """
        pause_s = FIRST_RETRY_S
        while True:
            self._supervisor.check_not_stopping()
            self._check_quorum()
            try:
                return await asyncio.to_thread(request, await self.client(), self._endpoints(avoid))
            except Degraded:
                if deadline.left_s < RETRY_S:
                    raise
            except OSError as error:  # no free descriptor for a connection or a module
                if deadline.left_s < RETRY_S:
                    raise Degraded(f"the supervisor cannot send the request: {error}") from error
            await asyncio.sleep(pause_s)
            pause_s = min(1.5 * pause_s, RETRY_S)

    def _check_quorum(self) -> None:
        """Check that a majority serves. Otherwise the members would answer only after seconds,
        without a reason."""
        nodes = self._supervisor.nodes
        coming = any(node.timers or node.state in COMING for node in nodes)
        if nodes.voters_up < nodes.quorum_needed and not coming:
            away = sorted(nodes.external_members.keys() - nodes.external_members_up())
            hint: Hint | str = recovery_hint(self._supervisor) or either(
                command("start", "down"), command("resume", "paused")
            )
            if away and len(nodes.serving) == len(nodes):
                hint = f"start member {away[0]:x} with the settings that etcdctl member add printed"
            raise Degraded(
                f"{nodes.voters_up} of {nodes.voters} voters are serving, but a membership change "
                f"requires {nodes.quorum_needed}",
                hint=hint,
            )

    def _endpoints(self, avoid: Node | None) -> list[str]:
        """Endpoints of serving voters, the leader first and `avoid` last."""
        leader = self._supervisor.readiness.leadership.leader
        voters = [node for node in self._supervisor.nodes.serving if not node.learner]
        ranked = sorted(voters, key=lambda node: (node is avoid, node.name != leader))
        if not ranked:
            raise Degraded("no voting member is serving", hint=command("start", "all"))
        return [node.direct_endpoint for node in ranked]


def deadline_after(timeout_ms: float) -> Deadline:
    """A deadline that progress does not move."""
    return Deadline(timeout_ms, fixed=True)


def left_ms(deadline: Deadline) -> float:
    return max(1.0, deadline.left_s * 1e3)
