"""Decides which runs of a search come next. `jobs/` performs them.

    sweep ┄┄► survey ──► verdict ◄───────────────────┐
                └──► suspect ──► waits ──► confirmation

The *survey* performs each planned run once. Those of properties come first, most of them in
`batches`, and `sweeps` may change the order of the others. `suspects` says which suspect is
confirmed next.

A run that was flaky, unclear or not reached beside other runs begins again, alone. So jobs lose no
finding.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import replace
from enum import IntEnum, auto
from itertools import count
from math import inf
from statistics import fmean, median
from typing import Any, Final, NamedTuple, cast

from conclave.tools.explore.model.result import RunResult
from conclave.tools.explore.properties.alive import Alive
from conclave.tools.explore.run.kinds import FaultRun, Idle, Reference, RunKind, Sweep, is_long
from conclave.tools.explore.verdict.batches import Batches
from conclave.tools.explore.verdict.confirm import Rules
from conclave.tools.explore.verdict.idle import is_alike
from conclave.tools.explore.verdict.rule import Rule, RunVerdict, Suspect
from conclave.tools.explore.verdict.suspects import Next, Suspects
from conclave.tools.explore.verdict.sweeps import Sweeps
from conclave.tools.explore.verdict.task import Order, Task, open_leads

SWEEP_RUNS: Final = 2
"""A sweep or a batch takes about as long as this many other runs."""


class Urgency(IntEnum):
    """The order among the runs that are wanted."""

    AT_ONCE = auto()
    BEFORE_SURVEY = auto()
    SURVEY = auto()
    AFTER_SURVEY = auto()


class Time(NamedTuple):
    """What the time limit allows."""

    is_short: bool
    """The suspects need the remaining time."""
    room: int
    """How many runs in a row would end in time, up to `SWEEP_RUNS`."""
    is_up: bool


class Schedule:
    """The tasks of one search.

    Args:
        on_change: is called with tasks that are swept, are suspects, or have a result.
        sweeps: whether the first pass begins with sweeps.
        grace_s: runs that have begun may go on for this long after the time limit.
    """

    def __init__(
        self,
        rules: Rules,
        tasks: Sequence[Task],
        on_change: Callable[[Sequence[Task]], None],
        *,
        is_parallel: bool,
        sweeps: bool = False,
        grace_s: float = 0.0,
    ) -> None:
        self.tasks = tasks
        self._rules = rules
        self._on_change = on_change
        self._is_parallel = is_parallel
        self._grace_s = grace_s
        self._least = 1 + sum(each.is_urgent for each in tasks)
        """This many tasks begin even if the time is up."""
        self._sweeps = Sweeps([each for each in tasks if sweeps and each.is_first_pass])
        self._suspects = Suspects(rules, tasks, is_parallel=is_parallel)
        self._orders: list[Order] = []
        """Those of tasks that have no result yet."""
        self._wanted: dict[Time, list[Order]] = {}
        """Valid until a run begins or ends."""
        self._turns = count()
        self._survey_times_s: list[float] = []
        self._run_s = self._confirmations_s = self._busy_s = 0.0
        self._batches = Batches(rules.of_cases, tasks[self._least :])
        for task in tasks:
            if task not in self._batches:
                self._begin_survey(task)

    def wanted(self, left_s: float) -> list[Order]:
        """Return the runs that still lack a result, the most urgent first; [] = the search is over.
        A run that has begun and is no longer among them has to be ended.

        Args:
            left_s: the time until the search should end.
        """
        time = Time(
            is_short=left_s < self._confirmations_s + self._run_s,
            room=sum(left_s > runs * self._run_s for runs in range(1, SWEEP_RUNS + 1)),
            is_up=left_s + self._grace_s <= 0,
        )
        if time not in self._wanted:
            wanted = self._in_order(time)
            self._wanted = {time: wanted}
        return self._wanted[time]

    def start(self, order: Order) -> RunKind:
        """Return the run of an order, with what the search has learned since it was given."""
        order.has_begun, self._wanted = True, {}
        if isinstance(order.kind, Sweep):
            self._sweeps.begin()
        elif order.is_shared:
            self._batches.begin(order)
        elif not order.task.has_begun:
            order.task.turn = next(self._turns)
            self._go_on_with_suspects()  # it may be the last task of the first pass
        if isinstance(order.kind, FaultRun):
            return replace(order.kind, unrepeatable=self._rules.unrepeatable)
        return order.kind

    def take(self, order: Order, run: RunResult) -> None:
        """Take the result of an order, unless it is no longer wanted."""
        self._wanted = {}
        self._busy_s += 0.0 if is_long(order.kind) else run.took_s
        if isinstance(order.kind, Sweep):
            self._on_change(self._sweeps.take(order, run))
        elif order.is_shared:
            self._take_batch(order, run)
        elif order in self._orders:
            self._orders.remove(order)
            self._take_own(order, run)
            self._go_on_with_suspects()

    def pace_s(self, spent_s: float) -> float:
        """Estimate the time that each further task adds. The runs so far have taken `spent_s`."""
        jobs = max(1.0, self._busy_s / spent_s) if spent_s > 0 else 1.0
        return fmean(self._survey_times_s or [0.0]) / jobs

    def outlasting(self) -> list[Task]:
        """Return the suspects whose confirmation goes on after the time limit."""
        return [task for task, _ in self._suspects if task.outlasts_limit or task.is_urgent]

    # The order of the runs.

    def _in_order(self, time: Time) -> list[Order]:
        if time.is_up:
            self._give_up_runs(time)
        orders = *self._batches.orders(), *self._sweeps.orders(), *self._orders
        due = [each for each in orders if self._is_due(each, time)]
        suspects = self._suspects
        if not suspects.confirms_rare and (time.is_short or not due) and suspects.are_all_rare():
            suspects.confirms_rare = True
            self._go_on_with_suspects()
            return self._in_order(time)
        leads, covered = open_leads(self.tasks), self._sweeps.covered()
        urgencies = self._urgencies(due, time)

        def rank(order: Order) -> tuple[float, ...]:
            task, is_sweep = order.task, isinstance(order.kind, Sweep)
            if order in urgencies:  # only the first job may be able to perform an idle run
                return urgencies[order], task.turn, not order.is_early
            if task.place < self._least and not is_sweep:
                return Urgency.SURVEY, -inf, task.place
            if task.planned.is_of_property:
                return Urgency.SURVEY, -1, not order.goes_on, task.place
            if task in leads and not is_sweep:
                return Urgency.SURVEY, leads[task].rank, task.place
            is_later = not task.is_first_pass, task in covered, task.lead is None
            return Urgency.SURVEY, inf, *is_later, task.place

        return sorted(due, key=rank)

    def _give_up_runs(self, time: Time) -> None:
        """No suspect must wait for a run that will have no result."""
        for order in self._orders:
            if not (order.task.suspect or self._is_due(order, time)):
                order.task.turn = inf
        self._go_on_with_suspects()
        self._orders = [each for each in self._orders if self._is_due(each, time)]

    def _is_due(self, order: Order, time: Time) -> bool:
        task = order.task
        if not order.is_shared:
            is_first = task.place < self._least and not (task.suspect or task.discarded)
            if is_first or task.is_urgent or (task.suspect and task.outlasts_limit):
                return True
            if task.has_begun and (task.suspect or not task.discarded):
                return not time.is_up
        if order.has_begun or order.goes_on:
            return not time.is_up
        return time.room >= (SWEEP_RUNS if order.is_shared else 1)

    def _urgencies(self, due: Sequence[Order], time: Time) -> dict[Order, Urgency]:
        """Return those of the tasks that have begun."""
        begun = [it for it in due if it.task.has_begun and not it.is_shared]
        found = {each: self._urgency(each, time) for each in begun}
        # A run alone stops all others. So the survey goes on until the long waits are over, and
        # no further one begins.
        alone = [it for it in begun if it.alone and found[it] < Urgency.SURVEY]
        if alone and self._is_parallel:
            waits = [it for it in begun if is_long(it.kind) and not it.alone]
            found |= dict.fromkeys(waits, Urgency.AFTER_SURVEY)
            if any(each.has_begun for each in waits):
                found |= dict.fromkeys(alone, Urgency.AFTER_SURVEY)
        return found

    def _urgency(self, order: Order, time: Time) -> Urgency:
        task = order.task
        if not order.alone and (self._is_parallel or not is_long(order.kind)):
            return Urgency.AT_ONCE
        # One job confirms only the first finding at once.
        is_news = not self._suspects.has_finding or (self._is_parallel and task.outlasts_limit)
        if task.suspect and (is_news or time.is_short):
            return Urgency.BEFORE_SURVEY
        return Urgency.AFTER_SURVEY

    # The way of a task.

    def _take_own(self, order: Order, run: RunResult) -> None:
        task = order.task
        task.spent_s += run.took_s
        if order.is_early and isinstance(order.kind, Idle):
            self._rules.take_idle(order.kind, run)
            return
        if run.injection and not isinstance(order.kind, Reference):
            task.panics = task.panics or run.panics
        if task.suspect is None:
            self._survey_times_s.append(run.took_s)
            self._run_s = median(self._survey_times_s)
        self._advance(task, run)

    def _take_batch(self, order: Order, run: RunResult) -> None:
        for task, decision in self._batches.take(order, run):
            task.turn = next(self._turns)
            if isinstance(decision, Suspect) and decision.evidence.symptom.kind == Alive.name:
                task.panics = decision.evidence.run.panics
            self._end(task, decision)
        self._go_on_with_suspects()

    def _go_on_with_suspects(self) -> None:
        while found := self._suspects.pop():
            task, suspect, what = found
            if what is Next.REPETITION:
                self._begin(task, self._rules.repeat(suspect))
            else:
                self._begin_confirmation(task, suspect)
        self._confirmations_s = self._suspects.confirmations_s()

    def _begin_confirmation(self, task: Task, suspect: Suspect[Any]) -> None:
        self._begin(task, self._rules.of(task.survey).confirm(suspect))
        if task.planned.is_of_property:
            return
        is_likely = task.suspect and self._suspects.is_first_of_group(suspect)
        if not (self._is_parallel and is_likely and not task.discarded):
            return
        if idle := self._rules.early_idle(suspect):
            early = (each.kind for each in self._orders if each.is_early)
            if not any(isinstance(each, Idle) and is_alike(each, idle) for each in early):
                self._orders.append(Order(task, idle, is_early=True))

    def _begin_survey(self, task: Task) -> None:
        self._begin(task, self._rules.of(task.survey).survey(task.survey))

    def _begin(self, task: Task, rule: Rule[RunVerdict | Suspect[Any]]) -> None:
        task.rule = rule
        self._advance(task, None)

    def _advance(self, task: Task, run: RunResult | None) -> None:
        assert task.rule is not None
        try:
            needed = next(task.rule) if run is None else task.rule.send(run)
        except StopIteration as end:
            task.rule = None
            self._end(task, cast("RunVerdict | Suspect[Any]", end.value))
        else:
            self._orders.append(Order(task, needed.kind, needed.alone or bool(task.discarded)))

    def _end(self, task: Task, decision: RunVerdict | Suspect[Any]) -> None:
        self._orders = [each for each in self._orders if each.task is not task]
        if isinstance(decision, Suspect):
            task.suspect = decision
            self._on_change([task])
            return
        self._suspects.take(task, decision)
        task.suspect = None
        is_unclear = decision.outcome in ("flaky", "not-reached", "unclear")
        is_repeated = task.planned.is_of_property and decision.symptom is not None
        if self._is_parallel and is_unclear and not is_repeated and task.discarded is None:
            task.discarded = decision
            self._on_change([task])
            self._begin_survey(task)
            return
        decision = _of_both_forms(task.earlier, decision)
        if task.later_forms and decision.outcome in ("passed", "accepted", "injected-error"):
            task.earlier, task.survey = decision, task.later_forms.pop(0)
            self._begin_survey(task)
            return
        task.earlier, task.verdict = None, decision
        self._on_change([task])
        task.verdict = decision._replace(evidence=None, passed=())  # traces need much memory


def _of_both_forms(earlier: RunVerdict | None, later: RunVerdict) -> RunVerdict:
    """The worse verdict counts."""
    if earlier is None or later.outcome != "passed":
        return later
    if earlier.outcome != "passed":
        return earlier
    return later._replace(note=later.note or earlier.note, passed=(*earlier.passed, *later.passed))
