"""Puts the cases of a property together into *batches*, which share their runs.

Unlike a sweep, a batch decides its tasks: each case has its own actions, and its own observations.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from math import ceil
from statistics import fmean, median
from typing import Final

from conclave.tools.explore.model.result import RunResult
from conclave.tools.explore.model.waits import BATCH_S
from conclave.tools.explore.properties.alive import Alive
from conclave.tools.explore.properties.cases import Case
from conclave.tools.explore.run.kinds import PropertyTest
from conclave.tools.explore.verdict.cases import CaseRules, Decision
from conclave.tools.explore.verdict.queue.source import Order, Purpose, Room
from conclave.tools.explore.verdict.rule import Rule, Suspect
from conclave.tools.explore.verdict.task import Task

CASES_FIRST: Final = 16
CASES_MAX: Final = 64
"""The first batches are small, because the cases that a run does not reach lose their turn."""
SPREAD_CASES_MIN: Final = 8
"""Each batch has runs of its own, so a smaller one is not worth another job."""
CASE_S: Final = 2.0
"""The estimated time for a case, until a case of its property is decided."""


def fits_batch(task: Task) -> bool:
    """Whether a task can share its runs. An earlier failure has its own, without a time limit."""
    return task.planned.is_of_property and _test_of(task).rules.shares_runs and not task.is_urgent


@dataclass(eq=False)
class _Batch:
    tasks: list[Task]
    """The tasks without a decision."""
    rule: Rule[None]
    decided: dict[Case, Decision]
    """The rule adds to it."""


class Batches:
    """A `Source` of the batches of some tasks."""

    def __init__(
        self,
        rules: CaseRules,
        tasks: Iterable[Task],
        on_decided: Callable[[Mapping[Task, Decision]], None],
    ) -> None:
        self._rules = rules
        self._on_decided = on_decided
        self._waiting = defaultdict[object, set[Task]](set)
        """By `_state_of`."""
        self._offered: dict[Order, _Batch] = {}
        self._under_way: dict[Order, _Batch] = {}
        self._case_times_s = defaultdict[str, list[float]](list)
        """By property."""
        self._reach = defaultdict[str, float](lambda: CASES_FIRST)
        """By property: how many cases a run performs in `BATCH_S`, at the last run's pace."""
        self._enqueue(tasks)

    def orders(self, room: Room) -> list[Order]:
        """Return the next run of each batch that is under way, and the first of further batches."""
        self._offered = dict(self._next_batch(it, room) for it in self._waiting.values() if it)
        return [*self._under_way, *self._offered]

    def begin(self, order: Order) -> None:
        """Reserve the cases of a new batch."""
        if order.purpose is Purpose.SURVEY:
            self._under_way[order] = self._offered[order]
            self._waiting[_state_of(order.task)].difference_update(order.tasks)

    def drop(self, order: Order) -> None:
        """End a batch. Its rule hands over its suspects, and the other undecided tasks are left."""
        batch = self._under_way.pop(order)
        batch.rule.close()
        self._on_decided(self._pop_decided(batch))

    def take(self, order: Order, run: RunResult) -> None:
        """Pass a result to the batch's rule. A case waits for another batch if the first run has
        not reached it, or if the rule ends without deciding it."""
        if (batch := self._under_way.pop(order, None)) is None:
            return
        if order.purpose is Purpose.SURVEY:
            reached = max(1, len(run.observations))
            self._enqueue(batch.tasks[reached:])
            batch.tasks = batch.tasks[:reached]
            waits_s = [sum(it.waited_s for it in seen) for seen in run.observations]
            case_s = max(median(waits_s or [0.0]), BATCH_S / CASES_MAX)
            self._reach[order.task.share] = BATCH_S / case_s
        for task in batch.tasks:
            task.spent_s += run.took_s / len(batch.tasks)
        try:
            kind = batch.rule.send(run).kind
        except StopIteration:
            kind = None
        decisions = self._pop_decided(batch)
        if kind is None:
            self._enqueue(batch.tasks)
        else:
            further = Order(self, batch.tasks or order.tasks, kind, Purpose.FOLLOW_UP)
            self._under_way[further] = batch
        self._on_decided(decisions)

    def _enqueue(self, tasks: Iterable[Task]) -> None:
        for task in tasks:
            self._waiting[_state_of(task)].add(task)

    def _pop_decided(self, batch: _Batch) -> dict[Task, Decision]:
        decisions = {task: it for task in batch.tasks if (it := batch.decided.get(_case_of(task)))}
        batch.tasks = [task for task in batch.tasks if task not in decisions]
        for task, decision in decisions.items():
            self._case_times_s[task.share].append(task.spent_s)
            if isinstance(decision, Suspect) and decision.evidence.symptom.kind == Alive.name:
                task.panics = decision.evidence.run.panics
        return decisions

    def _next_batch(self, alike: Iterable[Task], room: Room) -> tuple[Order, _Batch]:
        """A batch has at most as many cases as it can decide in time, and leaves some for the jobs
        without a batch."""
        waiting = sorted(alike, key=lambda task: task.place)
        case_s = fmean(self._case_times_s[waiting[0].share] or [0.0]) or CASE_S
        in_time = (room.left_s - room.run_s) / case_s
        per_job = ceil(len(waiting) / max(1, room.jobs - len(self._under_way)))
        reach = self._reach[waiting[0].share]
        size = int(max(1, min(in_time, max(min(per_job, reach), SPREAD_CASES_MIN))))
        tasks, decided = waiting[:size], dict[Case, Decision]()
        rule = self._rules.survey_all(list(map(_test_of, tasks)), decided)
        return Order(self, tasks, next(rule).kind, extra_s=case_s), _Batch(tasks, rule, decided)


def _test_of(task: Task) -> PropertyTest:
    assert isinstance(task.survey, PropertyTest)
    return task.survey


def _case_of(task: Task) -> Case:
    return _test_of(task).cases[0]


def _state_of(task: Task) -> object:
    """The same for cases that can share a run. New cases do not wait for old ones."""
    case = _case_of(task)
    return case.name, case.after, case.sample and case.sample.title, task.is_new
