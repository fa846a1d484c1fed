"""Holds a write or an event while the next step is performed.

    step 1 ──► the call is held ──► step 2 ──► release ──► compare with the clean runs' step 2

The steps between them that only wait are skipped, because they would wait for the held call.

A controller need not see each state. One that records the first size of an object is correct,
although a race changes its result. So a race has a second baseline, its *reference run*, in which
the controller is down during both steps.
"""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial

from conclave.cluster.model.trace import EVENT, KUBERNETES_WRITES
from conclave.tools.explore.faults.fault import Actions, Fault, Recover, Site, Wording
from conclave.tools.explore.model.records import is_routine
from conclave.tools.explore.model.result import Retry
from conclave.tools.explore.model.server import API_SERVER
from conclave.tools.explore.model.timeline import Phase
from conclave.tools.explore.model.waits import FAULT_QUIET_S, RETRY_S, STEP_GRACE_S


class Race(Fault):
    name = "race"
    cause = (
        "A user can change or replace an object while the controller is still at work; the"
        " usual fix is a precondition on the UID or the resourceVersion."
    )
    words = Wording("the next step overtakes {owned}", "held while the next step was performed")
    event_words = Wording("{the} reaches {service} only after the next step", words.effect)
    trap = "delay"
    only_on = API_SERVER
    only_at = (*KUBERNETES_WRITES, EVENT)
    is_default = False
    needs_steps = True
    blocks = True
    has_own_findings = True
    shows_response = True

    @classmethod
    def is_planned(cls, site: Site) -> bool:
        if site.record is None or is_routine(site.record):
            return False
        return site.scenario.next_action(site.step) is not None

    @classmethod
    def reference(cls) -> type[Fault]:
        return DownDuringBothSteps

    def __init__(self, run: Actions) -> None:
        super().__init__(run)
        self._point_ms = run.record.time_ms if run.record else 0.0
        self._first = run.clean.action_at(self._point_ms)
        self._second = run.scenario.next_action(self._first)
        self._is_joined = False
        """The first step has ended while the fault was active."""

    def before_step(self, step: int) -> None:
        """From the first step on, the run does not wait for the fault's end."""
        if step == self._first:
            self.spans_steps = True
        self.set_trap(step)

    def inject(self, replica: str) -> Recover:
        self._outlast_steps()
        return self.run.cluster.release_trap

    def after_step(self, step: int) -> None:
        """Wait for the point after the first step, and end the fault after the second."""
        run = self.run
        if step == self._first:
            usual_s = run.clean.seconds_into_action(self._point_ms)
            run.timeline.clock.wait(run.timeline.injected, usual_s + RETRY_S)
            run.disarm()
            self._is_joined = self._second is not None and run.timeline.phase is Phase.ACTIVE
            self.spans_steps = self._is_joined
            if self._is_joined:
                run.join_next_step()
        elif step == self._second:
            self.spans_steps = False

    def review(self, retries: Sequence[Retry]) -> None:
        """A retry may replace the object that the race has damaged."""
        if self._second is not None and any(each.step == self._second for each in retries):
            title = self.run.scenario.title_of(self._second)
            self.run.miss(f"{title} was retried after the race; move its checks to an expect")

    def _outlast_steps(self) -> None:
        run = self.run
        first_s = run.clean.step_seconds(self._first) + STEP_GRACE_S
        run.timeline.wait_until(lambda: self._is_joined or run.await_need(0), first_s)
        title = run.scenario.comparison_title(self._first)
        if self._second is None:
            run.miss(f"no exec follows {title}")
        elif not self._is_joined:
            run.miss(f"{title} waits for this call, so the next step cannot overtake it")
        else:
            run.await_need(run.clean.step_seconds(self._second) + STEP_GRACE_S)
            run.timeline.sleep(FAULT_QUIET_S)  # other workers and watches notice the step


class DownDuringBothSteps(Race):
    """The fault of a race's reference run."""

    _has_refused = False

    def set_trap(self, step: int) -> None:
        """It kills the service instead."""
        if step == self._first:
            refusals = self.run.kube.webhook_refusals()
            if restart := self.kill_service(self._kill):
                self.run.spawn(partial(self._restart_after_steps, restart, refusals))

    def after_step(self, step: int) -> None:
        if step == 0:  # the service could not be killed before its start
            self.set_trap(step)
        super().after_step(step)

    def review(self, retries: Sequence[Retry]) -> None:
        super().review(retries)
        if self.run.injection:  # a step that may fail can be refused on purpose
            self.run.injection.lacked_webhook = self._has_refused and bool(retries)

    def _kill(self, replica: str) -> Recover:
        """The steps may need the webhooks of a stand-in. So it is cut off now, and killed later."""
        if self.run.kube.cut_off(replica):
            return lambda: self.run.kill(replica)()
        return self.run.kill(replica)

    def _restart_after_steps(self, restart: Recover, refusals: int) -> None:
        self._outlast_steps()
        self._has_refused = self.run.kube.webhook_refusals() > refusals
        restart()
