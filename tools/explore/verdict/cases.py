"""The rules that turn the runs of a property's cases into verdicts.

The survey performs several cases in one run, with short waits. A case that fails is a suspect. It
becomes a finding if it fails twice more, each time as the only case of its run.

1. For `updates`, the sample is created that way again. So neither chance nor haste has made the
   wanted value.
2. The case fails with the long wait. So a controller that is only slow passes.
3. It fails a third time.

A suspect with the symptom of a finding needs only the first two, and has the short wait.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from dataclasses import replace
from typing import Final

from conclave.tools.drill.plan.hiding import hidden_texts
from conclave.tools.explore.model.observation import Observation
from conclave.tools.explore.model.properties import PropertyName, Remark
from conclave.tools.explore.model.result import Injection, Mismatch, RunResult, Symptom
from conclave.tools.explore.model.waits import SHORT_WAIT_S
from conclave.tools.explore.properties.cases import Case
from conclave.tools.explore.properties.evaluate import evaluate
from conclave.tools.explore.run.kinds import PropertyTest, Wait
from conclave.tools.explore.verdict.findings import Findings
from conclave.tools.explore.verdict.rule import (
    ATTEMPTS,
    Evidence,
    Needed,
    Rule,
    RunCounts,
    RunVerdict,
    Suspect,
    untested,
)
from conclave.tools.explore.verdict.updates import Updates

Decision = RunVerdict | Suspect[PropertyTest]
RUNS: Final = 3
"""A finding has failed in this many."""


class CaseRules:
    """The rules of one search. Several may be under way at the same time.

    Args:
        chosen: its properties.
        long_wait_s: for an estimate.
    """

    def __init__(
        self, findings: Findings, chosen: Collection[PropertyName], long_wait_s: float
    ) -> None:
        self._findings = findings
        self._chosen = chosen
        self._long_wait_s = long_wait_s
        self._updates = Updates()

    def survey(self, test: PropertyTest) -> Rule[Decision]:
        """Perform one case, and decide its outcome unless it fails."""
        decided = dict[Case, Decision]()
        yield from self.survey_all([test], decided)
        return decided[test.cases[0]]

    def survey_all(
        self, tests: Sequence[PropertyTest], decided: dict[Case, Decision]
    ) -> Rule[None]:
        """Perform the cases of several tests in one run. Each decision enters `decided` as soon as
        it is known. The first case always gets one, and the others if the run has reached them."""
        first = tests[0]
        run = yield Needed(replace(first, cases=[each.cases[0] for each in tests]))
        if not _observations(first, run):
            run = yield Needed(first)

        def take(test: PropertyTest, seen: Sequence[Observation]) -> None:
            decided[test.cases[0]] = self._decide(test, run, seen)

        if not (found := _observations(first, run)):
            decided[first.cases[0]] = untested(run, "the check")
        elif first.planned.fault == "updates":
            yield from self._updates.compare(tests, found, take)
        else:
            for test, seen in zip(tests, found, strict=False):
                take(test, seen)

    def confirm(self, suspect: Suspect[PropertyTest]) -> Rule[Decision]:
        """Decide the outcome of a suspect."""
        test, first = suspect.kind, suspect.evidence.symptom
        if first.kind == "updates":
            checked = yield from self._updates.create_again(test)
            if isinstance(checked, Remark):
                hide = self._updates.secrets_of(test.cases[0]).hide
                return _verdict_of(hidden_texts(checked, hide))
            if not any(checked.doubts.values()):
                return RunVerdict("passed")
            test = checked
        wait = Wait.SHORT if self._findings.known(first) else Wait.LONG
        second = yield from self._repeat(replace(test, wait=wait))
        if wait is Wait.SHORT and not self._is_known(second):
            second = yield from self._repeat(replace(test, wait=Wait.LONG))
        if isinstance(second, Suspect):
            return (yield from self._third_run(test, first, second.evidence))
        # Only wrong objects can be the result of a short wait.
        if second.outcome == "passed" and first.kind in ("alive", "quiet"):
            return RunVerdict("flaky", f"{first.text} in 1 of 2 runs")
        return second

    def confirmation_s(self, suspect: Suspect[PropertyTest]) -> float:
        """Estimate the time that one job needs to confirm a suspect."""
        return self._long_wait_s + RUNS * SHORT_WAIT_S

    def _is_known(self, decision: Decision) -> bool:
        """Whether it is a verdict, or has the symptom of a finding."""
        return isinstance(decision, RunVerdict) or bool(
            self._findings.known(decision.evidence.symptom)
        )

    def _third_run(self, test: PropertyTest, first: Symptom, second: Evidence) -> Rule[RunVerdict]:
        symptom = second.symptom
        if known := self._findings.known(symptom):
            return known
        # If the second run has got further than the survey, this one needs its waits.
        other_wait = Wait.LONG if symptom.kind == "updates" else Wait.SHORT
        wait = test.wait if symptom.text == first.text else other_wait
        third = yield from self._repeat(replace(test, wait=wait))
        if not (isinstance(third, Suspect) and third.evidence.symptom.repeats(symptom)):
            return RunVerdict("flaky", f"{symptom.text} in {RUNS - 1} of {RUNS} runs")
        repetitions = [symptom, third.evidence.symptom]
        evidence = second._replace(counts=RunCounts(RUNS, RUNS, 0, 0), repetitions=repetitions)
        return self._findings.add(symptom.identity, evidence)

    def _repeat(self, test: PropertyTest) -> Rule[Decision]:
        """Ask for a run, and again if it has not reached its case."""
        for _ in range(ATTEMPTS):
            run = yield Needed(test)
            if found := _observations(test, run):
                return self._decide(test, run, found[0])
        return untested(run, "the check")

    def _decide(self, test: PropertyTest, run: RunResult, seen: Sequence[Observation]) -> Decision:
        (case,) = test.cases
        secrets = run.secrets | test.clean.secrets | self._updates.secrets_of(case)
        if case.name == "updates":
            seen = self._updates.without_excuses(seen)
        result, last = evaluate(case, seen, self._chosen, secrets.hide)
        if isinstance(result, Symptom):
            mismatch = Mismatch(case.after, tuple(last.wrong), last.waited_s)
            log = tuple(map(secrets.hide, last.panic.log if last.panic else ()))
            run = replace(run, mismatch=mismatch, secrets=secrets, log=log)
            action = Injection("", last.time_ms)
            evidence = Evidence(run, action, result, RunCounts(1, 1, 0, 0))
            return self._findings.accepted(test.planned, result) or Suspect(test, evidence)
        if case.name == "alive" and test.clean.panics:
            panic = test.clean.panics[0]
            return RunVerdict(
                "flaky", f"{panic.replica} {panic.text} in a clean run: {panic.message}"
            )
        waited_s = max(each.waited_s for each in seen)
        if result is None and test.wait is Wait.LONG and waited_s > SHORT_WAIT_S:
            return RunVerdict("passed", f"the controller took {waited_s:.0f} s")
        return _verdict_of(result)


def _observations(test: PropertyTest, run: RunResult) -> Sequence[Sequence[Observation]]:
    """A panic counts for `alive` even if it has made a step fail."""
    if test.planned.fault == "alive" and run.panics:
        time_ms = run.records[-1].time_ms if run.records else 0.0
        return [[Observation(when="without a fault", panic=run.panics[0], time_ms=time_ms)]]
    return run.observations


def _verdict_of(remark: Remark | None) -> RunVerdict:
    if remark and remark.skips:
        return RunVerdict("skipped", remark.text, is_tested=remark.kind != "stuck", remark=remark)
    return RunVerdict("passed", remark=remark)
