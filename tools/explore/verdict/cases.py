"""The rules that turn the runs of a property's cases into verdicts.

The survey performs several cases in one run, with short waits. A field that looks wrong after
`run.cases.shortcut` is tried again without it. A case that fails is a suspect. It becomes a finding
if it fails twice more, each time as the only case of its run.

1. For `updates`, the sample is created that way again. So neither chance nor haste has made the
   wanted value.
2. The case fails with the long wait. So a controller that is only slow passes.
3. It fails a third time.

A suspect with the symptom of a finding needs only the first two, and has the short wait.
A repetition that fails with a doubt (`doubts`) is unclear. A choice is not repeated.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import replace
from typing import Final

from conclave.tools.explore.model.observation import UNDO, Observation
from conclave.tools.explore.model.properties import Remark, Selection
from conclave.tools.explore.model.result import Identity, Injection, Mismatch, RunResult, Symptom
from conclave.tools.explore.model.waits import SHORT_WAIT_S
from conclave.tools.explore.properties.cases import Case
from conclave.tools.explore.properties.evaluate import checked, evaluate
from conclave.tools.explore.properties.masked import without_made_up
from conclave.tools.explore.properties.table import BY_NAME
from conclave.tools.explore.run.kinds import PropertyTest, Wait, confirms
from conclave.tools.explore.verdict.doubts import doubt_about, with_certain_differences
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
from conclave.tools.explore.verdict.updates import Comparisons
from conclave.tools.scenario.secret.hiding import Hide, hidden_texts

Decision = RunVerdict | Suspect[PropertyTest]
RUNS: Final = 3
"""A finding has failed in this many."""
MISLED_MAX: Final = 3
"""A search gives the shortcut up after it has made a right field look wrong in so many batches."""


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
        self._misled = 0
        self._unclear = set[Identity]()
        """The symptoms that have stayed unclear after the long wait."""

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
        doubtful = dict[Case, Decision]()
        is_quick = tests[0].rules.needs_creations and self._misled < MISLED_MAX

        def take(case: Case, decision: Decision, is_doubtful: bool) -> None:
            (doubtful if is_doubtful else decided)[case] = decision

        try:
            yield from self._survey(tests, take, may_take_shortcut=is_quick)
            while undecided := doubtful.keys() - decided.keys():
                rest = [each for each in tests if each.cases[0] in undecided]
                yield from self._survey(rest, take, may_take_shortcut=False)
        except GeneratorExit:  # the time is up, but a failure must not get lost
            for case, decision in doubtful.items():
                if isinstance(decision, Suspect):
                    decided.setdefault(case, decision)
            raise
        accused = (case for case, decision in doubtful.items() if not _has_passed(decision))
        self._misled += any(_has_passed(decided[each]) for each in accused)

    def _survey(
        self,
        tests: Sequence[PropertyTest],
        on_decided: Callable[[Case, Decision, bool], None],
        *,
        may_take_shortcut: bool,
    ) -> Rule[None]:
        """`on_decided` also learns whether the shortcut may have spoiled a decision."""
        first, cases = tests[0], [each.cases[0] for each in tests]
        run = yield Needed(replace(first, cases=cases, may_take_shortcut=may_take_shortcut))
        if not _observations(first, run):
            run = yield Needed(first)
        if not (found := _observations(first, run)):
            on_decided(cases[0], untested(run, "the check"), False)
            return
        # A panic or a loop may be the late reaction to the field before the last one.
        has_broken = run.panics or any(each.panic or each.endless for each in found[-1])
        blamed = cases[: len(found)][-2:] if has_broken else []

        def take(test: PropertyTest, seen: Sequence[Observation]) -> None:
            case, decision = test.cases[0], self._decide(test, run, seen)
            may_break = case in blamed or self._comparisons.breaks_operator(case)
            is_unusual = may_break or _needs_usual_waits(seen, decision)
            on_decided(case, decision, seen[-1].follows_shortcut and is_unusual)

        if first.rules.needs_creations:
            yield from self._comparisons.compare(tests, found, take)
        else:
            for test, seen in zip(tests, found, strict=False):
                take(test, seen)

    def confirm(self, suspect: Suspect[PropertyTest]) -> Rule[Decision]:
        """Decide the outcome of a suspect."""
        test, first = suspect.kind, suspect.evidence.symptom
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
        if wait is Wait.SHORT and not self._is_known(second):
            second = yield from self._repeat(replace(test, wait=Wait.LONG))
        if isinstance(second, Suspect):
            return (yield from self._third_run(test, first, second.evidence))
        # Only wrong objects can be the result of a short wait.
        if second.outcome == "passed" and not BY_NAME[first.kind].needs_reaction:
            return RunVerdict("flaky", f"{first.text} in 1 of 2 runs")
        return _verdict_of(test.remark) if second.outcome == "passed" and test.remark else second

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
        other_wait = Wait.LONG if BY_NAME[symptom.kind].needs_creations else Wait.SHORT
        wait = test.wait if symptom.text == first.text else other_wait
        third = yield from self._repeat(replace(test, wait=wait))
        if isinstance(third, RunVerdict) and third.outcome == "unclear":
            return third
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
            panic = test.clean.panics[0]
            return RunVerdict(
                "flaky", f"{panic.replica} {panic.text} in a clean run: {panic.message}"
            )
        waited_s = max(each.waited_s for each in seen)
        if result is None and test.wait is Wait.LONG and waited_s > SHORT_WAIT_S:
            return RunVerdict("passed", f"the controller took {waited_s:.0f} s")
        return _verdict_of(result)

    def _failure(
        self, test: PropertyTest, run: RunResult, symptom: Symptom, seen: Observation
    ) -> Decision:
        case, hide = test.cases[0], run.secrets.hide
        if accepted := self._findings.accepted(test.planned, symptom):
            return accepted
        # The first failure with a doubt is repeated too: the trouble may pass with more time.
        if confirms(test) and (doubt := doubt_about(case, seen)):
            self._unclear.add(symptom.identity)
            reason = hide(doubt.reason)
            lines = [each for each in symptom.detail if each != reason]
            lines += f"It may not be a bug: {reason}", f"To decide it, {doubt.next_step}."
            return RunVerdict("unclear", symptom.text, symptom=symptom, output=tuple(lines))
        mismatch = Mismatch(case.after, tuple(seen.wrong), seen.waited_s)
        log = tuple(map(hide, seen.panic.log if seen.panic else ()))
        run, action = replace(run, mismatch=mismatch, log=log), Injection("", seen.time_ms)
        return Suspect(test, Evidence(run, action, symptom, RunCounts(1, 1, 0, 0)))


def _needs_usual_waits(seen: Sequence[Observation], decision: Decision) -> bool:
    """An undo that leaves something behind has had them already."""
    has_failed = isinstance(decision, Suspect) or decision.symptom is not None
    return has_failed or any(it.trouble.pods or (it.wrong and it.edit != UNDO) for it in seen)


def _has_passed(decision: Decision) -> bool:
    return isinstance(decision, RunVerdict) and decision.outcome == "passed"


def _to_repeat(test: PropertyTest, seen: Sequence[Observation], hide: Hide) -> PropertyTest:
    """Return a test with what its first run has shown."""
    remarks = (each.remark for each in seen if each.remark and each.remark.kind != "no-effect")
    remark = next((hidden_texts(each, hide) for each in remarks), None)
    return replace(test, differences={it.edit: it.wrong for it in seen[1:]}, remark=remark)


def _observations(test: PropertyTest, run: RunResult) -> Sequence[Sequence[Observation]]:
    """A panic counts for `alive` even if it has made a step fail."""
    if test.rules.observes_steps and run.panics:
        time_ms = run.records[-1].time_ms if run.records else 0.0
        return [[Observation(when="without a fault", panic=run.panics[0], time_ms=time_ms)]]
    return run.observations


def _verdict_of(remark: Remark | None) -> RunVerdict:
    if remark and remark.kind == "choice":
        return RunVerdict("choice", remark.text, remark=remark)
    if remark and remark.kind == "not-performed":
        text = "conclave's own request has failed, so nothing was checked"
        return RunVerdict("unclear", text, is_tested=False, remark=remark, output=(remark.text,))
    if remark and remark.skips:
        return RunVerdict("skipped", remark.text, is_tested=remark.kind != "stuck", remark=remark)
    return RunVerdict("passed", remark=remark)
