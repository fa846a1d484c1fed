"""A *task* is one planned run on the way to its verdict."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field
from functools import cached_property
from math import inf
from typing import Any, Final, NamedTuple

from conclave.tools.explore.model.panic import Panic
from conclave.tools.explore.plan.planned_run import PlannedRun
from conclave.tools.explore.run.kinds import PropertyTest, Survey, Target
from conclave.tools.explore.verdict.rule import Rule, RunVerdict, Suspect

OF_FAULTS: Final = "faults"
"""The `Task.share` of all faults."""


class Lead(NamedTuple):
    """A fault may be the cause of a sweep's failure."""

    subject: str
    """That of the failure."""
    rank: int = 0
    """Among the faults of that sweep; 0 = the most likely one."""


@dataclass(eq=False)
class Task:
    """The first fields are the plan. Only the schedule writes the others."""

    place: int
    survey: Survey | PropertyTest
    later_forms: list[Survey] = field(default_factory=list)
    """The other forms of its fault. The next one is tried when this one has not failed."""
    step: int = 0
    """The step that causes its point."""
    is_first_pass: bool = False
    is_urgent: bool = False
    """It has failed in an earlier search, and gets its verdict even if the time is up."""
    is_new: bool = False
    """The report of an earlier search lacks its field or its write."""
    is_swept: bool = False
    """A sweep has injected its fault."""
    lead: Lead | None = None

    turn: float = inf
    """How many tasks have begun before it; infinite = it has not begun."""
    earlier: RunVerdict | None = None
    """That of the forms before this one."""
    rule: Rule[RunVerdict | Suspect[Any]] | None = None
    """None = it waits for its confirmation, or is decided."""
    suspect: Suspect[Any] | None = None
    verdict: RunVerdict | None = None
    discarded: RunVerdict | None = None
    """Its verdict beside other runs. It now runs alone."""
    outlasts_limit: bool = False
    """It is a suspect that may bring news, and is confirmed even if the time is up."""
    spent_s: float = 0.0
    panics: Sequence[Panic] = ()
    """Those of the first of its runs that has any."""

    @property
    def planned(self) -> PlannedRun:
        """Its fault and its point."""
        return self.survey.planned

    @property
    def identity(self) -> object:
        """Equal in two plans if the task follows the same step, and has the same children."""
        cases = self.survey.cases if isinstance(self.survey, PropertyTest) else ()
        return self.planned, *((each.after, frozenset(each.own)) for each in cases)

    @property
    def target(self) -> Target:
        """Its fault. The task of a property has none."""
        assert isinstance(self.survey, Survey)
        return self.survey.target

    @property
    def is_rare(self) -> bool:
        """Whether its fault is."""
        return not self.planned.is_of_property and self.target.fault.is_rare

    @cached_property
    def share(self) -> str:
        """The part of the survey that it belongs to: its property, or `OF_FAULTS`."""
        return self.planned.fault if self.planned.is_of_property else OF_FAULTS

    @property
    def has_begun(self) -> bool:
        """Whether a run of its own has begun."""
        return self.turn < inf

    @property
    def subject(self) -> str | None:
        """That of its own failure; None = it has none."""
        if self.suspect:
            return self.suspect.symptom.subject
        return self.verdict.symptom.subject if self.verdict and self.verdict.symptom else None

    @property
    def result(self) -> RunVerdict | None:
        """Its outcome if the search ends now; None = it is a suspect, or is left."""
        return self.verdict or (None if self.suspect else self.discarded)


def open_leads(tasks: Sequence[Task]) -> dict[Task, Lead]:
    """Return the leads of the failed sweeps that no run with one fault explains."""
    known = {each.subject for each in tasks}
    return {each: each.lead for each in tasks if each.lead and each.lead.subject not in known}
