"""Takes the cases of one property and one sample from their first run to a decision.

    a batch ──► open fields ──► creations ──► a decision
                    ▲                             │ it looks wrong after `run.cases.shortcut`
                    └──── a second try without ◄──┘

Only `updates` has these *follow-ups*. Each serves the open fields of all batches, and several may
be active at the same time.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Sequence
from dataclasses import replace
from typing import Final, NamedTuple

from conclave.tools.explore.model.observation import UNDO, Observation
from conclave.tools.explore.model.result import PropertyResult
from conclave.tools.explore.model.waits import BATCH_S
from conclave.tools.explore.properties.cases import Case
from conclave.tools.explore.run.kinds import PropertyTest
from conclave.tools.explore.verdict.change import FULL_WORTH, groups_of, worth_of
from conclave.tools.explore.verdict.rule import Needed, Rule, RunVerdict, Suspect, untested
from conclave.tools.explore.verdict.updates import Comparisons, TriedField

Decision = RunVerdict | Suspect[PropertyTest]
MISLED_MAX: Final = 3
"""A survey gives the shortcut up after it has made a right field look wrong in so many batches."""


class FollowUp(NamedTuple):
    """A creation or a second try. Its rule changes nothing before it gets its first result."""

    cases: Sequence[Case]
    rule: Rule[None]
    can_wait: bool = False
    """It is worth less than another batch, whose fields may then share it."""


class _Open(NamedTuple):
    """A field that awaits a creation."""

    test: PropertyTest
    field: TriedField
    run: PropertyResult
    batch: Case
    """The first case of that run."""
    may_have_broken_run: bool


class _Doubt(NamedTuple):
    """A decision that the shortcut may have spoiled."""

    test: PropertyTest
    decision: Decision
    batch: Case


class CaseSurvey:
    """The cases that can share their runs.

    Args:
        decide: returns the decision for the complete observations of a case.
    """

    def __init__(
        self,
        comparisons: Comparisons,
        decide: Callable[[PropertyTest, PropertyResult, Sequence[Observation]], Decision],
    ) -> None:
        self._comparisons = comparisons
        self._decide = decide
        self._open: dict[Case, _Open] = {}
        self._doubts: dict[Case, _Doubt] = {}
        self._misled_batches = set[Case]()
        self._decided: dict[Case, Decision] = {}

    def batch(self, tests: Sequence[PropertyTest], for_s: float = BATCH_S) -> Rule[None]:
        """Perform the cases of several tests in one run. It may reach only the first."""
        is_quick = tests[0].rules.needs_creations and len(self._misled_batches) < MISLED_MAX
        return self._perform(tests, for_s, may_take_shortcut=is_quick)

    def second_tries(self, busy: Collection[Case] = ()) -> list[FollowUp]:
        """Return the run without the shortcut, if a case that is not busy needs it."""
        cases = [it for it in self._doubts if it not in busy and it not in self._open]
        rule = self._perform([self._doubts[it].test for it in cases], BATCH_S)
        return [FollowUp(cases, rule)] if cases else []

    def creations(self, busy: Collection[Case] = ()) -> list[FollowUp]:
        """Return the creations for the cases that are not busy, the most useful first."""
        free = (it.field for case, it in self._open.items() if case not in busy)
        by_change = {change: it for it in free if (change := it.next_change)}
        found = list[FollowUp]()
        for group in groups_of(by_change):
            fields = [by_change[each] for each in group]
            can_wait = worth_of(group) < FULL_WORTH and not any(it.is_suspicious for it in group)
            found.append(FollowUp([each.case for each in fields], self._create(fields), can_wait))
        return found

    def needs_follow_up(self, case: Case) -> bool:
        """Whether a run has performed a case, but has not decided it."""
        return case in self._open or case in self._doubts

    def give_up(self, cases: Iterable[Case]) -> None:
        """The time is up. A failure must not get lost, so it counts without its second try."""
        for case in cases:
            self._open.pop(case, None)
            if (doubt := self._doubts.pop(case, None)) and isinstance(doubt.decision, Suspect):
                self._decided[case] = doubt.decision

    def pop_decided(self) -> dict[Case, Decision]:
        """Return the decisions since the last call."""
        decided, self._decided = self._decided, {}
        return decided

    def _perform(
        self, tests: Sequence[PropertyTest], for_s: float, *, may_take_shortcut: bool = False
    ) -> Rule[None]:
        first, cases = tests[0], [each.cases[0] for each in tests]
        kind = replace(first, cases=cases, for_s=for_s, may_take_shortcut=may_take_shortcut)
        run = yield Needed(kind)
        if not observations_of(first, run):
            run = yield Needed(first)
        if not (found := observations_of(first, run)):
            self._conclude(cases[0], untested(run.symptom))
            return
        # A panic or a loop may be the late reaction to the field before the last one.
        has_broken = run.panics or any(each.panic or each.endless for each in found[-1])
        blamed = cases[: len(found)][-2:] if has_broken else []
        for case, test, seen in zip(cases, tests, found, strict=False):
            if test.rules.needs_creations:
                field = self._comparisons.add(test, seen)
                self._open[case] = _Open(test, field, run, cases[0], case in blamed)
            else:
                self._conclude(case, self._decide(test, run, seen))
        self._close_complete(cases)

    def _create(self, fields: Sequence[TriedField]) -> Rule[None]:
        yield from self._comparisons.create(fields)
        self._close_complete(each.case for each in fields)

    def _close_complete(self, cases: Iterable[Case]) -> None:
        for case in cases:
            if case in self._open and (seen := self._comparisons.compare(self._open[case].field)):
                self._close(self._open.pop(case), seen)

    def _close(self, tried: _Open, seen: Sequence[Observation]) -> None:
        decision = self._decide(tried.test, tried.run, seen)
        may_break = tried.may_have_broken_run or tried.field.breaks_operator
        if seen[-1].follows_shortcut and (may_break or _needs_usual_waits(seen, decision)):
            self._doubts[tried.field.case] = _Doubt(tried.test, decision, tried.batch)
        else:
            self._conclude(tried.field.case, decision)

    def _conclude(self, case: Case, decision: Decision) -> None:
        doubt = self._doubts.pop(case, None)
        if doubt and _has_passed(decision) and not _has_passed(doubt.decision):
            self._misled_batches.add(doubt.batch)
        self._decided[case] = decision


def observations_of(test: PropertyTest, run: PropertyResult) -> Sequence[Sequence[Observation]]:
    """Return those of each case. A panic counts for `alive` even if it has made a step fail."""
    if test.rules.observes_steps and run.panics:
        time_ms = run.records[-1].time_ms if run.records else 0.0
        return [[Observation(when="without a fault", panic=run.panics[0], time_ms=time_ms)]]
    return run.observations


def _needs_usual_waits(seen: Sequence[Observation], decision: Decision) -> bool:
    """An undo that leaves something behind has had them already."""
    has_failed = isinstance(decision, Suspect) or decision.symptom is not None
    return has_failed or any(it.trouble.pods or (it.wrong and it.edit != UNDO) for it in seen)


def _has_passed(decision: Decision) -> bool:
    return isinstance(decision, RunVerdict) and decision.outcome == "passed"
