"""How long each wait of a run may take. `model.waits` has the reason for each time."""

from __future__ import annotations

from math import inf

from conclave.tools.explore.model.records import longest_ttl_s
from conclave.tools.explore.model.result import CleanResult
from conclave.tools.explore.model.scenario import Function, Scenario, given_timeout_ms
from conclave.tools.explore.model.timeline import Phase
from conclave.tools.explore.model.waits import (
    CLEAN_S,
    SHORT_WAIT_S,
    START_S,
    START_SLOWDOWN,
    STARVED_MAX_S,
    STEP_MS,
    STEP_SLOWDOWN,
)
from conclave.tools.explore.run.kinds import Wait
from conclave.tools.scenario.plan.service import ReadyPlan, ServicePlan
from conclave.tools.scenario.plan.step import Command, Step
from conclave.tools.settings.stand_in import READY_MS


class Limits:
    """The limits of one run, in seconds. One that the user has set replaces the usual one."""

    def __init__(self, scenario: Scenario, clean: CleanResult, wait: Wait) -> None:
        self._scenario = scenario
        self._clean = clean
        self.wait = wait
        self.ttl_s = longest_ttl_s(clean.records)
        """The longest TTL of the services, as far as it is known."""
        self._default_s = SHORT_WAIT_S
        if wait is Wait.LONG:
            self._default_s = max(scenario.server.long_wait_s, SHORT_WAIT_S + self.ttl_s)

    def usual_s(self, phase: Phase) -> float:
        """Return the limit of a wait that has none of its own."""
        # Where objects are compared, `recovery` is the time for them alone.
        if phase is Phase.BEFORE or self._scenario.server.has_controllers:
            return self._default_s
        given_s = self._scenario.recovery_s
        return self._default_s if given_s is None else given_s

    def objects_s(self, phase: Phase) -> float:
        """Return the time in which the objects have to become right."""
        if phase is Phase.OVER:
            return self._scenario.recovery_s or self._default_s
        return 2 * CLEAN_S

    def retries_s(self, step: Step, number: int, phase: Phase) -> float:
        """Return the time in which a step that is repeated has to succeed."""
        if (given_ms := given_timeout_ms(step)) is not None:
            return given_ms / 1e3
        limit_s = self.usual_s(phase) + self._clean.step_seconds(number)
        if isinstance(step, Command):  # it may need a leader, so the last one's lease must expire
            return limit_s + self.ttl_s
        return limit_s

    def attempt_s(self, step: Step, phase: Phase) -> float:
        """Return the time for one attempt. It may wait for the program's recovery, as
        `kubectl delete` does for a finalizer."""
        if (given_ms := given_timeout_ms(step)) is not None:
            return given_ms / 1e3
        default_ms: float = getattr(step, "timeout_ms", 0.0)
        return max(default_ms / 1e3, self.usual_s(phase))

    def test_s(self, step: Step, number: int) -> float:
        """Return the time for a test. Its default limit is for a run that has to compile it."""
        if given_timeout_ms(step) is not None or number not in self._clean.tests:
            return self.attempt_s(step, Phase.BEFORE)
        recovery_s = max(STEP_MS / 1e3, self._default_s, self._scenario.recovery_s or 0.0)
        return recovery_s + STEP_SLOWDOWN * self._clean.step_seconds(number)

    def shortest_attempt_s(self, step: Step, number: int) -> float:
        """Return the time after which the survey gives an attempt up, once the fault is over."""
        if self.wait is not Wait.SHORTEST or given_timeout_ms(step):
            return inf
        if isinstance(step, Function):  # nothing can end it, so it would disturb the next run
            return inf
        usual_s = self._clean.step_seconds(number) or self._clean.steps_s
        recovery_s = max(SHORT_WAIT_S, self._scenario.recovery_s or 0.0)
        return recovery_s + self.ttl_s + STEP_SLOWDOWN * usual_s

    def ready_s(self, replica: str, phase: Phase) -> float:
        """Return the time in which a replica has to become ready."""
        plan = self._scenario.plan_of(replica)
        if (given_ms := given_timeout_ms(plan.ready or ReadyPlan())) is not None:
            return given_ms / 1e3
        if phase is Phase.BEFORE:
            return READY_MS / 1e3 if plan.deployment else START_S
        return self.usual_s(phase) + START_SLOWDOWN * self._clean.ready_s.get(replica, 0.0)

    def no_leader_s(self, plan: ServicePlan, phase: Phase) -> float:
        """Return the time in which a service has to elect a leader."""
        if (given_ms := plan.budget.no_leader_max_ms) is not None:
            return given_ms / 1e3
        return self.usual_s(phase) + self.ttl_s


def starved_s(load: float, cpu_s: float, limit_s: float) -> float:
    """Return by how much an overload extends a limit. It slows a program only while it computes."""
    return min(STARVED_MAX_S, max(0.0, load - 1) * min(cpu_s, limit_s))
