"""The rules that turn the results of runs into verdicts. Pure: no process, clock or cluster.

A failure becomes a *finding* after three more runs. If one of them disagrees, it is *flaky*.

1. The run fails again with the long wait. So a program that only recovers slowly passes.
2. It fails a third time. If conclave has revoked a lease to save time, this run revokes none.
3. A run without a fault passes, although it idles for as long as the fault has lasted. So time
   alone is not the cause.

If the retries of a step fail, a clean run first shows whether that step can be repeated at all.

Each rule is a generator: it yields the run that it needs, receives the result, and returns its
decision. "Outcomes" in docs/guide/searches.md has the same rules in words.
"""

from __future__ import annotations

from collections.abc import Callable, Generator, Iterable, Mapping, Sequence
from dataclasses import replace
from typing import Final, NamedTuple, TypeAlias, TypeVar

from conclave.tools.explore.report import RunOutcome, SearchOutcome
from conclave.tools.explore.result import FailedRetry, Injection, Mismatch, RunResult, Symptom
from conclave.tools.explore.spec import RunSpec
from conclave.tools.explore.waits import SHORT_WAIT_S

ATTEMPTS: Final = 2
"""A run that says nothing about its fault is performed this often."""


class Needed(NamedTuple):
    """The next run that a rule needs."""

    spec: RunSpec
    suspect: Symptom | None = None
    """The failure that this run has to confirm."""


Decision = TypeVar("Decision")
Rule: TypeAlias = Generator[Needed, RunResult, Decision]


class RunCounts(NamedTuple):
    """The runs behind a finding. `report.Finding` describes the fields."""

    failed_runs: int
    fault_runs: int
    failed_clean_runs: int
    clean_runs: int


class Evidence(NamedTuple):
    """The run that explains a new finding."""

    run: RunResult
    injection: Injection
    symptom: Symptom
    counts: RunCounts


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
    """The run that has passed."""
    hint: str = ""
    """How to make an untested run a test."""


class Inconclusive(Exception):
    """The search shows nothing about the program."""

    def __init__(self, reason: str, hint: str, detail: Sequence[str] = ()) -> None:
        super().__init__(reason)
        self.reason, self.hint, self.detail = reason, hint, detail


def run_without_fault(spec: RunSpec, suspect: Symptom | None = None) -> Rule[RunResult]:
    """Ask for a clean run, and again if a revocation may have made it fail."""
    run = yield Needed(spec, suspect)
    if run.symptom and run.leases.revoked:
        run = yield Needed(replace(spec, revokes=False), suspect)
    return run


