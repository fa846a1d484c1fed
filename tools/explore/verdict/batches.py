"""Puts the cases of a property together into *batches*, which share their runs.

Unlike a sweep, a batch decides its tasks: each case has its own actions, and its own observations.
"""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import Final

from conclave.tools.explore.model.result import RunResult
from conclave.tools.explore.properties.cases import Case
from conclave.tools.explore.run.kinds import Creation, PropertyTest
from conclave.tools.explore.verdict.cases import CaseRules, Decision
from conclave.tools.explore.verdict.rule import Rule
from conclave.tools.explore.verdict.task import Order, Task

CASES_MAX: Final = 12


@dataclass(eq=False)
class _Batch:
    tasks: list[Task]
    """Those without a decision."""
    rule: Rule[None]
    decided: dict[Case, Decision]
    """The rule adds to it."""


class Batches:
    """The batches of some tasks."""

    def __init__(self, rules: CaseRules, tasks: Sequence[Task]) -> None:
        self._rules = rules
        self._waiting = {
            it for it in tasks if it.planned.is_of_property and _test_of(it).rules.shares_runs
        }
        self._under_way: dict[Order, _Batch] = {}
        self._next: tuple[Order, _Batch] | None = None

    def __contains__(self, task: Task) -> bool:
        return task in self._waiting

    def orders(self) -> list[Order]:
        """Return the next run of each batch that is under way, and the first of another batch."""
        self._next = self._next_batch() if self._waiting else None
        return [*self._under_way, *([self._next[0]] if self._next else [])]

    def begin(self, order: Order) -> None:
        """The run of an order begins."""
        if self._next and order is self._next[0]:
            self._under_way[order] = batch = self._next[1]
            self._waiting.difference_update(batch.tasks)

    def take(self, order: Order, run: RunResult) -> list[tuple[Task, Decision]]:
        """Take the result of an order, and return the tasks that it decides."""
        batch = self._under_way.pop(order)
        if not isinstance(order.kind, Creation):  # the run may have ended before some cases
            reached = max(1, len(run.observations))
            self._waiting.update(batch.tasks[reached:])
            del batch.tasks[reached:]
        for task in batch.tasks:
            task.spent_s += run.took_s / len(batch.tasks)
        with suppress(StopIteration):
            kind = batch.rule.send(run).kind
            self._under_way[Order(order.task, kind, is_shared=True, goes_on=True)] = batch
        decided = [task for task in batch.tasks if _case_of(task) in batch.decided]
        batch.tasks = [task for task in batch.tasks if task not in decided]
        return [(task, batch.decided[_case_of(task)]) for task in decided]

    def _next_batch(self) -> tuple[Order, _Batch]:
        first, *others = sorted(self._waiting, key=lambda task: task.place)
        alike = (each for each in others if _state_of(each) == _state_of(first))
        tasks, decided = [first, *alike][:CASES_MAX], dict[Case, Decision]()
        rule = self._rules.survey_all(list(map(_test_of, tasks)), decided)
        return Order(first, next(rule).kind, is_shared=True), _Batch(tasks, rule, decided)


def _test_of(task: Task) -> PropertyTest:
    assert isinstance(task.survey, PropertyTest)
    return task.survey


def _case_of(task: Task) -> Case:
    return _test_of(task).cases[0]


def _state_of(task: Task) -> object:
    """The same for cases that can share a run."""
    case = _case_of(task)
    return case.name, case.after, case.sample and case.sample.title
