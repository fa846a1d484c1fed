"""Assesses a cluster before a repair: collects the evidence, and gets its steps. Read-only."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING, Final

from conclave.cluster.diagnosis.advice import with_causes
from conclave.cluster.engine.own import Engine
from conclave.cluster.management.diagnosis_commands import DiagnosisCommands
from conclave.cluster.members.gate import Gate
from conclave.cluster.model.diagnosis import Cause
from conclave.cluster.model.errors import ClusterError
from conclave.cluster.model.state import State
from conclave.cluster.observe.comparison import Candidate, compare
from conclave.cluster.observe.login import Login
from conclave.cluster.observe.tls import Tls
from conclave.cluster.repair.plan.choice import Step, next_steps
from conclave.cluster.repair.plan.situation import Situation
from conclave.cluster.supervisor.supervisor import Supervisor
from conclave.progress import report
from conclave.transport.tls import ClientFiles

if TYPE_CHECKING:
    from conclave.cluster.engine.comparer import Comparer
    from conclave.cluster.measurement.access import Access

DIAGNOSIS_S: Final = 3.0


@dataclass(frozen=True, slots=True)
class Assessment:
    """A situation, and the steps that follow from it."""

    situation: Situation
    steps: list[Step]
    causes: Sequence[Cause] = ()
    """Those of a diagnosis, if the health alone had no step to perform."""

    @classmethod
    def of(cls, situation: Situation, causes: Sequence[Cause] = ()) -> Assessment:
        situation = with_causes(situation, causes)
        return cls(situation, next_steps(situation), causes)


class Survey:
    """The assessments of one cluster."""

    def __init__(
        self,
        supervisor: Supervisor,
        engine: Engine,
        gate: Gate,
        diagnosis: DiagnosisCommands,
        comparer: Comparer | None,
        access: Callable[[], Access],
    ) -> None:
        self._supervisor = supervisor
        self._engine = engine
        self._gate = gate
        self._diagnosis = diagnosis
        self._comparer = comparer
        self._access = access

    def known(self) -> Assessment:
        """The steps that follow from what the supervisor already knows. It sends no request."""
        health = self._supervisor.health
        recorded = self._diagnosis.causes(health.look())
        now = replace(health.situation(), slow_leader=self._diagnosis.late_leader())
        # Only a live diagnosis decides what fills the database.
        return Assessment.of(now, [each for each in recorded if each["cause"] != "space"])

    async def fresh(
        self, may_perform: Callable[[Step], bool], *, is_thorough: bool = False
    ) -> Assessment:
        """The steps that follow from new evidence. Only these are performed.

        Args:
            may_perform: whether the caller would perform a step.
            is_thorough: diagnose even a cluster about which nothing is known.
        """
        await self._refresh()
        await asyncio.gather(*map(self._inspect, self._supervisor.nodes.names))
        verified = await self._compare()
        found = Assessment.of(self._situation(verified))
        if not self._needs_diagnosis(found, may_perform, is_thorough=is_thorough):
            return found
        report("diagnosing", 0)
        await self._engine.await_login("diagnose")
        diagnosis = await self._diagnosis.live(DIAGNOSIS_S)
        return Assessment.of(self._situation(verified), diagnosis["causes"])

    async def _refresh(self) -> None:
        """Bring the health up to date, from the same sources as the command `health`."""
        await self._gate.await_evidence()
        if self._comparer is not None:
            await self._comparer.refresh()
        await self._gate.review()
        await self._supervisor.health.measure_disks()
        self._supervisor.health.look()  # records a change as an event

    def _situation(self, verified: frozenset[str]) -> Situation:
        return replace(self._supervisor.health.situation(), verified=verified)

    def _needs_diagnosis(
        self, found: Assessment, may_perform: Callable[[Step], bool], *, is_thorough: bool
    ) -> bool:
        now = found.situation
        # A diagnosis takes seconds, and must not delay a step that is possible now.
        if any(not each.obstacle and may_perform(each) for each in found.steps):
            return False
        # Something may be wrong, and no step explains it.
        all_healthy = all(each.condition == "healthy" for each in now.members)
        is_suspect = is_thorough or not all_healthy or not now.serves
        if is_suspect and not found.steps:
            return True
        # A diagnosis decides what fills the database.
        if now.space is not None:
            return True
        # It also confirms a slow leader, which the records can only suspect.
        return self.known().situation.slow_leader is not None

    async def _inspect(self, name: str) -> None:
        """Inspect the process and the store of a member that is not seen to run.

        The supervisor keeps the result. It can turn the condition `down` or `unseen` into `lost`.
        """
        node = self._supervisor.nodes.get(name)
        if node is None:
            return
        if node.live and node.state is not State.UNKNOWN:
            return
        with suppress(ClusterError):  # a start will report that
            await self._gate.inspect(name)

    async def _compare(self) -> frozenset[str]:
        """The members whose data a comparison confirms. Without one, none is confirmed."""
        now = self._supervisor.health.situation()
        if not _needs_comparison(now):
            return frozenset()
        report("comparing the members", 0)
        if self._comparer is not None:
            return (await self._comparer.compare()).verified
        serving = [each.name for each in now.members if each.serves]
        candidates = []
        for node in self._supervisor.nodes:
            # A member that does not serve counts for the majority, but is not asked.
            endpoint = node.direct_endpoint if node.name in serving else ""
            candidates.append(Candidate(node.name, node.member_id, endpoint, not node.learner))
        access = self._access()
        tls = Tls(access.tls or ClientFiles())
        return (await compare(candidates, tls, Login(token=access.token()))).verified


def _needs_comparison(now: Situation) -> bool:
    """Hashes cost each member a scan, so they are taken only for a step that depends on them."""
    # A new member copies one member's data, and so makes it that of the majority.
    if any(each.action == "replace" and not each.obstacle for each in next_steps(now)):
        return True
    # A CORRUPT alarm is disarmed only if all members agree.
    return now.has_corrupt_alarm and all(each.serves for each in now.members)
