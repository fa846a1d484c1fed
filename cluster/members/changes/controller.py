"""Takes the steps of membership changes until the actual state is the intended one.

`cluster.members.changes.next_step` chooses each step. A change that fails before it has had an
effect is cancelled. Any other stays recorded, and is tried again until it is complete, also by the
next supervisor.

    Controller ─┬─► Requests                         remove, add, promote
                └─► Steps ─┬─► Gate ──► Driver       start, stop
                           └─► Provisioner           the rest, for one kind of cluster

A provisioner never calls the gate. It tells `Steps` what its member needs.
"""

from __future__ import annotations

from collections.abc import Awaitable
from contextlib import AbstractContextManager, nullcontext, suppress
from typing import Final, Protocol

from conclave.cluster.host.deadline import Deadline
from conclave.cluster.host.refusal import refusal
from conclave.cluster.members.changes.change import Change, Changes
from conclave.cluster.members.changes.next_step import Actual, Step, has_begun, next_step
from conclave.cluster.members.commands import INTERRUPTED
from conclave.cluster.members.gate import Gate
from conclave.cluster.members.rules.inspection import Inspection
from conclave.cluster.members.transfers import Transfers
from conclave.cluster.model.document import Event
from conclave.cluster.model.errors import ClusterError, NotReady, WaitTimeout
from conclave.cluster.model.hints import AS_ROOT, Hint, again, command, then
from conclave.cluster.model.state import DOWN, State
from conclave.cluster.operations.caller import caller_has_left
from conclave.cluster.operations.reconciliation import Unfinished
from conclave.cluster.operations.requests import CALL_S, COMING, Requests, deadline_after, left_ms
from conclave.cluster.settings.config import ClusterPaths
from conclave.cluster.supervisor.catching_up import reporting
from conclave.cluster.supervisor.status import recovery_hint
from conclave.cluster.supervisor.supervisor import Supervisor
from conclave.cluster.supervisor.table import Node
from conclave.progress import report

ATTEMPT_MS: Final = 8_000
"""Limits an attempt without a command. etcd refuses changes for 5 s after a member's start."""
CHECK_S: Final = 2.0
"""Time to find out whether a failed change had an effect. The client waits 5 s for the response."""
DOWN_MS: Final = 2_000
"""Time for the members to promote a node that is down, which they do if it had caught up."""
APPLY_MS: Final = 5_000
"""Time for a promoted node to apply its promotion. Until then, it refuses writes."""
STARTS_MAX: Final = 3
"""A new etcd exits if it starts before its peers, as it may after `up`."""
DONOR_S: Final = 2.0


class StoreUnusedError(Exception):
    """A new member runs without the store in this directory. It may be a cluster of its own."""

    def __init__(self, directory: str) -> None:
        super().__init__(directory)
        self.directory = directory


