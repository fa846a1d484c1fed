"""The steps of a membership change that act on a node, and their form for the supervisor's own.

The controller sends the requests to the members. `management.machines.members` has the same steps
for a connected cluster.
"""

from __future__ import annotations

from contextlib import suppress
from dataclasses import replace
from typing import Final, Protocol

from conclave.cluster.directories.space import check_room
from conclave.cluster.host.deadline import Deadline
from conclave.cluster.management.members.requests import COMING, Requests
from conclave.cluster.management.members.retirement import Retirement
from conclave.cluster.management.registry import NodeRegistry
from conclave.cluster.model.errors import ClusterError
from conclave.cluster.model.state import DOWN, State
from conclave.cluster.operations.members.next_step import Actual, Progress
from conclave.cluster.process.restart_policy import ExitClass
from conclave.cluster.supervisor.donor import choose_donor
from conclave.cluster.supervisor.supervisor import Supervisor
from conclave.cluster.supervisor.table import Node
from conclave.store.space import size_of_tree

STARTS_MAX: Final = 3
"""A new etcd exits if it starts before its peers, as it may after `up`."""
DONOR_S: Final = 2.0


class Steps(Protocol):
    """Each method concerns the node of a name, can be repeated, and may raise `ClusterError`."""

    def peer_url(self, name: str) -> str:
        """The URL of its next member. Several are separated by commas."""

    async def check_quorum(self, name: str) -> None:
        """Check what the engine requires of the other members, before they are asked."""

    async def check(self, name: str) -> None:
        """Check that it can get a new store. Nothing is changed."""

    def prepare(self, name: str) -> None:
        """Reserve what its next member needs."""

    async def observe(self, name: str, actual: Actual) -> Actual:
        """Add its ID and its progress to a member list."""

    async def release(self, name: str) -> None:
        """Called before its member is removed."""

    async def retire(self, name: str) -> None:
        """Stop the process of its removed member."""

    def admit(self, name: str, member_id: int) -> None:
        """Called after a learner was added for it."""

    async def start(self, name: str, deadline: Deadline) -> None:
        """Start that learner without data."""

    async def catch_up(self, name: str, deadline: Deadline) -> None:
        """Wait until the learner has data, or is down."""

    def down_error(self, name: str) -> ClusterError:
        """The error for a learner that keeps failing."""


class NodeSteps(Steps):
    """The steps for nodes that the supervisor runs."""

    def __init__(
        self,
        supervisor: Supervisor,
        registry: NodeRegistry,
        retirement: Retirement,
        requests: Requests,
    ) -> None:
        self._supervisor = supervisor
        self._registry = registry
        self._retirement = retirement
        self._requests = requests

    def peer_url(self, name: str) -> str:
        return self._registry.peer_url(name)

    async def check_quorum(self, name: str) -> None:
        """The states of the processes are enough, and the commands check those."""

    async def check(self, name: str) -> None:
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

    async def release(self, name: str) -> None:
        """Nothing is needed."""

    async def retire(self, name: str) -> None:
        if node := self._supervisor.nodes.get(name):
            await self._retirement.retire(node)
        else:
            self._registry.remove(name)

    def admit(self, name: str, member_id: int) -> None:
        self._supervisor.admit(self._registry.add(name, member_id))

    async def start(self, name: str, deadline: Deadline) -> None:
        """A copy is usable only if the donor's files have the new member. The donor writes that
        change with its next entry."""
        node = self._supervisor.nodes[name]
        if donor := choose_donor(self._supervisor, node):
            with suppress(ClusterError):  # the node then gets records
                await self._requests.ask(
                    lambda members, _: members.commit_write(donor.direct_endpoint, DONOR_S),
                    deadline,
                )
        await self._supervisor.start(node)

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
        hint = f"conclave replace {name}, or conclave remove {name}"
        if ended and ended["reason"] == ExitClass.STORAGE.value:
            hint = f"free space or repair the disk, then conclave replace {name}"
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
