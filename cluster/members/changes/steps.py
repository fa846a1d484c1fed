"""The steps of a membership change that start or stop a process. Each passes the gate here.

    Controller ──► Steps ─┬─► Gate ──► Driver      start, stop
                          └─► Provisioner          the rest, for one kind of cluster

A provisioner never calls the gate. It tells `Steps` what its member needs.
"""

from __future__ import annotations

from collections.abc import Awaitable
from contextlib import AbstractContextManager, nullcontext, suppress
from typing import Final, Protocol

from conclave.cluster.host.deadline import Deadline
from conclave.cluster.members.changes.next_step import Actual
from conclave.cluster.members.gate import Gate
from conclave.cluster.members.rules.inspection import Inspection
from conclave.cluster.model.errors import ClusterError
from conclave.cluster.operations.requests import Requests
from conclave.cluster.supervisor.table import Node

STARTS_MAX: Final = 3
"""A new etcd exits if it starts before its peers, as it may after `up`."""
DONOR_S: Final = 2.0


class StoreUnusedError(Exception):
    """A new member runs without the store in this directory. It may be a cluster of its own."""

    def __init__(self, directory: str) -> None:
        super().__init__(directory)
        self.directory = directory


class Provisioner(Protocol):
    """Gives a new member its address and its store, and follows it. Each driver has one.

    Each method concerns the node of a name, can be repeated, and may raise `ClusterError`.
    """

    needs_stop: bool
    """The process of a removed member must be stopped. False = it exits by itself."""

    def peer_url(self, name: str) -> str:
        """The URL of its next member. Several are separated by commas."""

    def can_inspect(self, name: str) -> bool:
        """Whether it already has a place for a store, which the gate can inspect."""

    def check_room(self, name: str, found: Inspection | None) -> None:
        """Check that a new store fits. `found` is the gate's inspection, if `can_inspect`."""

    def prepare(self, name: str) -> None:
        """Reserve what its next member needs."""

    async def observe(self, name: str, actual: Actual) -> Actual:
        """Add its ID and its progress to a member list."""

    async def retire(self, name: str) -> None:
        """Release what its removed member has used."""

    def admit(self, name: str, member_id: int) -> None:
        """Called after a learner was added for it."""

    def donor(self, name: str) -> Node | None:
        """The node whose files that learner copies; None = it gets its data from the leader."""
        return None

    async def id_for_seed(self, name: str) -> int | None:
        """The ID of that learner, if its place needs a store with this ID; None = it does not."""
        return None

    async def put_seed(self, name: str, member_id: int) -> None:
        """Set the old store aside, and put that one into its place. No process uses either."""
        return

    def counting_failures(self, name: str) -> AbstractContextManager[None]:
        """Surrounds each start and each wait. It turns `StoreUnusedError` into `StartFailed`."""
        return nullcontext()

    async def await_start(self, name: str, deadline: Deadline) -> None:
        """Wait until `observe` can see the learner's process. May raise `StoreUnusedError`."""
        return

    async def catch_up(self, name: str, deadline: Deadline) -> None:
        """Wait until the learner has data, or is down. May raise `StoreUnusedError`."""

    def down_error(self, name: str) -> ClusterError:
        """The error for a learner that keeps failing."""


class Steps:
    """The steps of one cluster. Each can be repeated, and may raise `ClusterError`."""

    def __init__(self, gate: Gate, provisioner: Provisioner, requests: Requests) -> None:
        self._gate = gate
        self.provisioner = provisioner
        self._requests = requests

    async def check(self, name: str) -> None:
        """Check that a node can get a new store. Nothing is changed."""
        found = None
        if self.provisioner.can_inspect(name):
            found = await self._gate.check_start(name, with_new_store=True)
        self.provisioner.check_room(name, found)

    async def retire(self, name: str) -> None:
        """End the process of a removed member."""
        if self.provisioner.needs_stop:
            await self._gate.stop(name, 0)
        await self.provisioner.retire(name)

    async def start(self, name: str, deadline: Deadline) -> None:
        """Start a learner without data."""
        await self._prepare_donor(name, deadline)
        await self._seed(name)
        with self.provisioner.counting_failures(name):
            await self._gate.start(name)
            await self._stop_if_store_unused(name, self.provisioner.await_start(name, deadline))

    async def catch_up(self, name: str, deadline: Deadline) -> None:
        """Wait until a learner has data, or is down."""
        with self.provisioner.counting_failures(name):
            await self._stop_if_store_unused(name, self.provisioner.catch_up(name, deadline))

    async def _prepare_donor(self, name: str, deadline: Deadline) -> None:
        """A copy is usable only if the donor's files have the new member. The donor writes that
        change with its next entry."""
        donor = self.provisioner.donor(name)
        if donor is None:
            return
        with suppress(ClusterError):  # the node then gets records
            await self._requests.ask(
                lambda members, _: members.commit_write(donor.direct_endpoint, DONOR_S), deadline
            )

    async def _seed(self, name: str) -> None:
        member_id = await self.provisioner.id_for_seed(name)
        if member_id is None:
            return
        found = await self._gate.check_start(name, with_new_store=True)
        if found.is_running:  # its machine has restarted since `retire`
            await self._gate.stop(name, 0)
        await self.provisioner.put_seed(name, member_id)

    async def _stop_if_store_unused(self, name: str, wait: Awaitable[None]) -> None:
        """A member that may be a cluster of its own must not take any write."""
        try:
            await wait
        except StoreUnusedError:
            await self._gate.stop(name, 0)
            raise
