"""Puts the cases of a property together into *batches*, and offers their follow-ups.

Unlike a sweep, a batch decides its tasks: each case has its own actions, and its own observations.

A creation takes as long for many fields as for one. So while further batches can begin, a small one
waits for more fields. The others precede the next batch, because a field that lacks its creation at
the time limit is lost. If the fields are slow, a batch adds too few to wait for them.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from itertools import accumulate
from math import ceil
from statistics import fmean, median
from typing import Final

from conclave.tools.explore.model.result import PropertyResult
from conclave.tools.explore.model.waits import BATCH_S
from conclave.tools.explore.properties.alive import Alive
from conclave.tools.explore.properties.cases import Case
from conclave.tools.explore.run.kinds import Creation, PropertyTest
from conclave.tools.explore.verdict.queue.source import Order, Purpose, Room
from conclave.tools.explore.verdict.rule import Rule, Suspect
from conclave.tools.explore.verdict.survey import CaseSurvey, Decision
from conclave.tools.explore.verdict.task import Task

CASES_MIN: Final = 8
"""Each batch repeats the steps, so a smaller one is not worth another job. The first batches are
this small, because the cases that a run does not reach lose their turn."""
CASES_MAX: Final = 64
SLOW_S: Final = BATCH_S / CASES_MIN
"""Cases are slow if they take longer on average. A run then does not finish the smallest batch."""
VALUES: Final = 2
"""Most fields get this many values, whose creations follow each other."""


def fits_batch(task: Task) -> bool:
    """Whether a task can share its runs. An earlier failure has its own, without a time limit."""
    return task.planned.is_of_property and _test_of(task).rules.shares_runs and not task.is_urgent


def alike_tasks(tasks: Iterable[Task]) -> Iterable[Sequence[Task]]:
    """Return the sets of tasks that can share a run. New cases do not wait for old ones."""
    found = defaultdict[object, list[Task]](list)
    for task in filter(fits_batch, tasks):
        case = _case_of(task)
        found[case.name, case.after, case.sample and case.sample.title, task.is_new].append(task)
    return found.values()


class Batches:
    """A `Source` of the runs for one set of `alike_tasks`."""

    def __init__(
        self,
        survey: CaseSurvey,
        tasks: Sequence[Task],
        on_decided: Callable[[Mapping[Task, Decision]], None],
    ) -> None:
        self._survey = survey
        self._on_decided = on_decided
        self._undecided = {_case_of(each): each for each in tasks}
        self._waiting = set(tasks)
        """The tasks that need a batch."""
        self._offered: dict[Order, Rule[None]] = {}
        self._under_way: dict[Order, Rule[None]] = {}
        self._creation_times_s: list[float] = []
        self._case_times_s: list[float] = []
        self._has_effect = defaultdict[str, bool](bool)
        """By the parent of tried fields: whether the change of any has reached a child."""
        self._case_s = SLOW_S
        """The usual time for a case in the last batch."""

    def orders(self, room: Room) -> list[Order]:
        """Return the runs that are under way, the next batch, and the next follow-ups."""
        self._offered = dict(self._offers(room))
        return [*self._under_way, *self._offered]

    def begin(self, order: Order) -> None:
        """Reserve the cases of a run."""
        if order in self._offered:
            self._under_way[order] = self._offered[order]
            self._waiting.difference_update(order.tasks)

    def drop(self, order: Order) -> None:
        """Hand over the suspects among the tasks of a run. Its other tasks are left."""
        self._under_way.pop(order, None)
        self._survey.give_up(map(_case_of, order.tasks))
        self._hand_over()

    def take(self, order: Order, run: PropertyResult) -> None:
        """Pass a result to its rule. A case that a batch has not reached waits for another."""
        if (rule := self._under_way.pop(order, None)) is None:
            return
        self._learn_from(order, run)
        try:
            kind = rule.send(run).kind
        except StopIteration:
            self._hand_over()
            left = (it for it in order.tasks if not self._survey.needs_follow_up(_case_of(it)))
            self._waiting.update(it for it in left if _case_of(it) in self._undecided)
        else:
            self._under_way[Order(self, order.tasks, kind, Purpose.FOLLOW_UP)] = rule

    def _learn_from(self, order: Order, run: PropertyResult) -> None:
        served = order.tasks
        if isinstance(order.kind, Creation):
            self._creation_times_s.append(run.took_s)
        elif order.purpose is Purpose.SURVEY:
            served = order.tasks[: max(1, len(run.observations))]
            waits_s = [sum(it.waited_s for it in seen) for seen in run.observations]
            self._case_times_s += waits_s
            for task, seen in zip(served, run.observations, strict=False):
                for parent in () if seen[-1].remark else _parents_of(task):
                    self._has_effect[parent] |= any(it.children != seen[0].children for it in seen)
            case_s = max(median(waits_s or [0.0]), BATCH_S / CASES_MAX)
            self._case_s = min(case_s, SLOW_S)  # one slow case must not end the survey
        for task in served:
            task.spent_s += run.took_s / len(served)

    def _hand_over(self) -> None:
        decided = self._survey.pop_decided()
        decisions = {self._undecided.pop(case): it for case, it in decided.items()}
        for task, decision in decisions.items():
            if isinstance(decision, Suspect) and decision.symptom.kind == Alive.name:
                task.panics = decision.evidence.run.panics
        self._on_decided(decisions)

    def _offers(self, room: Room) -> Iterator[tuple[Order, Rule[None]]]:
        busy = {_case_of(task) for order in self._under_way for task in order.tasks}
        creations = self._survey.creations(busy)
        if self._waiting:
            batch, rule = self._next_batch(room, len(creations))
            yield batch, rule
            if batch.fits(room) and fmean(self._case_times_s or [0.0]) <= SLOW_S:
                creations = [each for each in creations if not each.can_wait]
        for cases, rule, _ in (*self._survey.second_tries(busy), *creations[:1]):
            tasks = sorted((self._undecided[it] for it in cases), key=lambda task: task.place)
            yield Order(self, tasks, next(rule).kind, Purpose.FOLLOW_UP), rule

    def _next_batch(self, room: Room, due_creations: int) -> tuple[Order, Rule[None]]:
        """A batch leaves some cases for the other jobs, and time for the creations."""
        per_job = ceil(len(self._waiting) / max(1, room.jobs - len(self._under_way)))
        size = max(min(per_job, int(BATCH_S / self._case_s)), CASES_MIN)
        tasks = sorted(self._waiting, key=lambda it: (self._seems_unused(it), it.place))[:size]
        # Its own steps take as long as a creation. A mere guess of that prevents no batch.
        run_s = median(self._creation_times_s or [min(room.run_s, max(0.0, room.left_s) / 8)])
        needs_s = room.run_s + self._case_s
        if _test_of(tasks[0]).rules.needs_creations:
            needs_s = self._case_s + run_s * (1 + VALUES + due_creations / max(1, room.jobs))
        rule = self._survey.batch(list(map(_test_of, tasks)), min(BATCH_S, room.left_s - needs_s))
        return Order(self, tasks, next(rule).kind, needs_s=needs_s), rule

    def _seems_unused(self, task: Task) -> bool:
        """Whether no tried field near this one has had an effect. Their feature is probably off."""
        known = (self._has_effect.get(each) for each in reversed(_parents_of(task)))
        return next((not each for each in known if each is not None), False)


def _parents_of(task: Task) -> list[str]:
    """Return `spec` and `spec.exporter` for the field `spec.exporter.port`."""
    field = _case_of(task).field
    return list(accumulate(field.name.split(".")[:-1], "{}.{}".format)) if field else []


def _test_of(task: Task) -> PropertyTest:
    assert isinstance(task.survey, PropertyTest)
    return task.survey


def _case_of(task: Task) -> Case:
    return _test_of(task).cases[0]
