"""Lets a fault last from one step through the next.

    step 1 ──► the call is held ──► step 2 ──► release ──► compare with the clean runs' step 2

The steps between them that only wait are skipped, because they would wait for the held call.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from pathlib import Path

from conclave.cluster.model.document import Event as ClusterEvent
from conclave.tools.explore.backend.backend import StateCheck
from conclave.tools.explore.model.result import RunResult
from conclave.tools.explore.model.waits import FAULT_QUIET_S, RETRY_S, STEP_GRACE_S
from conclave.tools.explore.run.injector import FaultInjector
from conclave.tools.kube.control_plane.files import CUT_OFF, PlaneFiles
from conclave.tools.kube.stand_in.namespaces import refusal


class RaceInjector(FaultInjector):
    """The fault `race`."""

    def _prepare(self) -> None:
        self._point_ms = self._record.time_ms if self._record else 0.0
        self._first = self._clean.action_at(self._point_ms)
        self._second = self._backend.scenario.next_action(self._first)
        self._is_joined = False
        """The first step has ended while the fault was active."""

    def arm(self, step: int) -> None:
        """From the first step on, the run does not wait for the fault's end."""
        self.spans_steps |= step == self._first
        self._set_trap(step)

    def after_step(self, number: int, state: StateCheck) -> None:
        """Wait for the point after the first step, and end the fault after the second."""
        if number == self._first:
            wait_s = self._clean.seconds_into_action(self._point_ms) + RETRY_S
            self._await(self._limits.injected.is_set, wait_s)
            self.disarm()
            self.spans_steps = self._is_joined = bool(self._second) and self._limits.is_active
            if self._is_joined:
                state.join_next_step()
        elif number == self._second:
            self.spans_steps = False

    def verify(self, run: RunResult) -> None:
        """A retry may replace the object that the race has damaged."""
        if any(each.step == self._second for each in run.retries):
            title = self._backend.scenario.title_of(self._second)
            self._miss(f"{title} was retried after the race; move its checks to an expect")
        super().verify(run)

    def _set_trap(self, step: int) -> None:
        super().arm(step)

    def _finish(self, recover: Callable[[], object], held: ClusterEvent) -> None:
        self._outlast_steps(recover)

    def _outlast_steps(self, recover: Callable[[], object]) -> None:
        first_s, second_s = (
            self._clean.step_seconds(each) + STEP_GRACE_S for each in (self._first, self._second)
        )
        self._await(lambda: self._is_joined or self._attempted.is_set(), first_s)
        title = self._backend.scenario.comparison_title(self._first)
        if not self._second:
            self._miss(f"no exec follows {title}")
        elif not self._is_joined:
            self._miss(f"{title} waits for this call, so the next step cannot overtake it")
        else:
            self._attempted.wait(second_s)
            self._limits.sleep(FAULT_QUIET_S)  # other workers and watches notice the step
        recover()


class ReferenceInjector(RaceInjector):
    """Instead of a race, the service is down during both of its steps."""

    def before_step(self, number: int) -> None:
        """Kill the service before the first step."""
        if number == self._first and (restart := self._kill_service()):
            self._spawn(partial(self._outlast_steps, restart))

    def after_step(self, number: int, state: StateCheck) -> None:
        """If the first step is the start of the services, kill the service after it."""
        if not number:
            self.before_step(number)
        super().after_step(number, state)

    def kill(self, replica: str) -> Callable[[], object]:
        """The steps may need the webhooks of a stand-in. So it is cut off now, and killed later."""
        kill = partial(super().kill, replica)
        if not self._backend.scenario.plan_of(replica).deployment or refusal():
            return kill()
        (PlaneFiles(Path(self._client.status()["directory"])).stand_ins / replica / CUT_OFF).touch()
        return lambda: kill()()

    def _set_trap(self, step: int) -> None:
        """It needs none."""
