"""The rules that turn the results of runs with a fault into verdicts.

A run that fails is a *suspect*. It becomes a *finding* after three more runs. If one of them
disagrees, it is *flaky*.

1. The run fails again with the long wait. So a program that only recovers slowly passes.
2. It fails a third time, alone and on a calm machine. So neither load nor another job is the cause.
   If conclave has revoked a lease to save time, this run revokes none.
3. A run without a fault passes, although it idles for as long as the fault has lasted. So time
   alone is not the cause (`idle`).

A fault with a `Reference` run passes if that run fails in the same way.

If the retries of a step fail, a clean run first shows whether that step can be repeated at all.

"Phases" in docs/reference/searches.md summarizes these rules for users.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterable, Sequence
from dataclasses import replace

from conclave.tools.explore.model.properties import NO_PROPERTIES, Selection
from conclave.tools.explore.model.result import (
    CleanResult,
    FailedRetry,
    FaultResult,
    Identity,
    RunResult,
    Symptom,
)
from conclave.tools.explore.model.waits import SHORT_WAIT_S, STEP_MS
from conclave.tools.explore.objects.compare import Difference
from conclave.tools.explore.run.kinds import (
    FaultRun,
    Idle,
    PropertyTest,
    Reference,
    Repetition,
    RetryTest,
    RunKind,
    Survey,
    Target,
    Wait,
)
from conclave.tools.explore.verdict.cases import CaseRules
from conclave.tools.explore.verdict.findings import AcceptReason, Findings
from conclave.tools.explore.verdict.idle import IdleRuns, idle_like
from conclave.tools.explore.verdict.reasons import FailsOtherwise, Unrepeated, Waited
from conclave.tools.explore.verdict.rule import (
    ATTEMPTS,
    Evidence,
    Needed,
    Rule,
    RunCounts,
    RunVerdict,
    Suspect,
    TaskRules,
    untested,
)


def run_without_fault(kind: RunKind, *, alone: bool = False) -> Rule[CleanResult]:
    """Ask for a clean run, and again if a revocation may have made it fail."""
    run: CleanResult = yield Needed(kind, alone)
    if run.symptom and run.leases.revoked:
        run = yield Needed(replace(kind, revokes=False), alone)
    return run


class Rules:
    """The rules of one search, with what its earlier runs have shown. Several rules may be under
    way at the same time.

    Args:
        count_masked: returns how many differences after a step the clean runs have too, by now.
        extra_wait_s: how much longer the long wait is than the short one.
    """

    def __init__(
        self,
        count_masked: Callable[[int, Sequence[Difference]], int],
        extra_wait_s: float = 0.0,
        accept_reason: AcceptReason = lambda *_: None,
        properties: Selection = NO_PROPERTIES,
    ) -> None:
        self._count_masked = count_masked
        self._extra_wait_s = extra_wait_s
        self._findings = Findings(accept_reason)
        self._properties = properties
        self.forget_cases()
        self._idle_runs = IdleRuns()
        self._references: dict[tuple[str, int], FaultResult] = {}
        """By service and step."""
        self._groups = set[Identity]()
        self._repeated = set[int]()
        """The steps that have had a `RetryTest`."""
        self.unrepeatable: tuple[FailedRetry, ...] = ()
        """As in `FaultRun`, for all later runs."""
        self._without_fault: list[Symptom | None] = []
        self._with_fault = defaultdict[Target, list[Symptom | None]](list)
        """The result of each run that has tested a fault, even if its confirmation began again."""

    def forget_cases(self) -> None:
        """Discard what the runs of properties have shown."""
        long_s = SHORT_WAIT_S + self._extra_wait_s
        self.of_cases = CaseRules(self._findings, self._properties, long_s)

    def of(self, survey: Survey | PropertyTest) -> TaskRules:
        """Return the rules for the task that begins with this run."""
        return self.of_cases if isinstance(survey, PropertyTest) else self

    def count_clean(self, run: CleanResult) -> None:
        """Count a run without a fault as evidence."""
        self._without_fault.append(run.symptom)

    def survey(self, kind: Survey) -> Rule[RunVerdict | Suspect[Survey]]:
        """Perform a run with a fault, and decide its outcome unless it fails in a new way."""
        run = yield from self._try(kind)
        symptom, injection = run.symptom, run.injection
        if injection is None or not _is_test(run):
            return untested(symptom, injection)
        if symptom is None:
            return RunVerdict("passed", passed=[run])
        if apart := _counted_apart(symptom):
            if run.gave_up_early:  # its backoff may be long
                return (yield from self.survey(replace(kind, wait=Wait.SHORT)))
            is_unclear = apart.outcome == "unclear"
            return (is_unclear and self._findings.accepted(kind.planned, symptom)) or apart
        if (yield from self._finds_unrepeatable(kind, run)):
            return (yield from self.survey(kind))
        if not run.gave_up_early and (accepted := self._findings.accepted(kind.planned, symptom)):
            return accepted
        if excused := (yield from self._by_reference(kind, run)):
            return excused
        suspect = Suspect(kind, Evidence(run, injection, symptom, self._counts(kind, symptom)))
        if suspect.symptom.identity not in self._groups:
            self._groups.add(suspect.symptom.identity)
            self._idle_runs.foresee(self._likely_idle(suspect))
        return self.joined(suspect) or suspect

    def repeat(self, suspect: Suspect[Survey]) -> Rule[RunVerdict | Suspect[Survey]]:
        """Test a suspect with the short waits. Most noise ends here: the failure does not repeat,
        or the objects of a clean run go on changing in the same way."""
        kind, first, injection = (
            suspect.kind,
            suspect.evidence.fault_run,
            suspect.evidence.injection,
        )
        if not self._is_outdated(first):
            run = yield from self._try(kind)
            if _is_test(run) and run.symptom is None:
                return self._flaky(kind, suspect.symptom, first)
            idle = idle_like(kind, first, injection, injection.lasted_s)
            if not self._idle_runs.covers(idle):
                self.take_idle(idle, (yield from run_without_fault(idle)))
        if self._is_outdated(first):
            return (yield from self.survey(kind))
        return suspect._replace(is_repeated=True)

    def confirm(self, suspect: Suspect[Survey]) -> Rule[RunVerdict | Suspect[Survey]]:
        """Decide the outcome of a suspect. It begins again if its first run was misleading."""
        if known := self.joined(suspect):
            return known
        runs, decision = [suspect.evidence.fault_run], None
        if not self._is_outdated(runs[0]):
            decision = yield from self._second_run(suspect, runs)
        if decision is None or any(map(self._is_outdated, runs)):
            return (yield from self.survey(replace(suspect.kind, wait=Wait.SHORT)))
        if isinstance(decision, RunVerdict):
            return decision
        return self._findings.add(_expected_symptom(suspect, runs[1]).identity, decision)

    def confirmation_s(self, suspect: Suspect[Survey]) -> float:
        """Estimate the time that one job needs to confirm a suspect."""
        run = suspect.evidence.fault_run
        long_s = STEP_MS / 1e3 if run.gave_up_early else self._extra_wait_s
        return 3 * run.took_s + long_s + self._likely_idle(suspect).idle_s

    def early_idle(self, suspect: Suspect[Survey]) -> Idle | None:
        """Return the idle run that a suspect will probably need. `take_idle` takes its result."""
        likely = self._likely_idle(suspect)
        return None if self._idle_runs.covers(likely) else self._idle_runs.shared(likely)

    def take_idle(self, idle: Idle, run: CleanResult) -> None:
        """Take the result of an idle run."""
        self._idle_runs.take(idle, run)
        self.count_clean(run)

    # The three runs of a confirmation. Each adds its result to `runs`, and hands over to the next.

    def _second_run(
        self, suspect: Suspect[Survey], runs: list[FaultResult]
    ) -> Rule[RunVerdict | Evidence | None]:
        """None = the survey has given a step up too soon."""
        kind = Repetition(clean=suspect.kind.clean, target=suspect.kind.target, wait=Wait.LONG)
        run = yield from self._try(kind)
        runs.append(run)
        if _is_test(run):
            if run.symptom is None and run.recovery_s > SHORT_WAIT_S:
                return RunVerdict("passed", Waited(run.recovery_s), passed=[run])
            if run.symptom and (accepted := self._findings.accepted(kind.planned, run.symptom)):
                return accepted
        if excused := (yield from self._by_reference(kind, run)):
            return excused
        expected = _expected_symptom(suspect, run)
        if not (run.injection and run.symptom and run.symptom.repeats(expected)):
            return None if runs[0].gave_up_early else self._flaky(kind, expected, runs[0])
        if known := self._findings.known(expected):
            return known
        second = suspect.evidence._replace(run=run, injection=run.injection, symptom=run.symptom)
        return (yield from self._third_run(suspect, second, runs))

    def _third_run(
        self, suspect: Suspect[Survey], second: Evidence, runs: list[FaultResult]
    ) -> Rule[RunVerdict | Evidence]:
        survey, expected = suspect.kind, _expected_symptom(suspect, second.run)
        has_revoked, has_moved = bool(second.run.leases.revoked), _has_moved(*runs)
        wait = Wait.LONG if has_moved or has_revoked else survey.wait
        kind = Repetition(
            clean=survey.clean, target=survey.target, wait=wait, revokes=not has_revoked
        )
        run = yield from self._try(kind, alone=True)
        runs.append(run)
        if not (run.injection and run.symptom and run.symptom.repeats(second.symptom)):
            return self._flaky(kind, expected, second.run)
        lasted_s = max(each.injection.lasted_s for each in runs if each.injection)
        idle = idle_like(survey, second.fault_run, second.injection, lasted_s)
        # Each idle run with a resync has lasted for a long wait. Objects that were already wrong
        # after the short wait do not depend on its exact length.
        least = idle if has_moved else replace(idle, idle_s=lasted_s)
        if not self._idle_runs.covers(least) and (failure := (yield from self._idle_run(idle))):
            return RunVerdict("flaky", FailsOtherwise(expected, "idle", failure))
        counts = self._counts(kind, second.symptom)
        return second._replace(counts=counts, repetitions=[second.symptom, run.symptom, expected])

    def _idle_run(self, own: Idle) -> Rule[Symptom | None]:
        """A run that idles longer, for other suspects, can confirm this one but not refute it."""
        shared = self._idle_runs.shared(own)
        run = yield from run_without_fault(shared, alone=True)
        self.take_idle(shared, run)
        if run.symptom and shared != own:
            run = yield from run_without_fault(own, alone=True)
            self.take_idle(own, run)
        return run.symptom

    # Other runs that a failure may need.

    def _try(self, kind: FaultRun, *, alone: bool = False) -> Rule[FaultResult]:
        """Ask for a run, and again if it has neither tested nor shown anything."""
        for _ in range(ATTEMPTS):
            run: FaultResult = yield Needed(kind, alone)
            if _is_test(run):
                self._with_fault[kind.target].append(run.symptom)
            if _is_test(run) or (run.symptom and run.symptom.kind != "unknown"):
                break
        return run

    def _finds_unrepeatable(self, kind: Survey, run: FaultResult) -> Rule[bool]:
        """Return whether a step whose retries have failed turns out to fail without a fault too."""
        if not run.failed_retries or run.failed_retries[-1].is_foreseen:
            return False
        step = run.failed_retries[-1].step
        if step not in self._repeated:
            twice = yield Needed(RetryTest(clean=kind.clean, step=step))
            self._repeated.add(step)
            if twice.symptom is None:
                self.unrepeatable += tuple(twice.failed_retries)
        return any(each.step == step for each in self.unrepeatable)

    def _by_reference(self, kind: FaultRun, run: FaultResult) -> Rule[RunVerdict | None]:
        """Return the verdict if the failure is not the fault's, or if that cannot be told."""
        target, fault = kind.target, kind.target.fault.reference()
        if run.symptom is None or fault is None or target.record is None:
            return None
        place = target.planned.point.service, kind.clean.action_at(target.record.time_ms)
        confirms = isinstance(kind, Repetition)
        if confirms or place not in self._references:  # load may have spoiled an earlier one
            other = target._replace(fault=fault, match=None)
            self._references[place] = yield Needed(
                Reference(clean=kind.clean, target=other, wait=kind.wait, of_repetition=confirms)
            )
        reference = self._references[place]
        if confirms and reference.symptom and not _is_test(reference):
            reason = FailsOtherwise(run.symptom, "reference", reference.symptom)
            return RunVerdict("flaky", reason, is_tested=False, hint=reference.symptom.hint)
        if _explains(reference, run):
            return RunVerdict("passed", passed=[run])
        if reference.injection and reference.injection.lacked_webhook:
            del self._references[place]
            reason = FailsOtherwise(run.symptom, "reference", None)
            return RunVerdict("not-reached", reason, is_tested=False)
        return None

    # What is known already.

    def joined(self, suspect: Suspect[Survey]) -> RunVerdict | None:
        """Return the verdict of a suspect that has the symptom of a finding. A step that was given
        up early may only be slow, and may hide another symptom."""
        is_early = suspect.evidence.fault_run.gave_up_early
        return None if is_early else self._findings.known(suspect.symptom)

    def _likely_idle(self, suspect: Suspect[Survey]) -> Idle:
        run, injection = suspect.evidence.fault_run, suspect.evidence.injection
        extra_s = self._extra_wait_s if run.mismatch else 0.0
        return idle_like(suspect.kind, run, injection, injection.lasted_s + extra_s)

    def _is_outdated(self, run: FaultResult) -> bool:
        """Whether an idle run has since shown that time explains some of a run's differences."""
        found = run.mismatch
        return bool(found and self._count_masked(found.step, found.differences) > found.masked)

    def _flaky(self, kind: FaultRun, symptom: Symptom, last_failed: RunResult) -> RunVerdict:
        tests, revoked = self._with_fault[kind.target], last_failed.leases.revoked
        failed = _count_equal(symptom, tests)
        return RunVerdict("flaky", Unrepeated(symptom, failed, len(tests), *revoked[:1]))

    def _counts(self, kind: FaultRun, symptom: Symptom) -> RunCounts:
        tests = self._with_fault[kind.target]
        return RunCounts(
            failed_runs=sum(each is not None for each in tests),
            fault_runs=len(tests),
            failed_clean_runs=_count_equal(symptom, self._without_fault),
            clean_runs=len(self._without_fault),
        )


