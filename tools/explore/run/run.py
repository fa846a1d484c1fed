"""Performs one run: `setup`, the services, the steps, and the checks at the end.

The last `expect` steps are checked again at the end, because the fault may come after they have
held. After a fault at a keep-alive, that check waits until the lease is renewed or has expired.
"""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial
from itertools import dropwhile
from typing import Any, cast

from conclave.cluster.host.log_errors import error_excerpt
from conclave.cluster.model.errors import ClusterError
from conclave.cluster.model.trace import KEEP_ALIVE
from conclave.tools.explore.backend.backend import Backend
from conclave.tools.explore.backend.cluster import LOG_LINES, RunCluster
from conclave.tools.explore.backend.kube.cluster import KubeCluster
from conclave.tools.explore.model.clock import Clock
from conclave.tools.explore.model.panic import Panic
from conclave.tools.explore.model.records import longest_ttl_s
from conclave.tools.explore.model.result import (
    CleanResult,
    Failed,
    FaultResult,
    Injection,
    OwnExit,
    PropertyResult,
    RunResult,
    StepBegin,
    Symptom,
)
from conclave.tools.explore.model.scenario import (
    ExpectFunction,
    OneShot,
    is_action,
    is_test,
    is_wait,
    text_of,
)
from conclave.tools.explore.model.timeline import Timeline
from conclave.tools.explore.model.waits import LINGER_S, NOTICE_S
from conclave.tools.explore.properties.alive import Alive, panic_symptom
from conclave.tools.explore.run.cases.reactions import Reactions
from conclave.tools.explore.run.cases.tester import Tester
from conclave.tools.explore.run.cases.troubles import updates_before_calls
from conclave.tools.explore.run.comparison import Comparison
from conclave.tools.explore.run.control import RunControl
from conclave.tools.explore.run.injector import Injector
from conclave.tools.explore.run.kinds import (
    FaultRun,
    FirstRun,
    Idle,
    IdleAfterResync,
    IdleWithoutDeletion,
    PropertyTest,
    RetryTest,
    RunKind,
    StartTest,
    Sweep,
    confirms,
)
from conclave.tools.explore.run.leaders import Leaders
from conclave.tools.explore.run.leases import Leases
from conclave.tools.explore.run.rules.limits import Limits
from conclave.tools.explore.run.services import Services
from conclave.tools.explore.run.starts import Starts
from conclave.tools.explore.run.steps import Steps
from conclave.tools.explore.run.stuck.observer import Observer
from conclave.tools.explore.run.sweeper import Sweeper
from conclave.tools.kube.errors import BadManifest
from conclave.tools.scenario.plan.step import Expect, Restart, Sleep, Step, Stop
from conclave.tools.terminal.view.trace_marks import Mark, marks_of


def perform_run(backend: Backend, kind: RunKind, control: RunControl | None = None) -> Any:
    """Perform one run, and return the `RunResult` of its kind.

    Raises:
        ClusterError: the cluster or the control plane did not start, or cannot be restored.
    """
    clock = Clock()
    began_s = clock.now_s()
    with backend.open_run() as cluster:
        result = Run(kind, cluster, control or RunControl()).perform()
    return replace(result, took_s=clock.now_s() - began_s)