class Rules:
    """The rules of one search, with what its earlier runs have shown.

    Args:
        count_masked: returns how many differences of objects the clean runs have too, by now.
    """

    def __init__(self, count_masked: Callable[[Mismatch], int]) -> None:
        self._count_masked = count_masked
        self._findings: dict[tuple[str, str], int] = {}
        """Their numbers, by the identity of their symptom."""
        self._idled = set[int]()
        """The steps after which a clean run has shown what time alone does to the objects."""
        self._repeated = set[int]()
        """The steps that a clean run has performed twice."""
        self._unrepeatable: tuple[FailedRetry, ...] = ()
        self._without_fault: list[Symptom | None] = []
        self._with_fault: list[Symptom | None] = []
        """The runs of the present verdict whose fault was injected."""

    def count_clean(self, run: RunResult) -> None:
        """Count a run without a fault as evidence."""
        self._without_fault.append(run.symptom)

    def verdict(self, spec: RunSpec) -> Rule[RunVerdict]:
        """Decide the outcome of a run with a fault."""
        self._with_fault, spec = [], replace(spec, unrepeatable=self._unrepeatable)
        run = yield from self._fault_run(spec)
        symptom, injection = run.symptom, run.injection
        if injection is None or not _is_test(run):
            return _untested(run)
        if symptom is None:
            return RunVerdict("passed", passed=run)
        if (yield from self._finds_unrepeatable(spec, run)):
            return (yield from self.verdict(spec))
        return self._known(symptom) or (yield from self._confirm(spec, run, symptom, injection))

    def _finds_unrepeatable(self, spec: RunSpec, run: RunResult) -> Rule[bool]:
        """Return whether a step whose retries have failed turns out to fail without a fault too."""
        step = run.failed_retries[-1].step if run.failed_retries else None
        if step is None or step in self._repeated:
            return False
        self._repeated.add(step)
        twice = yield Needed(RunSpec(clean=spec.clean, last_step=step, repeats=True), run.symptom)
        failures = () if twice.symptom else tuple(twice.failed_retries)
        self._unrepeatable += failures
        return bool(failures)

    def _fault_run(self, spec: RunSpec, suspect: Symptom | None = None) -> Rule[RunResult]:
        """Ask for a run, and again if it has neither tested nor shown anything."""
        for _ in range(ATTEMPTS):
            run = yield Needed(spec, suspect)
            if _is_test(run):
                self._with_fault.append(run.symptom)
            if _is_test(run) or (run.symptom and run.symptom.kind != "unknown"):
                break
        return run

    def _known(self, symptom: Symptom) -> RunVerdict | None:
        number = self._findings.get(symptom.identity)
        return RunVerdict("failed", symptom.text, number) if number else None

    def _confirm(
        self, spec: RunSpec, run: RunResult, first: Symptom, injection: Injection
    ) -> Rule[RunVerdict]:
        second = yield from self._fault_run(replace(spec, long_wait=True), first)
        symptom = second.symptom
        if _is_test(second) and not symptom and second.recovery_s > SHORT_WAIT_S:
            return RunVerdict(
                "passed", f"the recovery took {second.recovery_s:.0f} s", passed=second
            )
        if not (second.injection and symptom):
            return self._flaky(first, run)
        # Objects may go on changing during the long wait. That result is then the one to repeat.
        has_moved = bool(run.mismatch and second.mismatch) and symptom.identity != first.identity
        if has_moved:
            first = symptom
        if not symptom.repeats(first):
            return self._flaky(first, run)
        if known := self._known(first):
            return known

        revoked = bool(second.leases.revoked)
        last_spec = replace(spec, long_wait=has_moved or revoked, revokes=not revoked)
        third = yield from self._fault_run(last_spec, first)
        if not (third.injection and third.symptom and third.symptom.repeats(symptom)):
            return self._flaky(first, second)

        lasted_s = max(each.lasted_s for each in (injection, second.injection, third.injection))
        idle_spec, masked = (
            self._idle_spec(spec, second, second.injection, lasted_s),
            self._masked(second),
        )
        idle = yield from run_without_fault(idle_spec, first)
        self.count_clean(idle)
        if idle.symptom is not None:
            text = f"{first.text}, but in a clean run that idles as long, {idle.symptom.text}"
            return RunVerdict("flaky", text)
        if idle_spec.resync and self._masked(second) > masked:  # time explains some differences
            return (yield from self.verdict(spec))
        number = self._findings[first.identity] = len(self._findings) + 1
        evidence = Evidence(second, second.injection, symptom, self._counts(symptom))
        return RunVerdict("failed", symptom.text, number, evidence)

    def _idle_spec(
        self, spec: RunSpec, run: RunResult, injection: Injection, idle_s: float
    ) -> RunSpec:
        """Return the clean run that idles like a failed one. Once for each step, it also waits as
        long as that run has waited for its objects."""
        if (mismatch := run.mismatch) and mismatch.step not in self._idled:
            self._idled.add(mismatch.step)
            idle = mismatch.step, idle_s + run.recovery_s + mismatch.waited_s
            return RunSpec(clean=spec.clean, idle=idle, resync=True)
        at_step = spec.planned.step if spec.planned else 0
        step = at_step - 1 if at_step else run.step_at(injection.time_ms)
        return RunSpec(clean=spec.clean, idle=(step, idle_s), idle_at_end_s=run.renewal_s)

    def _masked(self, run: RunResult) -> int:
        return self._count_masked(run.mismatch) if run.mismatch else 0

    def _counts(self, symptom: Symptom) -> RunCounts:
        return RunCounts(
            failed_runs=sum(each is not None for each in self._with_fault),
            fault_runs=len(self._with_fault),
            failed_clean_runs=_count_equal(symptom, self._without_fault),
            clean_runs=len(self._without_fault),
        )

    def _flaky(self, symptom: Symptom, run: RunResult) -> RunVerdict:
        runs = f"{_count_equal(symptom, self._with_fault)} of {len(self._with_fault)} runs"
        after = f", after {run.leases.revoked[0]}" if run.leases.revoked else ""
        return RunVerdict("flaky", f"{symptom.text} in {runs}{after}: {_last_line(symptom)}")


def search_outcome(verdicts: Mapping[str, RunVerdict], *, is_selected: bool) -> SearchOutcome:
    """Return the outcome of a search from those of its performed runs, by name.

    Raises:
        Inconclusive: no run has tested its fault, or one that the user has selected has not.
    """
    if any(each.finding for each in verdicts.values()):
        return "found"
    untested = [name for name, each in verdicts.items() if not each.is_tested]
    if not untested or not (is_selected or len(untested) == len(verdicts)):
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