class Provisioner(Protocol):
    """Gives a new member its address and its store, and follows it.

    `drivers.local.provisioner.NodeProvisioner` does that for the members that the supervisor runs,
    and `drivers.machines.provisioner.MachineProvisioner` for a connected cluster.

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
    """The steps that start or stop a process. Each can be repeated, or raise `ClusterError`."""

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
            await self._requests.commit_write(deadline, DONOR_S, through=donor)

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


class Controller:
    """The changes of one cluster. Callers of the methods that take steps must have the turn."""

    def __init__(
        self,
        supervisor: Supervisor,
        steps: Steps,
        paths: ClusterPaths,
        requests: Requests,
        transfers: Transfers,
    ) -> None:
        self._supervisor = supervisor
        self.steps = steps
        self._provisioner = steps.provisioner
        self._paths = paths
        self._requests = requests
        self._transfers = transfers
        self.changes = Changes(paths)
        self._inherited = self.changes.by_node
        """The changes of an earlier supervisor that this one has not tried yet."""
        self._errors: dict[str, ClusterError] = {}
        """The error of the last attempt, by node."""
        if supervisor.config.capabilities.runs_members:
            supervisor.events.follow(self._on_event)

    def unfinished(self) -> list[Unfinished]:
        return [self._unfinished(each) for each in self.changes.by_node.values()]

    async def attempt(self) -> None:
        """Nodes that have joined go first, because only one learner is allowed."""
        changes, nodes = self.changes.by_node.values(), self._supervisor.nodes
        for change in sorted(changes, key=lambda change: change.node not in nodes):
            await self._attempt(change)
        self._inherited.clear()

    async def resume(self) -> None:
        """Try the changes of an earlier supervisor, if this one has not yet."""
        if self._inherited:
            await self.attempt()

    async def compare(self, deadline: Deadline) -> None:
        """Follow the changes that were made with etcdctl while no supervisor ran."""
        members = await self._requests.learners(deadline)
        self._supervisor.nodes.take_members(members)
        for node in self._supervisor.nodes:
            if node.member_id not in members:
                await self.steps.retire(node.name)

    async def observe(self, name: str, deadline: Deadline, call_s: float = CALL_S) -> Actual:
        """Ask the leader for the members, and add what the supervisor knows of a node."""
        url = self._provisioner.peer_url(name)
        members, unstarted_id = await self._requests.membership(url, deadline, call_s)
        for node in self._supervisor.nodes:
            node.learner = members.get(node.member_id, node.learner)
        return await self._provisioner.observe(name, Actual(members, unstarted_id=unstarted_id))

    async def perform(
        self, change: Change, actual: Actual, deadline: Deadline, *, joins: bool = True
    ) -> None:
        """Record a change, and take its steps. Without `joins`, stop before a member is added.

        Raises:
            ClusterError: a step has failed. The message says if the change goes on.
        """
        if caller_has_left():  # it has reported that nothing was changed
            raise ClusterError(f"skipped, {INTERRUPTED}")
        try:
            self.changes.record(change)
        except OSError as failure:
            raise self._disk_error(failure, again()) from failure
        self._errors.pop(change.node, None)
        try:
            await self._take_steps(change, actual, deadline, joins=joins)
        except (ClusterError, OSError) as failure:
            error = self._note_error(change, failure)
            with suppress(ClusterError, OSError):
                await self._cancel_unless_begun(change, deadline_after(0), CHECK_S)
            if self.changes.by_node.get(change.node) is not change:
                if isinstance(failure, OSError):
                    error = self._disk_error(failure, again())
                raise error from None
            raise type(error)(
                f"{error.message}; '{change}' is unfinished, and the supervisor keeps trying",
                hint=self._hint(change, error),
                data=error.data,
            ) from failure

    async def _attempt(self, change: Change) -> None:
        deadline = deadline_after(ATTEMPT_MS)
        try:
            if actual := await self._cancel_unless_begun(change, deadline, CALL_S):
                await self._take_steps(change, actual, deadline)
        except (ClusterError, OSError) as failure:
            self._note_error(change, failure)

    async def _cancel_unless_begun(
        self, change: Change, deadline: Deadline, call_s: float
    ) -> Actual | None:
        """Returns the actual state; None = the change is cancelled."""
        # A request without a response may still be committed, but not after a later write.
        await self._requests.commit_write(deadline, call_s)
        actual = await self.observe(change.node, deadline, call_s)
        if has_begun(change, actual):
            return actual
        self.changes.cancel(change)
        self._supervisor.events.append("change.cancelled", change.node, command=change.command)
        return None

    def _disk_error(self, failure: OSError, afterwards: Hint | None = None) -> ClusterError:
        data = self._paths.data
        hint = then(f"free space or repair the disk of {data}", afterwards)
        return ClusterError(refusal(failure, data).message, hint=hint)

    def _note_error(self, change: Change, failure: ClusterError | OSError) -> ClusterError:
        error = self._disk_error(failure) if isinstance(failure, OSError) else failure
        self._errors[change.node] = error
        return error

    def _unfinished(self, change: Change) -> Unfinished:
        if (error := self._errors.get(change.node)) is None:
            return Unfinished(change.command, f"'{change}' is in progress")
        hint = self._hint(change, error).on(self._supervisor.config.name)
        text = f"'{change}' is unfinished: {error.message}; next: {hint}"
        return Unfinished(change.command, text, hint)

    def _hint(self, change: Change, error: ClusterError) -> Hint:
        """The next command for a change that the supervisor keeps trying."""
        if without_quorum := recovery_hint(self._supervisor):
            return Hint(without_quorum)
        # The reader may not have run a command, and another `add` would add another node.
        if error.advice == AS_ROOT:
            method = "remove" if change.command == "remove" else "replace"
            return command(method, change.node, user="root")
        return error.advice or command("wait", "healthy")

    def _on_event(self, event: Event) -> None:
        """A node that was leaving or joining may have no vote, so its exit must not fail `up`.
        `observe` finds its real role."""
        if event["type"] == "node.exited" and event["node"] in self._inherited:
            self._supervisor.nodes[event["node"]].learner = True

    # Steps.

    async def _take_steps(
        self, change: Change, actual: Actual, deadline: Deadline, *, joins: bool = True
    ) -> None:
        """The members are not listed again after a step, because the leader may have left."""
        name, members, steps = change.node, dict(actual.members), self.steps
        while True:
            step = next_step(change, await self._provisioner.observe(name, Actual(members)))
            node = self._supervisor.nodes.get(name)
            match step:
                case Step.REMOVE:
                    await self._remove(change.old_id, node, deadline)
                    del members[change.old_id]
                case Step.RETIRE:
                    await steps.retire(name)
                case Step.JOIN if not joins:
                    return
                case Step.JOIN:
                    members[await self._join(name, deadline)] = True
                case Step.START if node is not None:
                    await steps.start(name, deadline)
                case Step.CATCH_UP if node is not None:
                    await steps.catch_up(name, deadline)
                case Step.PROMOTE if node is not None:
                    await self.promote(node, deadline)
                    members[node.member_id] = False
                case Step.DONE:
                    self.changes.finish(change)
                    self._supervisor.events.append("change.finished", name, command=change.command)
                    report(f"'{change}' is complete", 0)
                    return
                case _:
                    raise self._provisioner.down_error(name)

    async def _remove(self, member_id: int, node: Node | None, deadline: Deadline) -> None:
        """A removed leader costs the clients an election timeout, which only a drill may want."""
        if node is not None and not self._supervisor.config.capabilities.injects_faults:
            with suppress(ClusterError):
                await self._transfers.hand_over(node)
        await self._requests.remove(member_id, deadline, avoid=node)

    async def _join(self, name: str, deadline: Deadline) -> int:
        """Add a learner and its node; returns its ID."""
        self._provisioner.prepare(name)
        peer_url = self._provisioner.peer_url(name)
        self._supervisor.joining = name
        try:
            member_id = await self._requests.add_learner(peer_url, deadline)
        finally:
            self._supervisor.joining = None
        self._provisioner.admit(name, member_id)
        return member_id

    async def promote(self, node: Node, deadline: Deadline) -> None:
        """Make a learner a voter, as soon as it has caught up."""
        down = node.state in DOWN - COMING and not node.timers
        if down:  # waiting does not help it to catch up
            deadline = deadline_after(min(DOWN_MS, left_ms(deadline)))
        try:
            with reporting([node], self._supervisor.nodes):
                await self._requests.promote(node.member_id, deadline)
        except NotReady as error:
            if down:
                error.advice = command("start", node.name)
            raise
        await self._supervisor.until(
            lambda: not node.learner, left_ms(deadline), f"waiting for {node.name} to be promoted"
        )
        with suppress(WaitTimeout):  # the promotion is committed, even if the node is cut off
            await self._supervisor.until(
                lambda: not _serves_as_learner(node),
                deadline_after(min(APPLY_MS, left_ms(deadline))),
                f"waiting for {node.name} to apply its promotion",
            )


def _serves_as_learner(node: Node) -> bool:
    page = node.page.status()
    return node.state is State.RUNNING and page is not None and bool(page.is_learner)
