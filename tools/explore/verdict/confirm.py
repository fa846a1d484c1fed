"""The rules that turn the results of runs into verdicts. Pure: no process, clock or cluster.

A run that fails is a *suspect*. It becomes a *finding* after three more runs. If one of them
disagrees, it is *flaky*.

1. The run fails again with the long wait. So a program that only recovers slowly passes.
2. It fails a third time, alone and on a calm machine. So neither load nor another job is the cause.
   If conclave has revoked a lease to save time, this run revokes none.
3. A run without a fault passes, although it idles for as long as the fault has lasted. So time
   alone is not the cause (`idle`).

A race passes if its `reference` run fails in the same way.

If the retries of a step fail, a clean run first shows whether that step can be repeated at all.

Each rule is a generator: it yields the run that it needs, receives the result, and returns its
decision. "Outcomes" in docs/guide/searches.md has the same rules in words.
"""

from __future__ import annotations

from collections.abc import Callable, Generator, Iterable, Mapping, Sequence
from dataclasses import replace
from typing import Final, NamedTuple, TypeAlias, TypeVar

from conclave.tools.explore.model.result import FailedRetry, Injection, Mismatch, RunResult, Symptom
from conclave.tools.explore.model.waits import SHORT_WAIT_S, STEP_MS
from conclave.tools.explore.plan.planned_run import PlannedRun
from conclave.tools.explore.reference import explains, lacked_webhook, reference_place
from conclave.tools.explore.report.document import RunOutcome, SearchOutcome
from conclave.tools.explore.run.kinds import RunSpec
from conclave.tools.explore.verdict.idle import IdleRuns, idle_like

ATTEMPTS: Final = 2
"""A run that says nothing about its fault is performed this often."""


class Needed(NamedTuple):
    """The next run that a rule needs."""

    spec: RunSpec
    alone: bool = False
    """No other run may be active, and the machine should be calm."""


Decision = TypeVar("Decision")
Rule: TypeAlias = Generator[Needed, RunResult, Decision]


class RunCounts(NamedTuple):
    """The runs behind a finding. `report.Finding` describes the fields."""

    failed_runs: int
    fault_runs: int
    failed_clean_runs: int
    clean_runs: int


class Evidence(NamedTuple):
    """The run that explains a suspect or a new finding."""

    run: RunResult
    injection: Injection
    symptom: Symptom
    counts: RunCounts
    repetitions: Sequence[Symptom] = ()
    """Of a finding: its symptom in each run."""


class Suspect(NamedTuple):
    """A run that has failed once."""

    spec: RunSpec
    evidence: Evidence

    @property
    def group(self) -> tuple[str, str]:
        """The same for suspects with the same symptom."""
        return self.evidence.symptom.identity


class RunVerdict(NamedTuple):
    """The outcome of one planned run."""

    outcome: RunOutcome
    note: str = ""
    finding: int = 0
    evidence: Evidence | None = None
    """None = its finding, if it has one, is known already."""
    is_tested: bool = True
    """Whether the fault was injected, and conclave could check the result."""
    passed: RunResult | None = None
    """The run that has passed. It has a symptom if its reference run explains that."""
    hint: str = ""
    """How to make an untested run a test."""
    symptom: Symptom | None = None
    """Of a run that is failed, a suspect or accepted."""


class Inconclusive(Exception):
    """The search shows nothing about the program."""

    def __init__(self, reason: str, hint: str, detail: Sequence[str] = ()) -> None:
        super().__init__(reason)
        self.reason, self.hint, self.detail = reason, hint, detail


def run_without_fault(spec: RunSpec, *, alone: bool = False) -> Rule[RunResult]:
    """Ask for a clean run, and again if a revocation may have made it fail."""
    run = yield Needed(spec, alone)
    if run.symptom and run.leases.revoked:
        run = yield Needed(replace(spec, revokes=False), alone)
    return run


