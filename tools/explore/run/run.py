"""Performs one run: `setup`, the services, the steps, and the checks at the end.

The last `expect` steps are checked again at the end, because the fault may strike after they have
held. After a fault at a keep-alive, that check waits until the lease is renewed or has expired.
"""

from __future__ import annotations

import time
from collections.abc import Mapping
from contextlib import ExitStack, suppress
from dataclasses import dataclass
from functools import partial
from itertools import dropwhile
from typing import Final

from conclave.cluster.client.client import ClusterClient
from conclave.cluster.model.errors import ClusterError
from conclave.tools.drill.plan.step import Expect, Restart, Sleep, Stop
from conclave.tools.explore.plan.scenario import (
    ExpectFunction,
    Job,
    Scenario,
    is_action,
)
from conclave.tools.explore.plan.trial import Trial, is_heartbeat
from conclave.tools.explore.result import Failed, RunResult, StepBegin, Symptom
from conclave.tools.explore.run.activity import Activity
from conclave.tools.explore.run.attempt import Attempts, text_of
from conclave.tools.explore.run.comparison import CleanRuns, Comparison
from conclave.tools.explore.run.control_plane import ControlPlane
from conclave.tools.explore.run.fault import FaultInjector
from conclave.tools.explore.run.leaders import Leaders
from conclave.tools.explore.run.leases import Leases
from conclave.tools.explore.run.patience import Patience, longest_ttl_s
from conclave.tools.explore.run.services import Services
from conclave.tools.explore.run.steps import NOTICE_S, Steps
from conclave.tools.explore.run.store import Store
from conclave.tools.explore.run.trace import RunTrace
from conclave.tools.terminal.view.trace_marks import Mark, marks_of

LINGER_S: Final = 2.0
"""After the last step, a run waits this long for its point."""


@dataclass(frozen=True, kw_only=True)
class RunOrder:
    """How one run differs from the first clean one."""

    clean: RunResult | None = None
    """The first clean run; None = this is it."""
    trial: Trial | None = None
    patient: bool = False
    revokes: bool = True
    """Whether the run may revoke the long lease of a dead process."""
    idle: tuple[int, float] = (0, 0.0)
    """After the step with this number, wait for these seconds; 0 = before the first step."""
    idle_at_end_s: float = 0.0
    """Before the last checks, wait for these seconds."""
    resync: bool = False
    """On Kubernetes: before that wait, controllers get an event for each new object."""


