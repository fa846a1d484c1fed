"""Performs the steps of a run, and decides when one has failed.

A step that fails after the fault is repeated when the fault is over, as a user would repeat it. A
step that fails before the fault is not, nor is one that hangs or prints a text of `fail_on`.
"""

from __future__ import annotations

import re
import time
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from math import inf
from typing import Final

from conclave.cluster.host.stack_trace import log_excerpt
from conclave.tools.drill.errors import ExecFailed, ExecKilled
from conclave.tools.drill.plan.step import Command, Parallel, Sleep, Step
from conclave.tools.drill.run.execute import repeat_pauses
from conclave.tools.explore.backend.attempt import Attempts
from conclave.tools.explore.backend.trace import RunTrace
from conclave.tools.explore.model.result import Failed, FailedRetry, Retry, RunResult, SymptomKind
from conclave.tools.explore.model.scenario import (
    Function,
    OneShot,
    Scenario,
    given_timeout_ms,
    is_action,
    is_check,
    text_of,
)
from conclave.tools.explore.model.waits import NOTICE_S, SHORT_WAIT_S, STEP_SLOWDOWN
from conclave.tools.explore.run.injector import FaultInjector
from conclave.tools.explore.run.kinds import RunSpec
from conclave.tools.explore.run.rules.step import failed_retry, require_later_check
from conclave.tools.explore.run.services import Services
from conclave.tools.explore.run.starts import Starts
from conclave.tools.explore.run.timeline import TimeLimits

DETAIL_LINES: Final = 8
OUTPUTS_MAX: Final = 4
"""Different outputs of one retried step that a run keeps."""


