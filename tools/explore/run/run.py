"""Performs one run: `setup`, the services, the steps, and the checks at the end.

The last `expect` steps are checked again at the end, because the fault may come after they have
held. After a fault at a keep-alive, that check waits until the lease is renewed or has expired.
"""

from __future__ import annotations

import time
from contextlib import closing, suppress
from functools import partial
from itertools import dropwhile

from conclave.cluster.client.client import ClusterClient
from conclave.cluster.host.trace_file import settled
from conclave.cluster.model.errors import ClusterError
from conclave.tools.drill.plan.hiding import Secrets
from conclave.tools.drill.plan.step import Expect, Restart, Sleep, Stop
from conclave.tools.drill.run.cluster_secrets import credentials_of, read_secrets
from conclave.tools.explore.backend.attempt import Attempts
from conclave.tools.explore.backend.backend import Backend, RunParts, StateCheck
from conclave.tools.explore.backend.processes import CpuUse
from conclave.tools.explore.backend.trace import RunTrace
from conclave.tools.explore.faults.table import FAULTS
from conclave.tools.explore.model.result import Failed, RunResult, StepBegin, Symptom
from conclave.tools.explore.model.scenario import (
    ExpectFunction,
    OneShot,
    is_action,
    is_wait,
    text_of,
)
from conclave.tools.explore.model.waits import LINGER_S, NOTICE_S, STARVED_MAX_S
from conclave.tools.explore.plan.planned_run import is_heartbeat
from conclave.tools.explore.run.control import RunControl
from conclave.tools.explore.run.held import held_by_services
from conclave.tools.explore.run.inject.choose import injector_for
from conclave.tools.explore.run.kinds import RunSpec
from conclave.tools.explore.run.leaders import Leaders
from conclave.tools.explore.run.leases import Leases
from conclave.tools.explore.run.panics import panics_of
from conclave.tools.explore.run.services import Services
from conclave.tools.explore.run.starts import Starts
from conclave.tools.explore.run.steps import Steps
from conclave.tools.explore.run.timeline import TimeLimits, longest_ttl_s
from conclave.tools.kube.errors import BadManifest
from conclave.tools.terminal.view.trace_marks import Mark, marks_of


def perform_run(backend: Backend, spec: RunSpec, control: RunControl | None = None) -> RunResult:
    """Perform one run.

    Raises:
        ClusterError: the cluster or the control plane did not start, or cannot be restored.
    """
    began_s = time.monotonic()
    with (
        backend.open_run() as client,
        closing(RunTrace(client, backend.scenario, backend.explores)) as trace,
    ):
        result = Run(backend, spec, client, trace, control or RunControl()).perform()
    result.took_s = time.monotonic() - began_s
    return result


