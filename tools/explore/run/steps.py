"""Performs the steps of a run, and does what `rules.step` or `rules.failed_test` says."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import partial
from math import inf
from typing import Final

from conclave.cluster.host.log_errors import excerpt_with_errors
from conclave.cluster.model.document import exit_reason
from conclave.tools.explore.model.result import (
    Failed,
    FailedRetry,
    Injection,
    PassedTest,
    Retry,
    SymptomKind,
)
from conclave.tools.explore.model.scenario import (
    Function,
    OneShot,
    is_action,
    is_check,
    is_test,
    text_of,
)
from conclave.tools.explore.model.timeline import Phase
from conclave.tools.explore.model.waits import NOTICE_S, SERVICE_POLL_MS
from conclave.tools.explore.output.messages import forms_of
from conclave.tools.explore.run.kinds import FaultRun, RetryTest, RunKind
from conclave.tools.explore.run.rules.evidence import FailedTest, Faulted
from conclave.tools.explore.run.rules.failed_test import hidden_failure, skip_reason, symptom_of
from conclave.tools.explore.run.rules.step import (
    Attempt,
    Next,
    decide,
    failed_retry,
    shown_output,
    untested,
)
from conclave.tools.explore.run.services import Services
from conclave.tools.explore.run.starts import Starts
from conclave.tools.scenario.errors import ExecFailed, ExecKilled
from conclave.tools.scenario.plan.step import Parallel, Sleep, Step
from conclave.tools.scenario.run.execute import repeat_pauses

DETAIL_LINES: Final = 8
OUTPUTS_MAX: Final = 4
"""Different outputs of one retried step that a run keeps."""


class Steps:
    """The steps of one run. Methods raise `Failed`. `RunResult` describes the attributes.

    Args:
        await_recovery: waits for the end of the fault, and for the services.
        injection: returns the run's fault, once it is injected.
    """

    def __init__(
        self,
        kind: RunKind,
        services: Services,
        starts: Starts,
        await_recovery: Callable[[], None],
        injection: Callable[[], Injection | None],
    ) -> None:
        self._kind = kind
        self._cluster = services.cluster
        self._scenario = services.cluster.scenario
        self._timeline = services.timeline
        self._clock = services.timeline.clock
        self._limits = services.limits
        self._starts = starts
        self._await_recovery = await_recovery
        self._injection = injection
        self._settle = services.settle
        self.tests: dict[int, PassedTest] = {}
        self.retries: list[Retry] = []
        self.failed_retries: list[FailedRetry] = []
        self.gave_up_early = False

    def perform(self, step: Step, number: int) -> None:
        """Perform a step. Those of `setup` have the number 0."""
        if isinstance(step, Sleep):
            self._sleep(step.for_ms / 1e3)
        elif isinstance(step, Parallel):
            self._perform_branches(step.branches, number)
        elif is_test(step) and number:
            self._perform_test(step, number)
        else:
            self._perform_with_retries(step, number)
            if isinstance(self._kind, RetryTest) and number == self._kind.step and is_action(step):
                self._repeat(step, number)

    def holds(self, step: Step) -> bool:
        """Run a check once, and return whether it has succeeded."""
        limit_s = self._limits.usual_s(self._timeline.phase)
        return self._attempt(step, self._clock.now_s(), limit_s) is None

    def _sleep(self, seconds: float) -> None:
        """A `sleep` gives the program time to act, so a restart extends it."""
        began_s, left_s = self._clock.now_s(), seconds
        while left_s > 1e-3:
            self._timeline.sleep(left_s)
            self._starts.wait()
            slept_s = self._clock.now_s() - began_s
            left_s = seconds + self._starts.starting_s(slept_s) - slept_s

    def _perform_branches(self, branches: Sequence[Sequence[Step]], number: int) -> None:
        def follow(branch: Sequence[Step]) -> None:
            for step in branch:
                self.perform(step, number)

        works = [self._clock.spawn(partial(follow, each)) for each in branches]
        for work in works:
            self._clock.join(work)
            if work.exception():  # this also ends the other branches
                self._timeline.ended.set()
        for work in works:
            work.result()

    def _perform_test(self, step: Step, number: int) -> None:
        began_s, limits = self._clock.now_s(), self._limits
        usual = self._kind.clean.tests.get(number, PassedTest())
        shortest_s = limits.shortest_attempt_s(step, number)
        try:
            output = self._run(step, began_s, limits.test_s(step, number), shortest_s)
        except ExecFailed as error:
            test = FailedTest(number, error, 1e3 * began_s, self._clock.now_ms(), usual)
            self._phase_after(step)  # waits until the run knows of its fault
            self._await_recovery()  # a service that does not come back is the worse failure
            self._settle()
            fault = self._fault_before(test.ended_ms)
            raise Failed.of(symptom_of(self._scenario, test, fault)) from error
        if injection := self._injection():
            self._timeline.note_recovery(self._timeline.waited_s(began_s) - usual.took_s)
            ended_ms = self._clock.now_ms()
            if fault := self._fault_before(ended_ms):
                reason = skip_reason(number, output, ended_ms, fault)
                injection.missed = reason or injection.missed
        else:
            self.tests[number] = PassedTest(forms_of(output), self._clock.now_s() - began_s)

    def _fault_before(self, time_ms: float) -> Faulted | None:
        kind, injection = self._kind, self._injection()
        if not (isinstance(kind, FaultRun) and injection and injection.time_ms < time_ms):
            return None
        return Faulted(self._scenario, kind.target, injection, self._cluster.records(), kind.clean)

    def _perform_with_retries(self, step: Step, number: int) -> None:
        timeline, pauses_s = self._timeline, repeat_pauses()
        since_s, last_error = self._clock.now_s(), None
        while True:
            began, began_s = timeline.phase, self._clock.now_s()
            limit_s = self._limits.retries_s(step, number, began)
            if is_check(step):
                error = self._attempt(step, since_s, limit_s)
            else:
                error = self._attempt_action(step, number)
            if error is None:
                break
            is_first, ended = last_error is None, self._phase_after(step)
            failure: tuple[str, ...] = ()
            if is_first and not is_check(step):
                failure = self._hidden_failure(number, error, began_s)
                since_s = self._clock.now_s()  # an action's limit is for its retries alone
            attempt = Attempt(
                error.message,
                began,
                ended,
                failure=failure,
                is_first=is_first,
                is_killed=isinstance(error, ExecKilled),
                is_late=self._starts.is_late(since_s, limit_s),
            )
            if is_action(step) and not is_first:
                attempt = attempt._replace(retry=self._failed_retry(number, error, began_s))
            if not self._is_retried(step, number, attempt, last_error or error, limit_s):
                return
            last_error = error
            self._await_recovery()
            timeline.sleep(next(pauses_s))
        if last_error is not None or timeline.phase is Phase.OVER:
            timeline.note_recovery(timeline.waited_s(since_s))

    def _hidden_failure(self, number: int, error: ExecFailed, began_s: float) -> tuple[str, ...]:
        """The step may be a test, whose failure a retry would hide."""
        step = self._scenario.drill.steps[number - 1]
        if isinstance(step, OneShot) and step.is_second:
            return ()
        test = FailedTest(number, error, 1e3 * began_s, self._clock.now_ms())
        fault = self._fault_before(test.ended_ms)
        return hidden_failure(test, fault) if fault else ()

    def _is_retried(
        self, step: Step, number: int, attempt: Attempt, earlier: ExecFailed, limit_s: float
    ) -> bool:
        """Do what the rule says. Returns False if the run goes on without the step."""
        known = self._kind.unrepeatable if isinstance(self._kind, FaultRun) else ()
        unrepeatable = [each for each in known if each.step == number]
        decision = decide(self._scenario, step, attempt, unrepeatable)
        retry = Retry(number, attempt.output, attempt.failure)
        if decision is Next.GO_ON:
            is_killed_by_fault = isinstance(self._kind, FaultRun) and self._kind.target.fault.kills
            if isinstance(step, OneShot) and not is_killed_by_fault:
                self._note_retry(retry)
            return False
        if decision is Next.HANGS:
            raise self._failure("hangs", step, number, attempt.output)
        if decision is Next.FAILS:
            raise self._failure("fails", step, number, shown_output(self._scenario, attempt))
        if not is_check(step):
            self._note_retry(retry)
        if decision is Next.RETRY:
            return True
        if decision is Next.UNTESTED:
            raise untested(self._scenario, number, "no later step checks its result")
        if attempt.retry:
            self.failed_retries.append(attempt.retry._replace(is_foreseen=bool(unrepeatable)))
        if decision is Next.GIVE_UP:
            return False
        output = earlier.message if attempt.is_killed else attempt.output
        raise self._failure("fails", step, number, output, limit_s)

    def _phase_after(self, step: Step) -> Phase:
        """A step may fail because its request is held, a moment before the run knows of that."""
        may_fail = is_check(step) or getattr(step, "allow_failure", False)
        if isinstance(self._kind, FaultRun) and not may_fail:
            self._clock.wait(self._timeline.injected, NOTICE_S)
        return self._timeline.phase

    def _repeat(self, step: Step, number: int) -> None:
        """Retry a step that has succeeded. `failed_retries` shows whether that keeps failing."""
        since_s, failures = self._clock.now_s(), list[FailedRetry]()
        for pause_s in repeat_pauses():
            began_s = self._clock.now_s()
            if (error := self._attempt_action(step, number)) is None:
                return
            failures.append(self._failed_retry(number, error, began_s))
            if self._starts.is_late(since_s, self._limits.retries_s(step, number, Phase.BEFORE)):
                break
            self._timeline.sleep(pause_s)
        signs = frozenset.intersection(*(each.signs for each in failures))
        self.failed_retries.append(failures[-1]._replace(signs=signs))

    def _attempt_action(self, step: Step, number: int) -> ExecFailed | None:
        limit_s = self._limits.attempt_s(step, self._timeline.phase)
        shortest_s = self._limits.shortest_attempt_s(step, number)
        return self._attempt(step, self._clock.now_s(), limit_s, shortest_s)

    def _attempt(
        self, step: Step, since_s: float, limit_s: float, shortest_s: float = inf
    ) -> ExecFailed | None:
        """Run a step once, and return its failure."""
        try:
            self._run(step, since_s, limit_s, shortest_s)
        except ExecFailed as error:
            return error
        return None

    def _run(self, step: Step, since_s: float, limit_s: float, shortest_s: float) -> list[str]:
        """Run a step once, and return its output."""

        def is_late() -> bool:
            if self._timeline.ended.is_set() or self._starts.is_late(since_s, limit_s):
                return True
            if self._timeline.phase is Phase.OVER and self._starts.is_late(since_s, shortest_s):
                self.gave_up_early = True
                return True
            return False

        self._timeline.sleep(0)  # the search may have ended the run
        if isinstance(step, OneShot):
            return self._run_to_completion(step.service, is_late)
        return self._cluster.attempt(step, is_late)

    def _run_to_completion(self, service: str, is_late: Callable[[], bool]) -> list[str]:
        cluster = self._cluster

        def failure(kind: type[ExecFailed], ending: str) -> ExecFailed:
            output, is_cut = cluster.output_of(service)
            message = "\n".join([ending, *cluster.log_of(service)])
            return kind(message, ending=ending, output=output, is_cut=is_cut)

        cluster.start(service)
        while not cluster.reaches(service, "down", SERVICE_POLL_MS):
            if is_late():
                raise failure(ExecKilled, "it did not exit")
        ended = cluster.rows()[service]["exit"]
        if ended is not None and ended["code"] != 0:
            raise failure(ExecFailed, exit_reason(ended))
        return cluster.output_of(service)[0]

    def _failed_retry(self, number: int, error: ExecFailed, began_s: float) -> FailedRetry:
        records = (each for each in self._cluster.records() if each.time_ms >= 1e3 * began_s)
        return failed_retry(Retry(number, error.message), records)

    def _note_retry(self, retry: Retry) -> None:
        known = [it.identity for it in self.retries if it.step == retry.step]
        if len(known) < OUTPUTS_MAX and retry.identity not in known:
            self.retries.append(retry)

    def _failure(
        self, kind: SymptomKind, step: Step, number: int, output: str, limit_s: float | None = None
    ) -> Failed:
        first, *others = output.splitlines() or [""]
        lines = excerpt_with_errors([first, *others], DETAIL_LINES)
        if lines[0] != first:  # it has the exit code
            lines.insert(0, first)
        detail = [each for each in (text_of(step), *lines) if each]
        if limit_s:
            detail.append(f"retried for {limit_s:.3g} s without success")
        # The further lines of an assertion in pytest depend on -v and on the variable CI.
        facts = "\n".join([first, *others[-1:]]) if isinstance(step, Function) else output
        text = f"{self._scenario.title_of(number)} {kind}"
        return Failed(kind, text, *detail, output=lines[-1], facts=facts, step=number)