class Steps:
    """The steps of one run. Methods raise `Failed`.

    Args:
        result: gets the repeated steps, and the time of the recovery.
    """

    def __init__(
        self,
        scenario: Scenario,
        spec: RunSpec,
        attempts: Attempts,
        services: Services,
        starts: Starts,
        trace: RunTrace,
        fault: FaultInjector | None,
        limits: TimeLimits,
        result: RunResult,
    ) -> None:
        self._scenario = scenario
        self._spec = spec
        self._starts = starts
        self._attempts = attempts
        self._services = services
        self._trace = trace
        self._fault = fault
        self._limits = limits
        self._result = result

    def perform(self, step: Step, number: int) -> None:
        """Perform a step. Those of `setup` have the number 0."""
        if isinstance(step, Sleep):
            self._sleep(step.for_ms / 1e3)
        elif isinstance(step, Parallel):
            self._perform_branches(step.branches, number)
        else:
            self._perform_until_it_succeeds(step, number)
            if self._spec.repeats and number == self._spec.last_step and is_action(step):
                self._repeat(step, number)

    def holds(self, step: Step) -> bool:
        """Run a check once, and return whether it has succeeded."""
        try:
            self._attempt(step, time.monotonic(), self._limits.usual_s)
        except ExecFailed:
            return False
        return True

    def await_recovery(self, *, of_any_fault: bool) -> None:
        """Wait for the end of a fault that blocks the next step, and for the services."""
        if self._fault and self._limits.injected.is_set():
            if self._fault.spans_steps and not of_any_fault:
                return
            if of_any_fault or self._fault.blocks:
                self._fault.await_end()
            self.timed(self._services.await_ready)
            self._starts.wait()

    def timed(self, wait: Callable[[], None]) -> None:
        """Make a wait count as a recovery."""
        began_s = time.monotonic()
        wait()
        self._note_recovery(began_s)

    def _sleep(self, seconds: float) -> None:
        """A `sleep` gives the program time to act, so a restart extends it."""
        began_s, left_s = time.monotonic(), seconds
        while left_s > 0:
            self._limits.sleep(left_s)
            self._starts.wait()
            slept_s = time.monotonic() - began_s
            left_s = seconds + self._starts.starting_s(slept_s) - slept_s

    def _repeat(self, step: Step, number: int) -> None:
        """Retry a step that has succeeded. `failed_retries` shows whether that keeps failing."""
        since_s, failures = time.monotonic(), list[FailedRetry]()
        for pause_s in repeat_pauses():
            began_s = time.monotonic()
            try:
                self._attempt(step, began_s, self._attempt_limit_s(step))
            except ExecFailed as error:
                failures.append(self._failed_retry(number, error, began_s))
            else:
                return
            if self._starts.is_late(since_s, self._limit_s(step, number)):
                break
            self._limits.sleep(pause_s)
        signs = frozenset.intersection(*(each.signs for each in failures))
        self._result.failed_retries.append(failures[-1]._replace(signs=signs))

    def _perform_branches(self, branches: Sequence[Sequence[Step]], number: int) -> None:
        def follow(branch: Sequence[Step]) -> None:
            for step in branch:
                self.perform(step, number)

        with ThreadPoolExecutor(max(1, len(branches))) as pool:
            try:
                list(pool.map(follow, branches))
            except BaseException:
                self._limits.ended.set()
                raise

    def _perform_until_it_succeeds(self, step: Step, number: int) -> None:
        limits, pauses_s = self._limits, repeat_pauses()
        since_s, failure = time.monotonic(), None
        while True:
            was_over, began_s = limits.over.is_set(), time.monotonic()
            limit_s, is_retry = self._limit_s(step, number), failure is not None and is_action(step)
            try:
                if is_check(step):
                    self._attempt(step, since_s, limit_s)
                else:
                    self._attempt(
                        step,
                        began_s,
                        self._attempt_limit_s(step),
                        self._hurried_limit_s(step, number),
                    )
                break
            except ExecKilled as error:
                if is_check(step) and failure is not None:  # the last attempt had no time left
                    raise self._failed("fails", step, number, failure, limit_s) from error
                raise self._failed("hangs", step, number, error) from error
            except ExecFailed as error:
                is_final = self._is_final(step, error)
                if not is_final and self._may_fail(step):
                    return
                if is_final or not self._is_repeated(step):
                    raise self._failed("fails", step, number, error) from error
                if not is_check(step):
                    self._note_retry(Retry(number, error.message))
                    since_s = time.monotonic() if failure is None else since_s
                failure = error
            counts = was_over or not limits.injected.is_set()
            is_late = counts and self._starts.is_late(since_s, limit_s)
            if counts and is_retry and self._gives_up(number, failure, began_s, is_late=is_late):
                return
            if is_late:
                raise self._failed("fails", step, number, failure, limit_s)
            self.await_recovery(of_any_fault=True)
            limits.sleep(next(pauses_s))
        if failure is not None or limits.over.is_set():
            self._note_recovery(since_s)

    def _gives_up(self, number: int, error: ExecFailed, began_s: float, *, is_late: bool) -> bool:
        """Whether the run goes on without a step that cannot be repeated (`retries`)."""
        retry = self._failed_retry(number, error, began_s)
        usual = [each for each in self._spec.unrepeatable if each.step == number]
        if retry.is_among(usual):
            require_later_check(self._scenario, number)
        elif not is_late:
            return False
        self._result.failed_retries.append(retry._replace(is_foreseen=bool(usual)))
        return bool(usual) if self._scenario.server.has_controllers else retry.is_among(usual)

    def _failed_retry(self, number: int, error: ExecFailed, began_s: float) -> FailedRetry:
        began_ms = 1e3 * (time.time() - (time.monotonic() - began_s))
        records = (each for each in self._trace.records() if each.time_ms >= began_ms)
        return failed_retry(Retry(number, error.message), records)

    def _attempt(self, step: Step, since_s: float, limit_s: float, hurried_s: float = inf) -> None:
        def is_late() -> bool:
            if self._limits.ended.is_set() or self._starts.is_late(since_s, limit_s):
                return True
            is_hurried = self._limits.over.is_set() and self._starts.is_late(since_s, hurried_s)
            self._result.was_hurried |= is_hurried
            return is_hurried

        self._limits.sleep(0)  # the search may have ended the run
        self._attempts.run(step, is_late)

    def _is_final(self, step: Step, error: ExecFailed) -> bool:
        """Whether `fail_on` has this output. `code 3` does not match `code 30`."""
        patterns = (rf"{re.escape(it)}(?!(?<=\d)\d)" for it in self._scenario.drill.fail_on)
        return is_action(step) and any(re.search(it, error.message) for it in patterns)

    def _note_retry(self, retry: Retry) -> None:
        known = [it for it in self._result.retries if it.step == retry.step]
        if len(known) < OUTPUTS_MAX and all(it.identity != retry.identity for it in known):
            self._result.retries.append(retry)

    def _may_fail(self, step: Step) -> bool:
        if isinstance(step, OneShot):
            return not step.is_second and self._is_injected()
        return getattr(step, "allow_failure", False)

    def _is_repeated(self, step: Step) -> bool:
        return not isinstance(step, OneShot) and (is_check(step) or self._is_injected())

    def _is_injected(self) -> bool:
        return self._fault is not None and self._limits.injected.wait(NOTICE_S)

    def _attempt_limit_s(self, step: Step) -> float:
        """A step may wait for the program's recovery, as `kubectl delete` does for a finalizer."""
        own_s: float = getattr(step, "timeout_ms", 0.0) / 1e3
        return max(own_s, self._limits.usual_s) if given_timeout_ms(step) is None else own_s

    def _hurried_limit_s(self, step: Step, number: int) -> float:
        """The time for one attempt after the fault, as it follows from a clean run."""
        spec, scenario = self._spec, self._scenario
        if not (spec.clean and spec.hurries) or spec.long_wait or given_timeout_ms(step):
            return inf
        if isinstance(step, Function):  # nothing can end it, so it would disturb the next run
            return inf
        usual_s = spec.clean.step_seconds(number) or spec.clean.steps_s
        recovery_s = max(SHORT_WAIT_S, scenario.recovery_s or 0.0)
        return recovery_s + self._limits.ttl_s + STEP_SLOWDOWN * usual_s

    def _limit_s(self, step: Step, number: int) -> float:
        """The time in which a step that is repeated has to succeed. It includes the time that the
        step took in a clean run."""
        if (given_ms := given_timeout_ms(step)) is not None:
            return given_ms / 1e3
        # A command may need a leader, and so the expiry of the last leader's lease.
        lease_s = self._limits.ttl_s if isinstance(step, Command) else 0.0
        usual_s = self._spec.clean.step_seconds(number) if self._spec.clean else 0.0
        return self._limits.usual_s + lease_s + usual_s

    def _failed(
        self, kind: SymptomKind, step: Step, number: int, error: ExecFailed, limit_s: float = 0.0
    ) -> Failed:
        first, *others = error.message.splitlines() or [""]
        lines = log_excerpt([first, *others], DETAIL_LINES)
        lines = lines if lines[0] == first else [first, *lines]
        again = f"retried for {limit_s:.3g} s without success" if limit_s else ""
        detail = filter(None, (text_of(step), *lines, again))
        # The further lines of an assertion in pytest depend on -v and on the variable CI.
        facts = "\n".join([first, *others[-1:]]) if isinstance(step, Function) else error.message
        return Failed(
            kind,
            f"{self._scenario.title_of(number)} {kind}",
            *detail,
            output=lines[-1],
            facts=facts,
        )

    def _note_recovery(self, since_s: float) -> None:
        self._result.recovery_s = max(self._result.recovery_s, self._limits.waited_s(since_s))
