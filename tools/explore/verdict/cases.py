"""The rules that turn the runs of a property's cases into verdicts.

The `survey` performs several cases in one run, with short waits. A case that fails is a suspect. It
becomes a finding if it fails twice more, each time as the only case of its run.

1. For `updates`, the sample is created that way again. So neither chance nor haste has made the
   wanted value.
2. The case fails with the long wait. So a controller that is only slow passes.
3. It fails a third time.

A panic or a loop of writes joins a finding with its cause at once. A wrong child with the symptom
of a finding needs only the first two steps, with the short wait: each field may have its own bug.
A repetition that fails with a doubt (`doubts`) is unclear. A choice is not repeated.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from typing import Final

from conclave.tools.explore.model.observation import Observation
from conclave.tools.explore.model.properties import Remark, Selection
from conclave.tools.explore.model.result import (
    Identity,
    Injection,
    Mismatch,
    PropertyResult,
    Symptom,
)
from conclave.tools.explore.model.waits import SHORT_WAIT_S
from conclave.tools.explore.properties.evaluate import checked, evaluate
from conclave.tools.explore.properties.masked import without_made_up
from conclave.tools.explore.properties.table import BY_NAME
from conclave.tools.explore.run.kinds import PropertyTest, Wait, confirms
from conclave.tools.explore.verdict.doubts import doubt_about, with_certain_differences
from conclave.tools.explore.verdict.findings import Findings
from conclave.tools.explore.verdict.reasons import Unrepeated, Waited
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
from conclave.tools.explore.verdict.survey import CaseSurvey, Decision, observations_of
from conclave.tools.explore.verdict.updates import Comparisons
from conclave.tools.scenario.secret.hiding import Hide, hidden_texts

RUNS: Final = 3
"""A finding has failed in this many."""


class CaseRules:
    """The rules of one search. Several may be under way at the same time.

    Args:
        long_wait_s: for an estimate.
    """

    def __init__(self, findings: Findings, selection: Selection, long_wait_s: float) -> None:
        self._findings = findings
        self._selection = selection
        self._long_wait_s = long_wait_s
        self._comparisons = Comparisons()
        self._unclear = set[Identity]()
        """The symptoms that have stayed unclear after the long wait."""

    def new_survey(self) -> CaseSurvey:
        """Return a survey for cases that can share their runs."""
        return CaseSurvey(self._comparisons, self._decide)

    def survey(self, test: PropertyTest) -> Rule[Decision]:
        """Perform one case, and decide its outcome unless it fails."""
        survey = self.new_survey()
        yield from survey.batch([test])
        while follow_ups := survey.creations() or survey.second_tries():
            yield from follow_ups[0].rule
        return survey.pop_decided()[test.cases[0]]

    def confirm(self, suspect: Suspect[PropertyTest]) -> Rule[Decision]:
        """Decide the outcome of a suspect."""
        test, first = suspect.kind, suspect.symptom
        if known := self.joined(suspect):
            return known
        if BY_NAME[first.kind].needs_creations:
            again = yield from self._comparisons.create_again(test)
            if isinstance(again, Remark):
                hide = self._comparisons.secrets_of(test.cases[0]).hide
                return _verdict_of(hidden_texts(again, hide))
            if not any(again.differences.values()):
                return _verdict_of(test.remark)
            test = again
        is_known = self._findings.known(first) or first.identity in self._unclear
        wait = Wait.SHORT if is_known else Wait.LONG
        second = yield from self._repeat(replace(test, wait=wait))
        is_new = isinstance(second, Suspect) and not self._findings.known(second.symptom)
        if wait is Wait.SHORT and is_new:
            second = yield from self._repeat(replace(test, wait=Wait.LONG))
        if isinstance(second, Suspect):
            return (yield from self._third_run(test, first, second.evidence))
        # Only wrong objects can be the result of a short wait.
        if second.outcome == "passed" and not BY_NAME[first.kind].needs_reaction:
            return RunVerdict("flaky", Unrepeated(first, 1, 2))
        return _verdict_of(test.remark) if second.outcome == "passed" and test.remark else second

    def confirmation_s(self, suspect: Suspect[PropertyTest]) -> float:
        """Estimate the time that one job needs to confirm a suspect."""
        return self._long_wait_s + RUNS * SHORT_WAIT_S

    def joined(self, suspect: Suspect[PropertyTest]) -> RunVerdict | None:
        """Return the verdict of a suspect that needs no run, because its cause is a finding."""
        symptom = suspect.symptom
        return None if BY_NAME[symptom.kind].needs_reaction else self._findings.known(symptom)

    def _third_run(self, test: PropertyTest, first: Symptom, second: Evidence) -> Rule[RunVerdict]:
        symptom = second.symptom
        if known := self._findings.known(symptom):
            return known
        # If the second run has got further than the survey, this one needs its waits.
        other_wait = Wait.LONG if BY_NAME[symptom.kind].needs_creations else Wait.SHORT
        wait = test.wait if symptom.text == first.text else other_wait
        third = yield from self._repeat(replace(test, wait=wait))
        if isinstance(third, RunVerdict) and third.outcome == "unclear":
            return third
        if not (isinstance(third, Suspect) and third.evidence.symptom.repeats(symptom)):
            return RunVerdict("flaky", Unrepeated(symptom, RUNS - 1, RUNS))
        repetitions = [symptom, third.evidence.symptom]
        evidence = second._replace(counts=RunCounts(RUNS, RUNS, 0, 0), repetitions=repetitions)
        return self._findings.add(symptom.identity, evidence)

    def _repeat(self, test: PropertyTest) -> Rule[Decision]:
        """Ask for a run, and again if it has not reached its case."""
        for _ in range(ATTEMPTS):
            run = yield Needed(test)
            if found := observations_of(test, run):
                return self._decide(test, run, found[0])
        return untested(run.symptom)

    def _decide(
        self, test: PropertyTest, run: PropertyResult, seen: Sequence[Observation]
    ) -> Decision:
        (case,) = test.cases
        of_case = run.secrets | self._comparisons.secrets_of(case)
        secrets = test.clean.secrets | without_made_up(of_case)
        if test.rules.needs_creations:
            seen = list(self._comparisons.completed(case, seen))
        seen = [checked(case, each, self._selection) for each in seen]
        certain = list(map(with_certain_differences, seen))
        result, last = evaluate(case, certain, self._selection, secrets.hide)
        if isinstance(result, Symptom):
            if test.rules.needs_creations and not confirms(test):
                test = _to_repeat(test, seen, secrets.hide)
            return self._failure(test, replace(run, secrets=secrets), result, last)
        if test.rules.observes_steps and test.clean.panics:
            return RunVerdict("flaky", test.clean.panics[0])
        waited_s = max(each.waited_s for each in seen)
        if result is None and test.wait is Wait.LONG and waited_s > SHORT_WAIT_S:
            return RunVerdict("passed", Waited(waited_s))
        return _verdict_of(result)

    def _failure(
        self, test: PropertyTest, run: PropertyResult, symptom: Symptom, seen: Observation
    ) -> Decision:
        case, hide = test.cases[0], run.secrets.hide
        if accepted := self._findings.accepted(test.planned, symptom):
            return accepted
        # The first failure with a doubt is repeated too: the trouble may pass with more time.
        if confirms(test) and (doubt := doubt_about(case, seen)):
            self._unclear.add(symptom.identity)
            doubt = doubt._replace(sign=hide(doubt.sign))
            return RunVerdict("unclear", doubt, symptom=symptom, output=symptom.detail)
        mismatch = Mismatch(case.after, tuple(seen.wrong), seen.waited_s)
        log = tuple(map(hide, seen.panic.log if seen.panic else ()))
        run, action = replace(run, mismatch=mismatch, log=log), Injection("", seen.time_ms)
        return Suspect(test, Evidence(run, action, symptom, RunCounts(1, 1, 0, 0)))


def _to_repeat(test: PropertyTest, seen: Sequence[Observation], hide: Hide) -> PropertyTest:
    """Return a test with what its first run has shown."""
    remarks = (each.remark for each in seen if each.remark and each.remark.kind != "no-effect")
    remark = next((hidden_texts(each, hide) for each in remarks), None)
    return replace(test, differences={it.edit: it.wrong for it in seen[1:]}, remark=remark)


def _verdict_of(remark: Remark | None) -> RunVerdict:
    if remark and remark.kind == "choice":
        return RunVerdict("choice", remark=remark)
    if remark and remark.kind == "not-performed":
        return RunVerdict("unclear", is_tested=False, remark=remark, output=(remark.text,))
    if remark and remark.skips:
        return RunVerdict("skipped", is_tested=remark.kind != "stuck", remark=remark)
    return RunVerdict("passed", remark=remark)
