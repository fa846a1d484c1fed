"""Decides which runs of a search come next. `jobs/` performs them.

    own_runs ─┐
    sweeps   ─┼─► orders ──► sorted by `ranks` and `shares` ──► the `postponed` ones last
    batches  ─┘

The *survey* performs each planned run once, and a *confirmation* repeats a run that has failed.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Sequence
from dataclasses import replace
from math import inf
from statistics import fmean, median
from typing import Final

from conclave.tools.explore.model.result import CleanResult, RunResult
from conclave.tools.explore.run.kinds import FaultRun, RunKind, is_long
from conclave.tools.explore.verdict.confirm import Rules
from conclave.tools.explore.verdict.queue import postponed
from conclave.tools.explore.verdict.queue.batches import Batches, alike_tasks, fits_batch
from conclave.tools.explore.verdict.queue.own_runs import OwnRuns
from conclave.tools.explore.verdict.queue.ranks import Facts, Row, place_in_row, row_of
from conclave.tools.explore.verdict.queue.shares import Shares
from conclave.tools.explore.verdict.queue.source import Order, Purpose, Room, Source
from conclave.tools.explore.verdict.queue.suspects import Suspects
from conclave.tools.explore.verdict.queue.sweeps import Sweeps, fits_sweep
from conclave.tools.explore.verdict.task import Task, open_leads

SORTED_S: Final = 5.0
"""The runs are sorted again after this time, or when one begins or ends."""


class Schedule:
    """The tasks of one search.

    Args:
        on_change: is called with tasks that are swept, are suspects, or have a result.
        grace_s: runs that have begun may go on for this long after the time limit.
    """

    def __init__(
        self,
        rules: Rules,
        on_change: Callable[[Sequence[Task]], None],
        grace_s: float = 0.0,
        *,
        is_parallel: bool,
    ) -> None:
        self.tasks: list[Task] = []
        self.lacks_job = False
        """A long wait of `wanted` is postponed, because it would take the survey's last job."""
        self._rules = rules
        self._on_change = on_change
        self._postponed = postponed.with_jobs if is_parallel else postponed.with_one_job
        self.grace_s = grace_s
        self._clean = CleanResult()
        """That of the last plan. An early task knows only a part of the first clean run."""
        self._run_s = self._confirmations_s = self._busy_s = 0.0
        self._first: Task | None = None
        self._shares = Shares()
        self._suspects = Suspects(rules, self.tasks, is_parallel=is_parallel)
        self._own = OwnRuns(rules, self._suspects, on_change, is_parallel=is_parallel)
        self._sweeps = Sweeps([], on_change)
        self._batches: list[Batches] = []
        self._wanted: dict[object, list[Order]] = {}

    def can_add(self, tasks: Sequence[Task]) -> bool:
        """Whether a later plan has all its tasks."""
        return {it.identity for it in self.tasks} <= {it.identity for it in tasks}

    def add(
        self, tasks: Sequence[Task], run_s: float, *, sweeps: bool = False, is_early: bool = False
    ) -> None:
        """Take a plan. The tasks of an earlier one stay as they are.

        Args:
            run_s: the duration of a clean run.
            sweeps: whether the first pass begins with sweeps.
            is_early: the clean runs have not passed yet, so suspects have to wait.
        """
        known = {each.planned: each for each in self.tasks}
        for task in tasks:
            self._clean = task.survey.clean
            if earlier := known.get(task.planned):
                earlier.place = task.place
        new = [each for each in tasks if each.planned not in known]
        self.tasks += new
        self._first = self._first or next((it for it in new if not it.is_urgent), None)
        to_sweep = [it for it in new if sweeps and fits_sweep(it) and it is not self._first]
        self._sweeps = Sweeps(to_sweep, self._on_change)
        for alike in alike_tasks(new):
            survey = self._rules.of_cases.new_survey()
            self._batches.append(Batches(survey, alike, self._own.take_decisions))
        self._run_s, self._wanted, self._suspects.are_held = run_s, {}, is_early
        self._own.add(each for each in new if not fits_batch(each))

    def wanted(self, left_s: float, jobs: int = 1) -> list[Order]:
        """Return the runs that still lack a result, the most urgent first; [] = the search is over.
        A run that has begun and is no longer among them has to be ended.

        Args:
            left_s: the time until the search should end.
            jobs: how many jobs can perform runs now.
        """
        is_short = left_s < self._confirmations_s + self._run_s
        room = Room(left_s, self._run_s, jobs, is_short, is_up=left_s + self.grace_s <= 0)
        # Sorting takes time, so a result serves until the next period of `SORTED_S` begins.
        period = (left_s - self._run_s) // SORTED_S if left_s < inf else inf
        key = period, jobs, room.is_short, room.is_up
        if key not in self._wanted:
            self._wanted = {key: self._in_order(room)}
        return self._wanted[key]

    def start(self, order: Order) -> RunKind:
        """Return the run of an order, with what the search has learned since it was given. An
        order starts again if its job has failed."""
        if not order.has_begun:
            order.has_begun, self._wanted = True, {}
            order.source.begin(order)
        if isinstance(order.kind, FaultRun):
            return replace(order.kind, unrepeatable=self._rules.unrepeatable)
        return replace(order.kind, clean=self._clean)

    def take(self, order: Order, run: RunResult) -> None:
        """Take the result of an order, unless it is no longer wanted."""
        self._wanted = {}
        self._busy_s += 0.0 if is_long(order.kind) else run.took_s
        self._shares.charge(order, run.took_s)
        order.source.take(order, run)
        self._run_s = median(self._own.survey_times_s or [self._run_s])
        self._confirmations_s = self._suspects.confirmations_s()

    def pace_s(self, spent_s: float) -> float:
        """Estimate the time that each further task adds. The runs so far have taken `spent_s`."""
        jobs = max(1.0, self._busy_s / spent_s) if spent_s > 0 else 1.0
        times_s = self._own.survey_times_s or [it.spent_s for it in self.tasks if it.result]
        return fmean(times_s or [0.0]) / jobs

    def outlasting(self) -> list[Task]:
        """Return the suspects whose confirmation goes on after the time limit."""
        return [task for task, _ in self._suspects if task.outlasts_limit or task.is_urgent]

    def _in_order(self, room: Room) -> list[Order]:
        sweeps = self._sweeps
        facts = Facts(self._first, open_leads(self.tasks), sweeps.covered(), sweeps.first_crashes)
        rows = self._due(room, facts)
        if (room.is_short or not rows) and self._suspects.admit_rare():
            self._own.advance_suspects()
            rows = self._due(room, facts)
        due = list(rows)
        active = Counter(it.task.share for it in due if it.has_begun and not it.confirms)
        later = self._postponed(due, room, has_finding=self._suspects.has_finding)
        without_job = postponed.without_job(due, room)
        self.lacks_job = any(is_long(it.kind) for it in without_job - later)
        later |= without_job

        def rank(order: Order) -> tuple[object, ...]:
            row, share = rows[order], order.task.share
            turn = self._shares.turn_of(share, room, active[share], is_pressing=row.is_pressing)
            return (
                order in later,
                row.tier,
                () if order.confirms else turn,
                row.number,
                *place_in_row(order, facts),
            )

        return sorted(due, key=rank)

    def _due(self, room: Room, facts: Facts) -> dict[Order, Row]:
        """Return the runs that the time limit allows, each with its row."""
        sources: Sequence[Source] = self._own, self._sweeps, *self._batches
        while True:
            rows = {it: row_of(it, facts) for each in sources for it in each.orders(room)}
            due = {it: row for it, row in rows.items() if row.limit.allows(it, room)}
            begun = (it for it in rows if it.has_begun or it.purpose is not Purpose.SURVEY)
            if not (room.is_up and (dropped := [it for it in begun if it not in due])):
                return due
            for order in dropped:  # a suspect or a follow-up may have waited for them
                order.source.drop(order)