def _counted_apart(symptom: Symptom) -> RunVerdict | None:
    """Return the verdict of a test that has neither passed nor shown a bug."""
    if symptom.kind == "injected-error":
        return RunVerdict("injected-error", output=symptom.detail)
    if symptom.kind == "unclear":
        return RunVerdict("unclear", hint=symptom.hint, symptom=symptom, output=symptom.detail)
    return None


def _has_moved(first: RunResult, second: RunResult) -> bool:
    """Whether the objects have gone on changing during the long wait."""
    symptoms = {each.symptom.identity for each in (first, second) if each.symptom and each.mismatch}
    return len(symptoms) > 1


def _expected_symptom(suspect: Suspect[Survey], second: RunResult) -> Symptom:
    """Return the symptom that has to repeat. If the objects have moved, the later state counts."""
    if second.symptom and _has_moved(suspect.evidence.run, second):
        return second.symptom
    return suspect.symptom


def _explains(reference: FaultResult, run: FaultResult) -> bool:
    """Whether each field of a failed run is as in the clean runs or as in its reference run, or
    both runs fail the same step in the same way."""
    if not (reference.injection and reference.symptom and run.symptom):
        return False
    if not (reference.mismatch and run.mismatch):
        return run.symptom.kind == "fails" and run.symptom.identity == reference.symptom.identity
    own, usual = run.mismatch, reference.mismatch
    return own.step == usual.step and {*own.differences} <= {*usual.differences}


def _is_test(run: FaultResult) -> bool:
    """Whether a run shows what its fault does. A failure at another write is real nevertheless."""
    if run.injection is None:
        return False
    return run.symptom.kind != "unknown" if run.symptom else run.injection.missed is None


def _count_equal(symptom: Symptom, runs: Iterable[Symptom | None]) -> int:
    return sum(each is not None and each.repeats(symptom) for each in runs)
