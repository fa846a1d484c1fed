"""Decides which runs of a search come next. `jobs/` performs them.

    survey ──► verdict ◄──────────────────────────────────┐
      └──► suspect ──► waits for its group ──► confirmation

The *survey* performs each planned run once. Suspects with the same symptom are a *group*, and its
first run in the plan is confirmed. The others then join its finding, or are confirmed themselves.

The suspects of a rare fault wait for all others. So they join a finding of a common fault if they
can, and their own findings come last.

A run that was flaky or not reached beside other runs begins again, alone. So jobs lose no finding.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field, replace
from enum import IntEnum, auto
from statistics import median
from typing import cast

from conclave.tools.explore.model.result import Identity, Panic, RunResult
from conclave.tools.explore.plan.planned_run import PlannedRun
from conclave.tools.explore.run.kinds import FaultRun, Idle, Reference, RunKind, Survey
from conclave.tools.explore.verdict.confirm import Rule, Rules, RunVerdict, Suspect
from conclave.tools.explore.verdict.idle import is_alike


@dataclass(eq=False)
class Task:
    """One planned run on the way to its verdict."""

    place: int
    survey: Survey
    later_forms: list[Survey] = field(default_factory=list)
    """The other forms of its fault. The next one is tried when this one has not failed."""
    earlier: RunVerdict | None = None
    """That of the forms before this one."""
    rule: Rule[RunVerdict | Suspect] | None = None
    """None = it waits for its group, or is decided."""
    suspect: Suspect | None = None
    verdict: RunVerdict | None = None
    spent_s: float = 0.0
    panics: Sequence[Panic] = ()
    """Those of the first of its runs that has any."""
    has_begun: bool = False
    discarded: RunVerdict | None = None
    """Its verdict beside other runs. It now runs alone."""

    @property
    def planned(self) -> PlannedRun:
        """Its fault and its point."""
        return self.survey.target.planned

    @property
    def is_rare(self) -> bool:
        """Whether its fault is."""
        return self.survey.target.fault.is_rare


@dataclass(eq=False)
class Order:
    """A run that a task needs."""

    task: Task
    kind: RunKind
    alone: bool = False
    """No other run may be active."""
    is_early: bool = False
    """An idle run that begins before the confirmation asks for it."""

    @property
    def title(self) -> str:
        """The run in a progress line."""
        planned = self.task.planned
        text = f"confirming {planned}" if self.task.suspect else str(planned)
        return text if isinstance(self.kind, FaultRun) else f"{text}: a clean run"


class Urgency(IntEnum):
    """The order among the runs that are wanted."""

    AT_ONCE = auto()
    BEFORE_SURVEY = auto()
    """A confirmation, if the time is short."""
    SURVEY = auto()
    AFTER_SURVEY = auto()


class Schedule:
    """The tasks of one search.

    Args:
        surveys: for each planned run, one for each form of its fault.
        on_change: is called when a task has become a suspect, or has its verdict.
        least: this many tasks begin even if the time is up.
    """

    def __init__(
        self,
        rules: Rules,
        surveys: Sequence[Sequence[Survey]],
        on_change: Callable[[Task], None],
        *,
        is_parallel: bool,
        least: int = 1,
    ) -> None:
        self._least = least
        self._rules = rules
        self._on_change = on_change
        self._is_parallel = is_parallel
        self._orders: list[Order] = []
        """Those that have no result yet."""
        self._tried = set[Identity]()
        """The groups whose first suspect is decided. Jobs confirm the others side by side."""
        self._survey_times_s: list[float] = []
        self._confirms_rare = False
        self.tasks = [Task(place, first, later) for place, (first, *later) in enumerate(surveys)]
        for task in self.tasks:
            self._begin(task, rules.survey(task.survey))

    def wanted(self, left_s: float) -> list[Order]:
        """Return the runs that still lack a result, the most urgent first; [] = the search is over.

        Args:
            left_s: the time until the search should end.
        """
        run_s = median(self._survey_times_s or [0.0])
        is_short = left_s < self._confirmations_s() + run_s
        may_begin = left_s > run_s

        due = [it for it in self._orders if may_begin or self._must_finish(it.task)]
        if not self._confirms_rare and (is_short or not due):
            self._confirms_rare = self._has_only_rare_suspects()
            if self._confirms_rare:
                self._begin_confirmations()
                return self.wanted(left_s)
        return sorted(due, key=lambda it: (self._urgency(it, is_short=is_short), it.task.place))

    def _must_finish(self, task: Task) -> bool:
        return task.has_begun or task.place < self._least

    def _urgency(self, order: Order, *, is_short: bool) -> Urgency:
        if not order.task.has_begun:
            return Urgency.SURVEY
        # Long waits overlap with the survey if there are jobs. A run alone stops all others.
        if not order.alone and (self._is_parallel or order.task.suspect is None):
            return Urgency.AT_ONCE
        return Urgency.BEFORE_SURVEY if is_short else Urgency.AFTER_SURVEY

    def start(self, order: Order) -> RunKind:
        """Return the run of an order, with what the search has learned since it was given."""
        order.task.has_begun = True
        if isinstance(order.kind, FaultRun):
            return replace(order.kind, unrepeatable=self._rules.unrepeatable)
        return order.kind

    def take(self, order: Order, run: RunResult) -> None:
        """Take the result of an order, unless it is no longer wanted."""
        if order not in self._orders:
            return
        self._orders.remove(order)
        order.task.spent_s += run.took_s
        if order.is_early and isinstance(order.kind, Idle):
            self._rules.take_idle(order.kind, run)
            return
        if run.injection and not isinstance(order.kind, Reference):
            order.task.panics = order.task.panics or run.panics
        if order.task.suspect is None:
            self._survey_times_s.append(run.took_s)
        self._advance(order.task, run)
        self._begin_confirmations()

    def _begin_confirmations(self) -> None:
        while (task := next(self._confirmable(), None)) and task.suspect:
            self._begin_confirmation(task, task.suspect)

    def _has_only_rare_suspects(self) -> bool:
        suspects = [each for each in self.tasks if each.suspect]
        return bool(suspects) and all(each.is_rare for each in suspects)

    def _confirmable(self) -> Iterator[Task]:
        """No suspect overtakes an earlier task, so any number of jobs confirms the same runs."""
        taken = {each.suspect.group for each in self.tasks if each.suspect and each.rule}
        for task in self.tasks:
            if task.suspect is None and task.verdict is None and task.discarded is None:
                return
            if task.suspect and task.rule is None and (self._confirms_rare or not task.is_rare):
                group = task.suspect.group
                if group not in taken or (self._is_parallel and group in self._tried):
                    yield task

    def _begin_confirmation(self, task: Task, suspect: Suspect) -> None:
        self._begin(task, self._rules.confirm(suspect))
        is_likely = task.suspect and suspect.group not in self._tried and not task.discarded
        if self._is_parallel and is_likely and (idle := self._rules.early_idle(suspect)):
            early = (each.kind for each in self._orders if each.is_early)
            if not any(isinstance(each, Idle) and is_alike(each, idle) for each in early):
                self._orders.append(Order(task, idle, is_early=True))

    def _begin(self, task: Task, rule: Rule[RunVerdict | Suspect]) -> None:
        task.rule = rule
        self._advance(task, None)

    def _advance(self, task: Task, run: RunResult | None) -> None:
        assert task.rule is not None
        try:
            needed = next(task.rule) if run is None else task.rule.send(run)
        except StopIteration as end:
            task.rule = None
            self._end(task, cast("RunVerdict | Suspect", end.value))
        else:
            self._orders.append(Order(task, needed.kind, needed.alone or bool(task.discarded)))

    def _end(self, task: Task, decision: RunVerdict | Suspect) -> None:
        self._orders = [each for each in self._orders if each.task is not task]
        if isinstance(decision, Suspect):
            task.suspect = decision
            self._on_change(task)
            return
        if task.suspect:
            self._tried.add(task.suspect.group)
        task.suspect = None
        is_unclear = decision.outcome in ("flaky", "not-reached")
        if self._is_parallel and is_unclear and task.discarded is None:
            task.discarded = decision
            self._begin(task, self._rules.survey(task.survey))
            return
        decision = _of_both_forms(task.earlier, decision)
        if task.later_forms and decision.outcome in ("passed", "accepted"):
            task.earlier, task.survey = decision, task.later_forms.pop(0)
            self._begin(task, self._rules.survey(task.survey))
            return
        task.earlier, task.verdict = None, decision
        self._on_change(task)
        task.verdict = decision._replace(evidence=None, passed=())  # traces need much memory

    def _confirmations_s(self) -> float:
        """Each suspect may need a confirmation of its own."""
        return sum(self._rules.confirmation_s(it.suspect) for it in self.tasks if it.suspect)


def _of_both_forms(earlier: RunVerdict | None, later: RunVerdict) -> RunVerdict:
    """The worse verdict counts."""
    if earlier is None or later.outcome != "passed":
        return later
    if earlier.outcome == "accepted":
        return earlier
    return later._replace(note=later.note or earlier.note, passed=(*earlier.passed, *later.passed))