class Run:
    """One run, on a cluster whose services are declared.

    Args:
        plane: None = the scenario has no Kubernetes.
    """

    def __init__(
        self,
        scenario: Scenario,
        order: RunOrder,
        client: ClusterClient,
        trace: RunTrace,
        variables: Mapping[str, str],
        plane: ControlPlane | None,
        clean_runs: CleanRuns,
    ) -> None:
        self._plane = plane
        self._clean_runs = clean_runs
        self._comparison: Comparison | None = None
        self._exits = ExitStack()
        self._scenario = scenario
        self._order = order
        self._client = client
        self._trace = trace
        clean = order.clean or RunResult()
        kubernetes = plane is not None
        ttl_s = longest_ttl_s(clean.records)
        patience = Patience(patient=order.patient, ttl_s=ttl_s, kubernetes=kubernetes)
        self._patience = patience
        self._services = Services(scenario, client, trace, patience)
        self._leases = Leases(
            client, trace, patience, data_keys=clean.leases.kept_keys, revokes=order.revokes
        )
        self._leaders = Leaders(scenario, client, patience)
        program = next(iter(scenario.owners)) if scenario.titles else ""  # it has no file
        self._attempts = Attempts(client, self._services, variables, program)
        self._fault = order.trial and FaultInjector(
            order.trial,
            clean,
            client,
            self._services,
            self._leases,
            patience,
            kubernetes=kubernetes,
        )
        self._result = RunResult(leases=self._leases.long)
        self._steps = Steps(
            scenario, clean, self._attempts, self._services, self._fault, patience, self._result
        )

    def perform(self) -> RunResult:
        """Return what the run has shown."""
        result = self._result
        try:
            result.symptom = self._symptom()
            if self._fault:
                self._fault.disarm()
                result.strike = self._fault.strike
            self._collect()
        finally:
            self._patience.ended.set()
            with self._exits:
                self._clean_up()
        return result

    def _symptom(self) -> Symptom | None:
        try:
            try:
                self._set_up()
                self._perform_steps()
            except Failed:
                # Two leaders, or an exit, are the cause of what fails after them.
                self._leaders.check_two()
                self._services.check_exits()
                raise
        except Failed as failure:
            return failure.symptom
        except ClusterError as error:
            return Symptom("unknown", "conclave could not perform the run", (error.message,))
        return None

    def _set_up(self) -> None:
        plane = self._plane
        if not (plane and plane.is_saved):
            for step in self._scenario.drill.setup:
                self._steps.perform(step, 0)
        if plane:
            self._begin_on(plane)
        if self._fault:
            self._fault.arm()
        self._services.start_all(self._order.clean)
        self._steps.await_recovery(of_any_fault=False)
        self._await_leaders()

    def _begin_on(self, plane: ControlPlane) -> None:
        if not plane.is_saved:
            plane.save()
        if self._scenario.is_job:
            return
        store = Store(self._client)
        self._exits.callback(store.close)
        self._comparison = Comparison(
            self._scenario,
            self._clean_runs,
            plane.kube,
            store,
            partial(Activity, self._client, self._trace, self._scenario.owners),
            partial(self._steps.await_recovery, of_any_fault=True),
            self._patience,
            self._result,
        )

    def _perform_steps(self) -> None:
        result, fault = self._result, self._fault
        for number, step in enumerate(self._scenario.drill.steps, 1):
            self._end_step(number - 1)
            self._steps.await_recovery(of_any_fault=False)
            if isinstance(step, Job) and step.is_second and not self._between_jobs(step):
                return
            result.steps.append(StepBegin(time.time() * 1e3, self._services.running()))
            if fault:
                fault.before_step(number)
                if not is_action(step):
                    self._steps.await_recovery(of_any_fault=False)
            if self._patience.struck.is_set() and isinstance(step, Stop | Restart):
                self._leaders.await_no_rivals()  # the step could end one of two leaders
            self._steps.perform(step, number)
            result.steps_s += time.time() - result.steps[-1].time_ms / 1e3
        self._end_step(len(result.steps))
        if fault is None or self._has_struck(LINGER_S):
            self._check_end()

    def _between_jobs(self, job: Job) -> bool:
        """Wait for what the first run of a program has left. Returns whether the run goes on."""
        self._result.ended_ms = ended_ms = time.time() * 1e3
        if self._fault and not self._has_struck(NOTICE_S):
            return False
        self._steps.await_recovery(of_any_fault=True)
        began_s = time.monotonic()
        self._leases.outlast(self._leases.left_by(job.service, all_are_sessions=True), ended_ms)
        if self._fault and (strike := self._fault.strike):  # this wait is a part of the fault
            strike.lasted_s += time.monotonic() - began_s
        return True

    def _has_struck(self, wait_s: float) -> bool:
        """Wait for the fault a last time."""
        self._patience.struck.wait(wait_s)
        if self._fault:
            self._fault.disarm()
            self._fault.await_end()
        return self._patience.struck.is_set()

    def _check_end(self) -> None:
        result, steps = self._result, self._scenario.drill.steps
        self._steps.await_recovery(of_any_fault=True)
        self._await_renewal()
        self._patience.sleep(self._order.idle_at_end_s)
        if self._comparison is None:
            self._trace.settle()
        else:
            if self._fault:
                self._comparison.check_after_fault(len(steps))
            self._comparison.end(is_clean=self._fault is None)
        result.ended_ms = result.ended_ms or time.time() * 1e3
        if self._order.clean and (self._fault or self._order.idle[1]):
            for number in self._order.clean.final_checks:
                self._steps.perform(steps[number - 1], number)
        else:
            result.final_checks = self._lasting_checks()
        self._await_leaders()
        self._leaders.check_silence()
        self._services.check_exits()
        if any(each["type"] == "proxy.exited" for each in self._client.events()):
            raise Failed("unknown", "the proxy exited")

    def _await_renewal(self) -> None:
        """A program that has stopped renewing its lease loses its keys only one TTL later."""
        trial, strike = self._order.trial, self._fault.strike if self._fault else None
        if not (trial and strike and is_heartbeat(trial.point)):
            return
        if trial.fault in ("reject", "delay") and strike.replica in self._services.running():
            began_s = time.monotonic()
            self._leases.await_renewal(strike.replica, strike.time_ms)
            self._result.renewal_s = time.monotonic() - began_s
            self._steps.await_recovery(of_any_fault=True)  # it may exit when its lease expires

    def _lasting_checks(self) -> tuple[int, ...]:
        """Return the last `expect` steps that describe the end, and not a state on the way."""
        found = list[int]()
        for number, step in reversed(list(enumerate(self._scenario.drill.steps, 1))):
            if isinstance(step, Sleep):
                continue
            if not isinstance(step, Expect | ExpectFunction):
                break
            if self._steps.holds(step):
                found.insert(0, number)
        return tuple(found)

    def _end_step(self, number: int) -> None:
        """Idle if the order says so, and compare the objects of Kubernetes."""
        if number == self._order.idle[0]:
            if self._comparison and self._order.resync:
                self._comparison.resync(number)
            self._patience.sleep(self._order.idle[1])
        if self._comparison and self._scenario.compares_after(number):
            (self._comparison.check if self._fault else self._comparison.learn)(number)

    def _await_leaders(self) -> None:
        self._patience.ttl_s = max(self._patience.ttl_s, longest_ttl_s(self._trace.records()))
        self._steps.timed(self._leaders.await_one)

    def _collect(self) -> None:
        """Add the trace, and after a failure a log."""
        result, owners = self._result, self._scenario.owners
        result.records, result.uses_etcd = self._trace.records(), self._trace.uses_etcd
        result.starts, result.exits = self._services.starts(), self._services.exits()
        events = dropwhile(lambda it: it["type"] != "service.starting", self._client.events())
        result.marks = marks_of(events, owners)
        result.marks += (
            Mark(begin.time_ms, ": ".join(filter(None, (self._scenario.title_of(number), text))))
            for (number, begin), text in zip(
                enumerate(result.steps, 1), map(text_of, self._scenario.drill.steps), strict=False
            )
        )
        if result.strike is not None:
            result.marks.append(Mark(result.strike.time_ms, f"fault: {self._order.trial}"))
        result.marks.sort()
        if result.symptom is not None and not self._scenario.is_job:
            replica = result.strike.replica if result.strike else next(iter(owners))
            result.log = tuple(self._services.log_of(replica))

    def _clean_up(self) -> None:
        """Run the commands of `always`, whether or not they fail, and stop the services."""
        if self._plane and self._fault:  # nothing of the fault may reach the next run
            self._fault.disarm()
            with suppress(Failed):
                self._fault.await_end()
            with suppress(ClusterError):
                self._client.release_trap()
        for step in self._scenario.drill.always:
            end_s = time.monotonic() + step.longest_ms() / 1e3
            with suppress(ClusterError):
                self._attempts.run(step, partial(_has_passed, end_s))
        with suppress(ClusterError):  # the end of the cluster kills them
            self._services.stop_all()


def _has_passed(moment_s: float) -> bool:
    return time.monotonic() > moment_s