class Rules:
    """The rules of one search, with what its earlier runs have shown. Several rules may be under
    way at the same time.

    Args:
        count_masked: returns how many differences of objects the clean runs have too, by now.
        extra_wait_s: how much longer the long wait is than the short one.
        accept_reason: returns why the scenario accepts a failure; "" = it does not.
    """

    def __init__(
        self,
        count_masked: Callable[[Mismatch], int],
        extra_wait_s: float = 0.0,
        accept_reason: Callable[[PlannedRun, Symptom], str] = lambda *_: "",
    ) -> None:
        self._accept_reason = accept_reason
        self._count_masked = count_masked
        self._extra_wait_s = extra_wait_s
        self._findings: dict[tuple[str, str], int] = {}
        """Their numbers, by the identity of their symptom."""
        self._idle_runs = IdleRuns()
        self._references: dict[tuple[str, int], RunResult] = {}
        self._groups = set[tuple[str, str]]()
        self._repeated = set[int]()
        """The steps that a clean run has performed twice."""
        self.unrepeatable: tuple[FailedRetry, ...] = ()
        """As in `RunSpec`, for all later runs."""
        self._without_fault: list[Symptom | None] = []

    def count_clean(self, run: RunResult) -> None:
        """Count a run without a fault as evidence."""
        self._without_fault.append(run.symptom)

    def survey(self, spec: RunSpec) -> Rule[RunVerdict | Suspect]:
        """Perform a run with a fault, and decide its outcome unless it fails in a new way."""
        run = yield from _fault_run(spec)
        symptom, injection = run.symptom, run.injection
        if injection is None or not _is_test(run):
            return _untested(run)
        if symptom is None:
            return RunVerdict("passed", passed=run)
        if (yield from self._finds_unrepeatable(spec, run)):
            return (yield from self.survey(spec))
        if not run.was_hurried and (accepted := self._accepted(spec, symptom)):
            return accepted
        if excused := (yield from self._by_reference(spec, run)):
            return excused
        suspect = Suspect(spec, Evidence(run, injection, symptom, self._counts(symptom, [run])))
        if suspect.group not in self._groups:
            self._groups.add(suspect.group)
            self._idle_runs.foresee(self._likely_idle(suspect))
        return self._joined(suspect) or suspect

    def confirm(self, suspect: Suspect) -> Rule[RunVerdict | Suspect]:
        """Decide the outcome of a suspect. It begins again if its first run was misleading."""
        first, runs = suspect.evidence, [suspect.evidence.run]
        if known := self._joined(suspect):
            return known
        found = None if self._is_outdated(first.run) else (yield from self._repeat(suspect, runs))
        if found is None or any(map(self._is_outdated, runs)):
            return (yield from self.survey(replace(suspect.spec, hurries=False)))
        if isinstance(found, RunVerdict):
            return found
        identity = found.symptom.identity if _has_moved(*runs[:2]) else suspect.group
        if number := self._findings.get(identity):
            return RunVerdict("failed", found.symptom.text, number, symptom=found.symptom)
        number = self._findings[identity] = len(self._findings) + 1
        return RunVerdict("failed", found.symptom.text, number, found, symptom=found.symptom)

    def confirmation_s(self, suspect: Suspect) -> float:
        """Estimate the time that one job needs to confirm a suspect."""
        run = suspect.evidence.run
        long_s = STEP_MS / 1e3 if run.was_hurried else self._extra_wait_s
        return 3 * run.took_s + long_s + self._likely_idle(suspect).idle[1]

    def early_idle(self, suspect: Suspect) -> RunSpec | None:
        """Return the idle run that a suspect will probably need. `take_idle` takes its result."""
        likely = self._likely_idle(suspect)
        return None if self._idle_runs.covers(likely) else self._idle_runs.shared(likely)

    def take_idle(self, spec: RunSpec, run: RunResult) -> None:
        """Take the result of an idle run."""
        self._idle_runs.take(spec, run)
        self.count_clean(run)

    def _finds_unrepeatable(self, spec: RunSpec, run: RunResult) -> Rule[bool]:
        """Return whether a step whose retries have failed turns out to fail without a fault too."""
        if not run.failed_retries or run.failed_retries[-1].is_foreseen:
            return False
        step = run.failed_retries[-1].step
        if step not in self._repeated:
            twice = yield Needed(RunSpec(clean=spec.clean, last_step=step, repeats=True))
            self._repeated.add(step)
            self.unrepeatable += () if twice.symptom else tuple(twice.failed_retries)
        return any(each.step == step for each in self.unrepeatable)

    def _by_reference(self, spec: RunSpec, run: RunResult) -> Rule[RunVerdict | None]:
        """A confirmation gets a reference run of its own, because load may have spoiled one."""
        if run.symptom is None or (place := reference_place(spec)) is None:
            return None
        if spec.confirms or place not in self._references:
            self._references[place] = yield Needed(replace(spec, is_reference=True, match=None))
        reference = self._references[place]
        if spec.confirms and reference.symptom and not _is_test(reference):
            note = f"{run.symptom.text}, but in its reference run, {reference.symptom.text}"
            return RunVerdict("flaky", note, is_tested=False, hint=reference.symptom.hint)
        if explains(reference, run):
            return RunVerdict("passed", passed=run)
        if lacked_webhook(reference):
            del self._references[place]
            note = f"{run.symptom.text}, but the steps of its reference run need a webhook"
            return RunVerdict("not-reached", note, is_tested=False)
        return None

    def _joined(self, suspect: Suspect) -> RunVerdict | None:
        """A step that was given up early may only be slow, and may hide another symptom."""
        return None if suspect.evidence.run.was_hurried else self._known(suspect.evidence.symptom)

    def _accepted(self, spec: RunSpec, symptom: Symptom) -> RunVerdict | None:
        reason = self._accept_reason(spec.planned, symptom) if spec.planned else ""
        return RunVerdict("accepted", reason, symptom=symptom) if reason else None

    def _known(self, symptom: Symptom) -> RunVerdict | None:
        number = self._findings.get(symptom.identity)
        return RunVerdict("failed", symptom.text, number, symptom=symptom) if number else None

    def _repeat(
        self, suspect: Suspect, runs: list[RunResult]
    ) -> Rule[RunVerdict | Evidence | None]:
        """Add the other runs with the fault to `runs`. None = the survey ended a step too soon."""
        spec, (run, injection, first, *_) = replace(suspect.spec, confirms=True), suspect.evidence
        second = yield from _fault_run(replace(spec, long_wait=True))
        runs.append(second)
        symptom = second.symptom
        if _is_test(second) and not symptom and second.recovery_s > SHORT_WAIT_S:
            note = f"the recovery took {second.recovery_s:.0f} s"
            return RunVerdict("passed", note, passed=second)
        if _is_test(second) and symptom and (accepted := self._accepted(spec, symptom)):
            return accepted
        if symptom and _has_moved(run, second):
            first = symptom
        if excused := (yield from self._by_reference(replace(spec, long_wait=True), second)):
            return excused
        if not (second.injection and symptom and symptom.repeats(first)):
            return None if run.was_hurried else _flaky(first, runs)
        if known := self._known(first):
            return known

        revoked, has_moved = bool(second.leases.revoked), _has_moved(run, second)
        last_spec = replace(spec, long_wait=has_moved or revoked, revokes=not revoked)
        third = yield from _fault_run(last_spec, alone=True)
        runs.append(third)
        if not (third.injection and third.symptom and third.symptom.repeats(symptom)):
            return _flaky(first, runs)

        lasted_s = max(each.lasted_s for each in (injection, second.injection, third.injection))
        idle = idle_like(spec, second, second.injection, lasted_s)
        # Each idle run with a resync has lasted for a long wait. Objects that were already wrong
        # after the short wait do not depend on its exact length.
        least = idle if has_moved else replace(idle, idle=(idle.idle[0], lasted_s))
        if not self._idle_runs.covers(least) and (failure := (yield from self._idle(idle))):
            text = f"{first.text}, but in a clean run that idles as long, {failure.text}"
            return RunVerdict("flaky", text)
        symptoms = [symptom, third.symptom, first]
        return Evidence(second, second.injection, symptom, self._counts(symptom, runs), symptoms)

    def _idle(self, own: RunSpec) -> Rule[Symptom | None]:
        """A run that idles longer, for other suspects, can confirm this one but not refute it."""
        shared = self._idle_runs.shared(own)
        for spec in [own] if shared == own else [shared, own]:
            run = yield from run_without_fault(spec, alone=True)
            self.take_idle(spec, run)
            if run.symptom is None:
                break
        return run.symptom

    def _likely_idle(self, suspect: Suspect) -> RunSpec:
        run, injection = suspect.evidence.run, suspect.evidence.injection
        extra_s = self._extra_wait_s if run.mismatch else 0.0
        return idle_like(suspect.spec, run, injection, injection.lasted_s + extra_s)

    def _is_outdated(self, run: RunResult) -> bool:
        """Whether an idle run has since shown that time explains some of a run's differences."""
        return run.mismatch is not None and self._count_masked(run.mismatch) > run.mismatch.masked

    def _counts(self, symptom: Symptom, failed: Sequence[RunResult]) -> RunCounts:
        return RunCounts(
            failed_runs=len(failed),
            fault_runs=len(failed),
            failed_clean_runs=_count_equal(symptom, self._without_fault),
            clean_runs=len(self._without_fault),
        )


