"""The gate: each start and stop of single members by a command or a repair passes here.

    caller ──► Gate ──► may_start, may_leave (pure) ──► Driver

The checks belong to the actions, so a caller cannot forget one. A caller with several steps asks
for the same checks before its first step. Only a *fault* may break the quorum, and a fault on an
external etcd must be one that can be undone.

The `Driver` is `drivers.local.driver.LocalDriver` for the members that the supervisor runs,
`drivers.machines.driver.MachineDriver` for a connected cluster, and `drivers.target.TargetDriver`
for a drill's target.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Collection
from contextlib import suppress
from dataclasses import replace
from typing import Final

from conclave.cluster.members.driver import Driver
from conclave.cluster.members.rules.inspection import Inspection
from conclave.cluster.members.rules.may_leave import Absence, may_leave
from conclave.cluster.members.rules.may_start import may_start
from conclave.cluster.members.rules.member import Member
from conclave.cluster.model.document import HealthDocument
from conclave.cluster.model.errors import ClusterError, Unsafe, WaitTimeout
from conclave.cluster.model.hints import Hint, command
from conclave.cluster.model.state import State
from conclave.cluster.operations.caller import caller_has_left
from conclave.cluster.supervisor.status import recovery_hint
from conclave.cluster.supervisor.supervisor import Supervisor

REVIEW_S: Final = 5.0


class Gate:
    """The gate of one cluster. Each method raises the `ClusterError` of a refusal or a failure."""

    def __init__(self, supervisor: Supervisor, driver: Driver) -> None:
        self._supervisor = supervisor
        self._driver = driver

    # Evidence.

    async def refresh(self) -> None:
        """Begin an operation: no other one may be moving the stores, and the health is current."""
        self._supervisor.check_stores_free()
        await self.await_evidence()

    async def await_evidence(self) -> None:
        """Wait until the health has evidence from after this call."""
        await self._driver.refresh()

    def why_down(self, name: str) -> str | None:
        """Why a member needs a start; None = it does not."""
        return self._driver.why_down(name)

    async def inspect(self, name: str) -> Inspection:
        """Look at a member's machine. The health and the repairs use the result too."""
        found = await self._driver.inspect(name)
        self._supervisor.note_inspection(name, found)
        return found

    async def review(self) -> None:
        """Inspect the members again whose hints rest on an inspection. A person may have followed
        those hints. A machine that is slow or silent keeps its last result."""
        nodes = self._supervisor.nodes
        names = [each.name for each in nodes if each.inspection and not each.inspection.error]
        with suppress(TimeoutError):
            async with asyncio.timeout(REVIEW_S):
                await asyncio.gather(*map(self.inspect, names), return_exceptions=True)

    # Starts.

    async def check_start(self, name: str, *, with_new_store: bool = False) -> Inspection:
        """Check that a member may start, with its own store or with a new one."""
        self._driver.check_able(name, "start")
        return await self._check_start(name, with_new_store=with_new_store)

    async def check_return(self, name: str) -> None:
        """Check that a member could start again after a restart has stopped it."""
        self._driver.check_able(name, "restart")
        await self._check_start(name)

    async def start(self, name: str) -> None:
        """Launch a member. That never waits for an operation, because it may need this member."""
        await self.check_start(name)
        await self._driver.start(name)

    async def await_service(
        self, name: str, lacks_quorum: Callable[[], bool] = lambda: False
    ) -> None:
        """As `Driver.await_service`."""
        await self._driver.await_service(name, lacks_quorum)

    async def _check_start(self, name: str, *, with_new_store: bool = False) -> Inspection:
        found, node = await self.inspect(name), self._supervisor.nodes.get(name)
        member = Member(
            name=name,
            voter=node is not None and not node.learner,
            is_intended=node is not None and node.was_ended,
            inspection=found,
        )
        if refusal := may_start(member, with_new_store=with_new_store):
            raise refusal
        return found

    # Stops.

    async def check_leave(self, names: Collection[str], absence: Absence) -> None:
        """Wait until the cluster is seen to keep its quorum without some members.

        Only contact with the leader after this call counts, because a member that was cut off a
        moment ago still looks healthy. Members need some time after an election or a restart, so
        the refusal comes at once only if waiting cannot help. The wait also ends when the caller
        leaves.
        """
        supervisor, asked_ms = self._supervisor, self._supervisor.events.now_ms()
        refusal: ClusterError | None = None

        def is_decided() -> bool:
            nonlocal refusal
            refusal = self._refusal_since(asked_ms, names, absence)
            if refusal is None or caller_has_left():
                return True
            at_best = [self._at_best(each) for each in self._members()]
            return self._may_leave(names, at_best, absence) is not None

        with suppress(WaitTimeout):
            await supervisor.until(is_decided, supervisor.health.limits.commit_ms, "health")
        if refusal is None:
            return
        # If too few voters have data, no start brings the quorum back.
        if absence != "restart" and (recovery := recovery_hint(supervisor)):
            refusal.advice = Hint(recovery)
        raise refusal

    def _refusal_since(
        self, asked_ms: float, names: Collection[str], absence: Absence
    ) -> ClusterError | None:
        """Count only the voters that have had contact with the leader since a time."""
        waited_ms = self._supervisor.events.now_ms() - asked_ms
        health = self._supervisor.health.look()
        confirmed = confirmed_voters(health, waited_ms, may_lag=absence != "restart")
        members = [_away_unless_in(confirmed, each) for each in self._members()]
        if refusal := self._may_leave(names, members, absence):
            return refusal
        if absence == "restart":
            return self._against_cut(names, health)
        return None

    async def check_fault(self, name: str) -> None:
        """Check that a fault which ends a member can be undone, if others depend on that."""
        if self._supervisor.config.capabilities.needs_consent and not self.why_down(name):
            try:
                await self._check_start(name)
            except ClusterError as error:
                text = f"refusing to inject a fault that could not be undone: {error.message}"
                raise Unsafe(text, hint=error.advice) from error

    async def stop(self, name: str, timeout_ms: float, *, is_fault: bool = False) -> bool:
        """Stop a member, as `Driver.stop`. A replacement of all stores may stop every member."""
        if is_fault:
            await self.check_fault(name)
        elif not self._supervisor.stores_in_use:
            self._check_leave_now(name)
        return await self._driver.stop(name, timeout_ms)

    async def restart(self, name: str, timeout_ms: float, *, is_fault: bool = False) -> None:
        """Restart a member, as `Driver.restart`."""
        if is_fault:
            await self.check_fault(name)
        else:
            await self.check_return(name)
            self._check_leave_now(name)
        await self._driver.restart(name, timeout_ms)

    def _check_leave_now(self, name: str) -> None:
        if refusal := self._may_leave([name], self._members(), "restart"):
            raise refusal

    def _members(self) -> list[Member]:
        return list(self._supervisor.health.members_situation().members)

    def _may_leave(
        self, names: Collection[str], members: list[Member], absence: Absence
    ) -> ClusterError | None:
        runs_etcd = self._supervisor.config.engine == "etcd"
        return may_leave(names, members, absence, runs_etcd=runs_etcd)

    def _at_best(self, member: Member) -> Member:
        """A member as it would be if waiting helped."""
        node = self._supervisor.nodes.get(member.name)
        stays_away = node is not None and (not node.live or node.state is State.PAUSED)
        return member if stays_away else replace(member, condition="healthy")

    def _against_cut(self, names: Collection[str], health: HealthDocument) -> ClusterError | None:
        """Without the leader, the followers need their links to each other."""
        cuts = [each["text"] for each in health["reasons"] if each["code"] == "cut"]
        if not cuts:
            return None
        # The health has found that the links which remain survive the loss of any member.
        if health["may_fail"]:
            return None
        if self._supervisor.readiness.leadership.leader not in names:
            return None
        return Unsafe(f"quorum would be lost: {'; '.join(cuts)}", hint=command("health"))


def confirmed_voters(health: HealthDocument, within_ms: float, *, may_lag: bool) -> list[str]:
    """The voters that can commit a write, and that lead or have had contact with the leader within
    a time. One that is only late counts in any case."""
    late = {reason["member"] for reason in health["reasons"] if reason["code"] == "late"}
    states = ("healthy", "degraded") if may_lag else ("healthy",)
    return [
        member["name"]
        for member in health["members"]
        if member["voter"] and (member["state"] in states or member["name"] in late)
        if (member["contact_age_ms"] or 0.0) <= within_ms
    ]


def _away_unless_in(confirmed: Collection[str], member: Member) -> Member:
    is_doubtful = member.serves and member.name not in confirmed
    return replace(member, condition="away") if is_doubtful else member
