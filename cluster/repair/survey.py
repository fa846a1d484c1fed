"""Takes a look at a cluster before a repair. It changes nothing."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Sequence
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
class Look:
    situation: Situation
    steps: list[Step]
    causes: Sequence[Cause] = ()
    """Those of a diagnosis, if the health alone had no step to perform."""

    @classmethod
    def at(cls, situation: Situation, causes: Sequence[Cause] = ()) -> Look:
        situation = with_causes(situation, causes)
        return cls(situation, next_steps(situation), causes)


class Survey:
    """The looks at one cluster.

    Args:
        refresh: brings the health up to date, as the command `health` does.
    """

    def __init__(
        self,
        supervisor: Supervisor,
        engine: Engine,
        gate: Gate,
        diagnosis: DiagnosisCommands,
        comparer: Comparer | None,
        access: Callable[[], Access],
        refresh: Callable[[], Awaitable[object]],
    ) -> None:
        self._supervisor = supervisor
        self._engine = engine
        self._gate = gate
        self._diagnosis = diagnosis
        self._comparer = comparer
        self._access = access
        self._refresh = refresh

    def glance(self) -> Look:
        """What the supervisor already knows. It sends no request."""
        health = self._supervisor.health
        recorded = self._diagnosis.causes(health.look())
        now = replace(health.situation(), slow_leader=self._diagnosis.late_leader())
        return Look.at(now, [each for each in recorded if each["cause"] != "space"])

    async def look(self, may_perform: Callable[[Step], bool], *, is_thorough: bool = False) -> Look:
        """The next steps, on fresh evidence.

        Args:
            may_perform: a diagnosis takes seconds, and is left out if the health has such a step.
            is_thorough: diagnose even a cluster about which nothing is known.
        """
        await self._refresh()
        await asyncio.gather(*map(self._inspect, self._supervisor.nodes.names))
        verified = await self._compare()

        def situation() -> Situation:
            return replace(self._supervisor.health.situation(), verified=verified)

        found = Look.at(situation())
        if any(not each.obstacle and may_perform(each) for each in found.steps):
            return found
        is_unwell = any(each.condition != "healthy" for each in found.situation.members)
        is_suspect = is_thorough or is_unwell or not found.situation.serves
        if not ((is_suspect and not found.steps) or self._has_other_steps(found)):
            return found
        report("diagnosing", 0)
        await self._engine.await_login("diagnose")
        causes = (await self._diagnosis.live(DIAGNOSIS_S))["causes"]
        return Look.at(situation(), causes)

    def _has_other_steps(self, found: Look) -> bool:
        """Whether a diagnosis may decide what fills the database, or confirm a slow leader."""
        return found.situation.space is not None or bool(self.glance().situation.slow_leader)

    async def _inspect(self, name: str) -> None:
        """Look at the process and the store of a member that does not serve."""
        node = self._supervisor.nodes.get(name)
        if node is not None and (not node.live or node.state is State.UNKNOWN):
            with suppress(ClusterError):  # a start will report that
                await self._gate.inspect(name)

    async def _compare(self) -> frozenset[str]:
        """A new member copies one member's data, and so makes it that of the majority. Hashes cost
        a scan, so they are taken only for a step that depends on them."""
        now = self._supervisor.health.situation()
        replaces = any(each.action == "replace" and not each.obstacle for each in next_steps(now))
        if not (replaces or (now.has_corrupt_alarm and all(each.serves for each in now.members))):
            return frozenset()
        report("comparing the members", 0)
        if self._comparer is not None:
            return (await self._comparer.compare()).verified
        serving = {each.name for each in now.members if each.serves}
        candidates = [
            Candidate(e.name, e.member_id, e.direct_endpoint * (e.name in serving), not e.learner)
            for e in self._supervisor.nodes
        ]
        access = self._access()
        tls = Tls(access.tls or ClientFiles())
        return (await compare(candidates, tls, Login(token=access.token()))).verified