def search_outcome(
    verdicts: Mapping[str, RunVerdict], selections: Iterable[Iterable[str]]
) -> SearchOutcome:
    """Return the outcome of a search from those of its performed runs, by name.

    Args:
        selections: groups of runs that the user wants to see tested, such as those of a selector.

    Raises:
        Inconclusive: no run of the search, or of a group, has tested its fault.
    """
    if any(each.finding for each in verdicts.values()):
        return "found"
    groups = ([it for it in names if it in verdicts] for names in (verdicts, *selections))
    untested = [own[0] for own in groups if own and not any(verdicts[it].is_tested for it in own)]
    if not untested:
        return "passed"
    name = untested[0]
    if verdicts[name].outcome == "not-reached":
        raise Inconclusive(f"the fault was not injected: {name}", "conclave explore --list")
    raise Inconclusive(
        f"the fault was not tested: {name}",
        verdicts[name].hint
        or "make the runs independent: keep files in $TMPDIR, or reset them in 'always'",
        [verdicts[name].note],
    )


def _fault_run(spec: RunSpec, *, alone: bool = False) -> Rule[RunResult]:
    """Ask for a run, and again if it has neither tested nor shown anything."""
    for _ in range(ATTEMPTS):
        run = yield Needed(spec, alone)
        if _is_test(run) or (run.symptom and run.symptom.kind != "unknown"):
            break
    return run