class Run:
    """One run, on a cluster whose services are declared."""

    def __init__(
        self,
        backend: Backend,
        spec: RunSpec,
        client: ClusterClient,
        trace: RunTrace,
        control: RunControl,
    ) -> None:
        self._control = control
        self._backend = backend
        self._state = StateCheck(trace)
        self._scenario = scenario = backend.scenario
        self._spec = spec
        self._client = client
        self._trace = trace
        clean = spec.clean or RunResult()
        limits = TimeLimits(
            scenario,
            long_wait=spec.long_wait,
            ttl_s=longest_ttl_s(clean.records),
            ended=control.ended,
            starved_s=self._starved_s,
        )
        self._limits = limits
        self._services = Services(scenario, client, limits, clean.ready_s)
        self._starts = Starts(scenario, spec, self._services, trace, limits)
        self._leases = Leases(
            client, trace, limits, data_keys=clean.leases.kept_keys, revokes=spec.revokes
        )
        self._leaders = Leaders(scenario, client, limits)
        program = next(iter(scenario.owners)) if scenario.titles else ""  # it has no file
        self._attempts = Attempts(client, self._services, backend.variables, program)
        self._fault = spec.planned and injector_for(
            spec.planned.fault, is_reference=spec.is_reference
        )(
            spec,
            client,
            self._services,
            self._starts,
            self._leases,
            limits,
            backend,
            trace,
        )
        self._result = RunResult(
            leases=self._leases.long,
            two_leaders_ms=self._leaders.longest_ms,
            ready_s=self._services.ready_s,
        )
        self._steps = Steps(
            scenario,
            spec,
            self._attempts,
            self._services,
            self._starts,
            trace,
            self._fault,
            limits,
            self._result,
        )

    def perform(self) -> RunResult:
        """Return what the run has shown."""
        result = self._result
        try:
            result.symptom = self._symptom()
            if self._fault:
                self._fault.disarm()
                result.injection = self._fault.injection
                self._fault.verify(result)
            if result.injection and result.symptom:  # the idle clean run has to last as long
                result.injection.lasted_s += self._starts.starting_s(self._limits.waited_s(0.0))
            self._collect()
        finally:
            self._limits.ended.set()
            with closing(self._state):
                self._clean_up()
        return result

    def _symptom(self) -> Symptom | None:
        try:
            try:
                self._set_up()
                self._keep_step()
                if self._start_services():
                    self._perform_steps()
            except Failed:
                # Two leaders, or an exit, are the cause of what fails after them.
                self._leaders.check_two()
                self._services.check_exits()
                raise
        except Failed as failure:
            return failure.symptom
        except BadManifest:
            raise
        except ClusterError as error:
            return Symptom("unknown", "conclave could not perform the run", (error.message,))
        return None

    def _set_up(self) -> None:
        self._backend.set_up(lambda step: self._steps.perform(step, 0))
        await_recovery = partial(self._steps.await_recovery, of_any_fault=True)
        self._state = self._backend.state_check(
            RunParts(
                self._spec,
                self._client,
                self._trace,
                self._limits,
                self._services,
                self._starts,
                self._result,
                await_recovery,
            )
        )

    def _start_services(self) -> bool:
        """Returns whether the run goes on."""
        spec, result = self._spec, self._result
        if self._fault:
            self._fault.arm(0)
        self._starts.start_all()
        result.longer_starts = self._starts.test(spec.doubts) if spec.doubts else {}
        if result.longer_starts or spec.last_step == 0:
            return False
        try:
            self._steps.await_recovery(of_any_fault=False)
            self._await_leaders()
            self._end_step(0)
        finally:
            result.usual_starts = {} if self._fault else self._starts.learn()
        return True

    def _perform_steps(self) -> None:
        result, fault = self._result, self._fault
        for number, step in enumerate(self._scenario.drill.steps, 1):
            self._steps.await_recovery(of_any_fault=False)
            if isinstance(step, OneShot) and step.is_second and not self._before_second_run(step):
                return
            result.steps.append(
                StepBegin(time.time() * 1e3, self._services.running(), is_wait(step))
            )
            if fault and fault.spans_steps and is_wait(step):
                continue
            if fault:
                fault.arm(number)
                fault.before_step(number)
                if not is_action(step):
                    self._steps.await_recovery(of_any_fault=False)
            if self._limits.injected.is_set() and isinstance(step, Stop | Restart):
                self._leaders.await_no_rivals()  # the step could end one of two leaders
            self._steps.perform(step, number)
            result.steps_s += time.time() - result.steps[-1].time_ms / 1e3
            if number == self._spec.last_step:
                return
            self._end_step(number)
        if fault is None or self._is_injected(LINGER_S):
            self._check_end()

    def _before_second_run(self, step: OneShot) -> bool:
        """Wait for what the first run of a program has left. Returns whether the run goes on."""
        self._result.ended_ms = ended_ms = time.time() * 1e3
        if self._fault and not self._is_injected(NOTICE_S):
            return False
        self._steps.await_recovery(of_any_fault=True)
        began_s = time.monotonic()
        self._leases.outlast(self._leases.left_by(step.service, all_are_sessions=True), ended_ms)
        if self._fault and (injection := self._fault.injection):  # this wait is a part of the fault
            injection.lasted_s += time.monotonic() - began_s
        self._check_first_run(step)
        return True

    def _check_first_run(self, step: OneShot) -> None:
        """A late write may spoil a run that has succeeded, and the second run would hide that."""
        spec, steps = self._spec, self._scenario.drill.steps
        if not is_wait(steps[-1]):
            return
        if spec.clean is None:
            self._result.holds_after_first_run = self._steps.holds(steps[-1])
        elif spec.clean.holds_after_first_run and spec.planned and spec.planned.fault == "late":
            ended = self._services.row(step.service)["exit"]
            if ended and ended["code"] == 0:
                self._steps.perform(steps[-1], len(steps))

    def _is_injected(self, wait_s: float) -> bool:
        """Wait for the fault a last time."""
        self._limits.injected.wait(wait_s)
        if self._fault:
            self._fault.disarm()
            self._fault.await_end()
        return self._limits.injected.is_set()

    def _check_end(self) -> None:
        result, steps = self._result, self._scenario.drill.steps
        self._steps.await_recovery(of_any_fault=True)
        self._await_renewal()
        self._limits.sleep(self._spec.idle_at_end_s)
        self._state.at_end()
        result.ended_ms = result.ended_ms or time.time() * 1e3
        if self._spec.clean and (self._fault or self._spec.idle[1]):
            for number in self._spec.clean.final_checks:
                self._steps.perform(steps[number - 1], number)
        else:
            result.final_checks = self._lasting_checks()
        self._await_leaders()
        self._leaders.check_silence()
        self._services.check_exits()
        result.silent = self._starts.silent()
        if any(each["type"] == "proxy.exited" for each in self._client.events()):
            raise Failed("unknown", "the proxy exited")

    def _await_renewal(self) -> None:
        """A program that has stopped renewing its lease loses its keys only one TTL later."""
        planned, injection = self._spec.planned, self._fault.injection if self._fault else None
        if not (planned and injection and is_heartbeat(planned.point)):
            return
        if not FAULTS[planned.fault].blocks and injection.replica in self._services.running():
            began_s = time.monotonic()
            self._leases.await_renewal(injection.replica, injection.time_ms)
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
        """Idle if this run has to, and check the server's state."""
        self._starts.wait()
        if self._fault:
            self._fault.after_step(number, self._state)
            if self._fault.spans_steps:
                return
        if number == self._spec.idle[0]:
            self._state.before_idle(number)
            self._limits.sleep(self._spec.idle[1])
        self._state.after_step(number)
        self._keep_step()

    def _keep_step(self) -> None:
        if self._control.lockstep is not None:
            self._result.held.update(held_by_services(self._client, self._backend))
        self._control.keep_step()

    def _starved_s(self, waited_s: float, limit_s: float) -> float:
        """Load slows a program down only while it computes."""
        load = self._control.load(waited_s) if self._spec.confirms else 0.0
        if load <= 1:
            return 0.0
        used_s = CpuUse(lambda: self._services.pids(self._scenario.owners)).used_s()
        return min(STARVED_MAX_S, (load - 1) * min(used_s, limit_s))

    def _await_leaders(self) -> None:
        self._limits.ttl_s = max(self._limits.ttl_s, longest_ttl_s(self._trace.records()))
        self._steps.timed(self._leaders.await_one)

    def _collect(self) -> None:
        """Add the trace. A failure gets the affected replica's log, and that of one that exited."""
        result, owners = self._result, self._scenario.owners
        result.records, result.other_records = self._trace.records(), settled(self._trace.others)
        result.secrets |= self._secrets()
        result.starts, result.exits = self._services.starts(), self._services.exits()
        result.panics = list(panics_of(self._scenario, self._spec, result, self._services))
        events = dropwhile(lambda it: it["type"] != "service.starting", self._client.events())
        result.marks = marks_of(events, owners)
        result.marks += (
            Mark(begin.time_ms, ": ".join(filter(None, (self._scenario.title_of(number), text))))
            for (number, begin), text in zip(
                enumerate(result.steps, 1), map(text_of, self._scenario.drill.steps), strict=False
            )
        )
        if result.injection is not None:
            result.marks.append(Mark(result.injection.time_ms, f"fault: {self._spec.planned}"))
        result.marks.sort()
        if result.symptom is not None and not self._scenario.is_one_shot:
            replica = result.injection.replica if result.injection else next(iter(owners))
            result.log = tuple(self._services.log_of(replica))
            other = next((it.replica for it in result.exits if it.replica != replica), None)
            if other and result.symptom.kind not in ("exits", "not-ready"):  # those have its log
                lines = (f"{other} | {line}" for line in self._services.log_of(other))
                result.symptom = result.symptom._replace(detail=(*result.symptom.detail, *lines))

    def _secrets(self) -> Secrets:
        stored = self._state.secrets()
        if stored is None:
            stored = read_secrets(self._client) if self._scenario.drill.kubernetes else Secrets()
        return stored | credentials_of(self._client)

    def _clean_up(self) -> None:
        """Run the commands of `always`, whether or not they fail, and stop the services."""
        if (
            self._backend.reuses_cluster and self._fault
        ):  # nothing of the fault may reach the next run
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