class Run:
    """One run, on a cluster whose services are declared. Each part has its share of the result."""

    def __init__(self, kind: RunKind, cluster: RunCluster, control: RunControl) -> None:
        self._kind = kind
        self._cluster = cluster
        self._scenario = cluster.scenario
        self._clock = cluster.clock
        self._control = control
        self._timeline = Timeline(cluster.clock, control.ended)
        load = control.load if confirms(kind) else lambda _: 0.0
        limits = Limits(self._scenario, kind.clean, kind.wait)
        self._services = services = Services(cluster, self._timeline, limits, load)
        self._starts = starts = Starts(kind, services)
        self._leases = Leases(kind, services)
        self._leaders = Leaders(services)
        self._steps = Steps(kind, services, starts, self._await_recovery, self._injection)
        self._objects: Comparison | None = None
        if isinstance(cluster, KubeCluster) and self._scenario.compares_objects:
            self._objects = Comparison(
                kind, cluster, services, starts, self._steps, self._await_recovery
            )
        self._injector: Injector | None = None
        if isinstance(kind, FaultRun):
            injector = Sweeper if isinstance(kind, Sweep) else Injector
            self._injector = injector(kind, services, starts, self._leases, self._objects)
        self._tester: Tester | None = None
        if isinstance(kind, PropertyTest) and isinstance(cluster, KubeCluster):
            reactions = Reactions(kind, cluster, services, starts)
            self._tester = Tester(reactions, self._perform_step, self._end_step)
        self._clean, self._faulted = CleanResult(), FaultResult()
        self._own: RunResult = self._faulted if self._injector else self._clean
        """What this class has seen itself. The kind of the run decides which result counts."""

    def perform(self) -> RunResult:
        """Return what the run has shown."""
        try:
            result = self._result(self._symptom())
            if isinstance(result, CleanResult):
                self._add_progress(result)
            return result
        finally:
            self._timeline.ended.set()
            self._clean_up()

    def _symptom(self) -> Symptom | None:
        try:
            try:
                self._set_up()
                has_started = self._start_services()
                if self._tester:
                    self._tester.perform()
                elif has_started and self._perform_steps():
                    self._check_end()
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

    # From the set-up to the last step. A method that returns False ends the run without a check.

    def _set_up(self) -> None:
        self._cluster.set_up(lambda step: self._steps.perform(step, 0))
        if self._objects:
            self._objects.begin()
        self._keep_step()

    def _start_services(self) -> bool:
        if self._injector:
            self._injector.before_step(0)
        self._starts.start_all()
        if isinstance(self._kind, StartTest):
            self._clean.longer_starts = self._starts.test(self._kind.pauses)
            if self._clean.longer_starts or not self._kind.performs_steps:
                return False
        try:
            self._await_blocking_fault()
            self._await_leaders()
            self._end_step(0)
        finally:  # a failure may be the result of a slow start
            if not self._injector:
                self._clean.usual_starts = self._starts.learn()
        return True

    def _perform_steps(self) -> bool:
        for number, step in enumerate(self._scenario.drill.steps, 1):
            self._await_blocking_fault()
            if isinstance(step, OneShot) and step.is_second and not self._before_second_run(step):
                return False
            if not self._perform_step(number):
                continue
            if isinstance(self._kind, RetryTest) and number == self._kind.step:
                return False
            self._end_step(number)
        return self._has_fault_if_due(NOTICE_S if self._ends_with_test else LINGER_S)

    def _perform_step(self, number: int) -> bool:
        """Return False if the step is left out."""
        step = self._scenario.drill.steps[number - 1]
        begin = StepBegin(self._clock.now_ms(), self._services.running(), is_wait(step))
        self._own.steps.append(begin)
        if self._spans_steps and is_wait(step):  # it would wait for the held call
            return False
        self._before_step(step, number)
        self._steps.perform(step, number)
        self._clean.steps_s += self._clock.now_s() - begin.time_ms / 1e3
        if self._ends_with_test and number == len(self._scenario.drill.steps):
            self._own.ended_ms = self._clock.now_ms()  # nothing would check a later fault
        return True

    @property
    def _ends_with_test(self) -> bool:
        return is_test(self._scenario.drill.steps[-1])

    def _before_step(self, step: Step, number: int) -> None:
        if self._injector is None:
            return
        self._injector.before_step(number)
        if not is_action(step):  # only an action is meant to meet a fault at its step
            self._await_blocking_fault()
        if self._timeline.injected.is_set() and isinstance(step, Stop | Restart):
            self._leaders.await_one(may_be_none=True)  # the step could end one of two leaders

    def _end_step(self, number: int) -> None:
        self._starts.wait()
        if self._injector:
            self._injector.fault.after_step(number)
        if self._spans_steps:
            return
        if isinstance(self._kind, Idle) and number == self._kind.step:
            self._idle(self._kind)
        if self._objects:
            self._objects.after_step(number)
            self._report_step(self._objects.observer, number)
        self._keep_step()

    def _report_step(self, observer: Observer | None, number: int) -> None:
        if observer and self._control.on_step and number and self._scenario.compares_after(number):
            self._clean.held.update(self._cluster.held())
            result = cast("CleanResult", self._result(None))
            result.steps, result.stuck = list(result.steps), observer.signs(result.panics)
            result.ended_ms = self._clock.now_ms()
            result.took_s = (result.ended_ms - min(result.starts)[0]) / 1e3
            self._control.on_step(result)

    def _idle(self, kind: Idle) -> None:
        if self._objects and isinstance(kind, IdleAfterResync):
            self._objects.resync(kind.step)
        elif self._objects and isinstance(kind, IdleWithoutDeletion):
            self._objects.forbid_deletions(kind.step)
        self._timeline.sleep(kind.idle_s)

    def _keep_step(self) -> None:
        if self._control.lockstep is not None:
            self._clean.held.update(self._cluster.held())
        self._control.keep_step()

    def _before_second_run(self, step: OneShot) -> bool:
        """Wait for what the first run of a program has left."""
        self._own.ended_ms = ended_ms = self._clock.now_ms()
        if not self._has_fault_if_due(NOTICE_S):
            return False
        self._await_recovery()
        began_s = self._clock.now_s()
        self._leases.outlast(self._leases.left_by(step.service, all_are_sessions=True), ended_ms)
        if self._injector and self._injector.injection:  # this wait is a part of the fault
            self._injector.injection.lasted_s += self._clock.now_s() - began_s
        self._check_first_run(step)
        return True

    def _check_first_run(self, step: OneShot) -> None:
        """A late write may spoil a run that has succeeded, and the second run would hide that."""
        steps = self._scenario.drill.steps
        if not is_wait(steps[-1]):
            return
        if isinstance(self._kind, FirstRun):
            self._clean.holds_after_first_run = self._steps.holds(steps[-1])
        elif self._injector and self._injector.fault.outlives_program:
            ended = self._cluster.rows()[step.service]["exit"]
            if self._kind.clean.holds_after_first_run and ended and ended["code"] == 0:
                self._steps.perform(steps[-1], len(steps))

    # Waits for the fault.

    def _injection(self) -> Injection | None:
        return self._injector.injection if self._injector else None

    @property
    def _spans_steps(self) -> bool:
        return self._injector is not None and self._injector.fault.spans_steps

    def _await_recovery(self) -> None:
        """Wait for the end of a fault that was injected, and for the services."""
        if self._injector and self._timeline.injected.is_set():
            self._injector.await_end()
            self._await_services()

    def _await_blocking_fault(self) -> None:
        """As `_await_recovery`, but the next step races with a fault that does not block."""
        if self._injector and self._timeline.injected.is_set() and not self._spans_steps:
            if self._injector.fault.blocks:
                self._injector.await_end()
            self._await_services()

    def _await_services(self) -> None:
        began_s = self._clock.now_s()
        self._services.await_ready()
        self._timeline.note_recovery(self._timeline.waited_s(began_s))
        self._starts.wait()

    def _await_leaders(self) -> None:
        limits, began_s = self._services.limits, self._clock.now_s()
        limits.ttl_s = max(limits.ttl_s, longest_ttl_s(self._cluster.records()))
        self._leaders.await_one()
        self._timeline.note_recovery(self._timeline.waited_s(began_s))

    def _has_fault_if_due(self, most_s: float) -> bool:
        """Wait for the fault a last time. A run that lacks its fault has nothing to check."""
        if self._injector is None:
            return True
        self._clock.wait(self._timeline.injected, most_s)
        self._injector.disarm()
        self._injector.await_end()
        return self._timeline.injected.is_set()

    # The end.

    def _check_end(self) -> None:
        self._await_recovery()
        self._await_renewal()
        if isinstance(self._kind, Idle):
            self._timeline.sleep(self._kind.at_end_s)
        if self._objects:
            self._objects.at_end()
        else:
            self._services.settle()
        self._own.ended_ms = self._own.ended_ms or self._clock.now_ms()
        if isinstance(self._kind, FaultRun | Idle):
            for number in self._kind.clean.final_checks:
                self._steps.perform(self._scenario.drill.steps[number - 1], number)
        else:
            self._clean.final_checks = self._lasting_checks()
        self._await_leaders()
        self._leaders.check_silence()
        self._services.check_exits()
        self._faulted.silent = self._starts.silent()
        if any(each["type"] == "proxy.exited" for each in self._cluster.events()):
            raise Failed("unknown", "the proxy exited")

    def _await_renewal(self) -> None:
        """A program that has stopped renewing its lease loses its keys only one TTL later."""
        injector = self._injector
        if injector is None or injector.point.verb != KEEP_ALIVE or injector.fault.blocks:
            return
        if (injection := injector.injection) and injection.replica in self._services.running():
            began_s = self._clock.now_s()
            self._leases.await_renewal(injection.replica, injection.time_ms)
            self._faulted.renewal_s = self._clock.now_s() - began_s
            self._await_recovery()  # it may exit when its lease expires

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

    def _clean_up(self) -> None:
        """Run the commands of `always`, whether or not they fail, and stop the services."""
        if self._injector and isinstance(self._cluster, KubeCluster):
            # The next run has the same control plane, and nothing of this fault may reach it.
            self._injector.disarm()
            with suppress(Failed):
                self._injector.await_end()
            with suppress(ClusterError):
                self._cluster.release_trap()

        def has_passed(moment_s: float) -> bool:
            return self._clock.now_s() > moment_s

        for step in self._scenario.drill.always:
            end_s = self._clock.now_s() + step.longest_ms() / 1e3
            with suppress(ClusterError):
                self._cluster.attempt(step, partial(has_passed, end_s))
        with suppress(ClusterError):  # the end of the cluster kills them
            self._cluster.stop_all()

    # The result.

    def _result(self, symptom: Symptom | None) -> RunResult:
        """Put the shares of all parts together."""
        result, exits = self._own, self._services.exits()
        if self._tester:
            result = PropertyResult(steps=result.steps, observations=self._tester.observations)
        result = replace(
            result,
            symptom=symptom,
            records=self._cluster.records(),
            secrets=self._cluster.secrets(),
            starts=self._services.starts(),
            exits=exits,
            panics=self._panics(exits),
            failed_retries=self._steps.failed_retries,
            leases=self._leases.long,
            two_leaders_ms=self._leaders.longest_ms,
        )
        if isinstance(result, FaultResult) and self._injector:
            self._add_fault(result, self._injector)
        if self._objects:
            self._objects.add_share(result)
        if isinstance(result, CleanResult):
            result.other_records, result.tests = self._cluster.other_records(), self._steps.tests
            result.ready_s = self._services.ready_s
        result.marks = self._marks()
        return self._with_logs(result)

    def _add_fault(self, result: FaultResult, injector: Injector) -> None:
        result.retries, result.gave_up_early = self._steps.retries, self._steps.gave_up_early
        result.injection = injection = injector.finish(result)
        result.swept = injector.swept if isinstance(injector, Sweeper) else []
        result.recovery_s = self._timeline.recovery_s
        if injection and self._ends_with_test and 0 < result.ended_ms < injection.time_ms:
            injector.miss("the request came only after the test had ended")
        if result.symptom and injector.fault.has_own_findings:
            result.symptom = result.symptom._replace(fault=injector.fault.name)
        if injection and result.symptom:  # the idle run has to last as long
            injection.lasted_s += self._starts.starting_s(self._timeline.waited_s(0.0))
        elif injection and result.panics and Alive.name in self._scenario.properties:
            result.symptom = panic_symptom(result.panics[0])

    def _add_progress(self, result: CleanResult) -> None:
        """A step often fails because the operator is stuck, so that step counts too."""
        observer = self._objects and self._objects.observer
        if not (observer and result.steps) or (result.symptom and result.symptom.kind == "unknown"):
            return
        if result.symptom:
            observer.end_step(len(result.steps), has_passed=False)
        else:  # the result is complete, so no request of this becomes a point
            observer.resync(self._timeline.sleep)
        result.progress, result.stuck = observer.progress(), observer.signs(result.panics)
        result.free_updates = list(updates_before_calls(observer.ends))

    def _marks(self) -> list[Mark]:
        scenario = self._scenario
        events = dropwhile(lambda it: it["type"] != "service.starting", self._cluster.events())
        marks = marks_of(events, scenario.owners)
        for number, begin in enumerate(self._own.steps, 1):
            title, text = scenario.title_of(number), text_of(scenario.drill.steps[number - 1])
            marks.append(Mark(begin.time_ms, f"{title}: {text}" if text else title))
        if (injection := self._injection()) and isinstance(self._kind, FaultRun):
            marks.append(Mark(injection.time_ms, f"fault: {self._kind.target.planned}"))
        return sorted(marks)

    def _panics(self, exits: Sequence[OwnExit]) -> list[Panic]:
        """Return at most one for each controller, and none that the first clean run has too."""
        is_listed = self._injector is None or self._injector.fault.lists_panics
        is_wanted = is_listed or Alive.name in self._scenario.properties
        if not (self._scenario.has_controller and is_wanted):
            return []
        is_of_alive = isinstance(self._kind, PropertyTest) and self._kind.rules.observes_steps
        return self._services.panics(exits, () if is_of_alive else self._kind.clean.panics)

    def _with_logs(self, result: RunResult) -> RunResult:
        """A failure gets the log of the affected replica, and that of another one that exited."""
        symptom = result.symptom
        if symptom is None:
            return result
        if self._scenario.has_test and self._scenario.is_one_shot:
            return result  # the symptom has the lines that matter
        injection = self._injection()
        replica = injection.replica if injection else next(iter(self._scenario.owners))
        if symptom.kind == Alive.name and result.panics[0].replica == replica:
            return replace(result, log=result.panics[0].log)
        others = [each.replica for each in result.exits if each.replica != replica]
        if others and symptom.kind not in ("exits", "not-ready"):  # those have its log
            log = error_excerpt(self._cluster.errors_of(others[0]), LOG_LINES)
            lines = (f"{others[0]} | {line}" for line in log)
            symptom = symptom._replace(detail=(*symptom.detail, *lines))
        return replace(result, symptom=symptom, log=tuple(self._cluster.errors_of(replica)))