def _has_moved(first: RunResult, second: RunResult) -> bool:
    """Objects may go on changing during the long wait. That result is then the one to repeat."""
    symptoms = {each.symptom.identity for each in (first, second) if each.symptom and each.mismatch}
    return len(symptoms) > 1


def _flaky(symptom: Symptom, runs: Sequence[RunResult]) -> RunVerdict:
    """The last of the runs has disagreed."""
    tests, revoked = [it.symptom for it in runs if _is_test(it)], runs[-2].leases.revoked
    counts = f"{_count_equal(symptom, tests)} of {len(tests)} runs"
    after = f", after {revoked[0]}" if revoked else ""
    return RunVerdict("flaky", f"{symptom.text} in {counts}{after}: {_last_line(symptom)}")


def _is_test(run: RunResult) -> bool:
    """Whether a run shows what its fault does. A failure at another write is real nevertheless."""
    if run.injection is None:
        return False
    return run.symptom.kind != "unknown" if run.symptom else not run.injection.missed


def _untested(run: RunResult) -> RunVerdict:
    if symptom := run.symptom:
        when = "" if run.injection else " before the fault"
        note = f"{symptom.text}{when}: {_last_line(symptom)}"
        return RunVerdict("flaky", note, is_tested=False, hint=symptom.hint)
    note = (
        run.injection.missed if run.injection else f"the fault was not injected in {ATTEMPTS} runs"
    )
    return RunVerdict("not-reached", note, is_tested=False)


def _count_equal(symptom: Symptom, runs: Iterable[Symptom | None]) -> int:
    return sum(each is not None and each.repeats(symptom) for each in runs)


def _last_line(symptom: Symptom) -> str:
    if symptom.output and symptom.kind != "objects":
        return symptom.output
    return symptom.detail[0].splitlines()[0] if symptom.detail else ""
