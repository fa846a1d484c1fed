"""Puts the faults of the first pass together into *sweeps*, to find the suspects sooner.

    first    for each step, a sweep with a crash at each of its writes
    then     sweeps with one fault in each step

A fault can repair or hide the damage of another. So a sweep decides nothing, and only changes the
order of the runs. If it fails, its faults are *leads*, and get their own runs next. If it passes,
their runs come after the others of the first pass.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable, Sequence
from itertools import pairwise
from math import inf
from typing import Final

from conclave.tools.explore.model.records import grouped, is_change, resource_of
from conclave.tools.explore.model.result import FaultResult
from conclave.tools.explore.model.waits import SWEEPS_FROM_S
from conclave.tools.explore.objects.compare import Difference
from conclave.tools.explore.objects.importance import by_importance
from conclave.tools.explore.run.kinds import Sweep
from conclave.tools.explore.verdict.queue.shares import fraction_of_faults
from conclave.tools.explore.verdict.queue.source import Order, Room
from conclave.tools.explore.verdict.task import Lead, Task

TRIES_MAX: Final = 2
"""A sweep may end before a fault, or skip its point."""
CRASHES_MIN: Final = 3
CRASHES_MAX: Final = 32
"""Fewer crashes share their sweep with other steps. More have several sweeps."""
WEAK_LEADS_MAX: Final = 2


def needs_sweeps(tasks: Sequence[Task], run_s: float, left_s: float) -> bool:
    """Whether one job would need too long for the first pass."""
    first_pass_s = run_s * sum(each.is_first_pass for each in tasks)
    return first_pass_s > min(SWEEPS_FROM_S, left_s * fraction_of_faults(tasks))


def fits_sweep(task: Task) -> bool:
    """Whether a sweep can inject a task's fault sooner than the task's own run."""
    return task.is_first_pass and not (task.is_urgent or task.is_new)


class Sweeps:
    """A `Source` of the sweeps of some tasks.

    Args:
        on_swept: is called with the tasks whose fault a sweep has injected.
    """

    def __init__(self, tasks: Sequence[Task], on_swept: Callable[[Sequence[Task]], None]) -> None:
        self._tasks = tasks
        self._on_swept = on_swept
        self._tries = Counter[Task]()
        self._under_way: list[Order] = []
        self._crashes = set(filter(_is_crash_at_write, tasks))
        first_step = min((it.step for it in self._crashes), default=0)
        self.first_crashes = {it for it in self._crashes if it.step == first_step}

    def orders(self, room: Room) -> list[Order]:
        """Return the sweeps that are under way, and the next one. It takes about two runs' time."""
        if len(tasks := self._next_tasks()) <= 1:
            return self._under_way
        return [*self._under_way, Order(self, tasks, _sweep_of(tasks), needs_s=2 * room.run_s)]

    def covered(self) -> set[Task]:
        """Return the tasks whose fault a sweep has injected, or is about to."""
        swept = {each for each in self._tasks if each.is_swept}
        return swept.union(*(each.tasks for each in self._under_way))

    def begin(self, order: Order) -> None:
        """Count a try for each fault of the sweep."""
        self._under_way.append(order)
        self._tries.update(order.tasks)

    def drop(self, order: Order) -> None:
        """Forget a sweep."""
        self._under_way.remove(order)

    def take(self, order: Order, run: FaultResult) -> None:
        """Mark the tasks whose fault the sweep has injected. They are leads if it has failed."""
        if order not in self._under_way:
            return
        self._under_way.remove(order)
        if run.symptom and run.symptom.kind == "unknown":  # it has checked nothing
            return
        by_name = {str(each.planned): each for each in order.tasks}
        swept = [by_name[name] for name in run.swept]
        for task in swept:
            task.is_swept = True
        if run.symptom:
            leads = _most_likely_first(swept, by_name.values(), run)
            most = WEAK_LEADS_MAX if run.symptom.is_weak else None
            for rank, task in enumerate(leads[:most]):
                task.lead = Lead(run.symptom.subject, rank)
        self._on_swept(swept)

    def _next_tasks(self) -> list[Task]:
        covered = self.covered()
        left = [it for it in self._tasks if not (it.has_begun or it in covered)]
        # Only a sweep of crashes is worth a second try.
        by_step = grouped((it for it in left if not self._tries[it]), lambda it: it.step)
        due = (it for it in left if it in self._crashes and self._tries[it] < TRIES_MAX)
        crashes = grouped(due, lambda it: (it.step, it.planned.point.service))
        if several := [tasks for tasks in crashes.values() if len(tasks) >= CRASHES_MIN]:
            return min(several, key=lambda tasks: tasks[0].step)[:CRASHES_MAX]
        # The remaining crashes come first. Then the faults take turns.
        uses = Counter((it.step, it.planned.fault) for it in self._tries)

        def turn(task: Task) -> int:
            return -1 if task.planned.fault == "crash" else uses[task.step, task.planned.fault]

        return sorted((min(it, key=turn) for it in by_step.values()), key=lambda it: it.place)


def _is_crash_at_write(task: Task) -> bool:
    record = task.target.record
    return task.planned.fault == "crash" and record is not None and is_change(record)


def _sweep_of(tasks: Sequence[Task]) -> Sweep:
    by_step = grouped(sorted(tasks, key=_time_of), lambda task: task.step)
    targets = {step: [task.target for task in own] for step, own in by_step.items()}
    return Sweep(clean=tasks[0].survey.clean, target=tasks[0].target, targets=targets)


def _most_likely_first(swept: list[Task], planned: Iterable[Task], run: FaultResult) -> list[Task]:
    """A wrong object points to the crash after which its write is missing, or else to a fault at
    its write. Otherwise the last fault is the most likely, because earlier steps have passed."""
    wrong = by_importance(run.mismatch.differences) if run.mismatch else []
    in_order = sorted(planned, key=_time_of)
    successors = dict(pairwise(in_order))

    def rank(task: Task) -> tuple[float, ...]:
        after = successors.get(task)
        is_skipped = after is not None and after.step == task.step and after not in swept
        of_missing = _first_mention(after, wrong) if after and is_skipped else inf
        of_own = _first_mention(task, wrong)
        return -task.step, min(of_missing, of_own), of_own < of_missing, -_time_of(task)

    return sorted(swept, key=rank)


def _first_mention(task: Task, wrong: Sequence[Difference]) -> float:
    """Return the index of the first difference in the kind of object that a task's point has."""
    record = task.target.record
    for index, each in enumerate(wrong):
        kind = each.object.partition(" ")[0].partition(".")[0].lower()
        if record and resource_of(record).startswith(kind.removesuffix("y")):
            return index
    return inf


def _time_of(task: Task) -> float:
    record = task.target.record
    return record.time_ms if record else 0.0
