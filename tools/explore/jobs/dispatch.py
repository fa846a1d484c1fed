"""Gives the runs of a search to its jobs, and adds jobs while the machine has room.

    the first job    clean runs ────────────────────────────────────────────► any run
    other jobs       └─ a sample exists ──► runs of properties ──► JobCheck ──► any run

That is a *head start*. Without one, the other jobs wait for the clean runs and for the `trial`.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Sequence
from dataclasses import replace
from itertools import takewhile
from math import inf

from conclave.cluster.model.errors import ClusterError
from conclave.tools.explore.jobs.capacity import OVERLOAD, Capacity
from conclave.tools.explore.jobs.pool import Job, Pool
from conclave.tools.explore.jobs.shared import SharedFiles
from conclave.tools.explore.jobs.trial import Trial
from conclave.tools.explore.model.result import CleanResult
from conclave.tools.explore.model.words import first_few
from conclave.tools.explore.report.notes import Notes
from conclave.tools.explore.run.kinds import FaultRun, PropertyTest, Repetition, RunKind, is_long
from conclave.tools.explore.verdict.queue.source import Order
from conclave.tools.explore.verdict.schedule import Schedule


class Dispatcher:
    """Methods raise the `ClusterError` of the first job. Another job is removed after one.

    Args:
        left_s: returns the remaining time of the search.
    """

    def __init__(
        self, pool: Pool, capacity: Capacity, notes: Notes, left_s: Callable[[], float]
    ) -> None:
        self._pool = pool
        self._capacity = capacity
        self._notes = notes
        self._left_s = left_s
        self._active: dict[Order, Job] = {}
        backend = pool.jobs[0].backend
        self._files = SharedFiles(backend.scenario, backend.variables["TMPDIR"])
        self._reserved: Job | None = None
        """The job that performs a clean run."""
        self.head_start: Schedule | None = None
        self.run_s = 0.0
        """The duration of the last clean run."""
        self.used = set[Job]()
        """The jobs that have performed a run of the schedule."""

    def perform_clean(
        self, kind: RunKind, on_step: Callable[[CleanResult], None] | None, *, prepares: bool
    ) -> CleanResult:
        """Perform one of the first clean runs, and meanwhile the runs of the `head_start`.

        Args:
            on_step: as in `RunControl`, but on this thread.
            prepares: start the servers of the next jobs meanwhile. They run no code of the user.
        """
        pool, steps = self._pool, deque[CleanResult]()

        def meanwhile() -> None:
            self._capacity.observe(len(pool.jobs))
            is_slow = pool.jobs[0].backend.reuses_cluster
            if prepares and is_slow and len(pool.jobs) <= pool.machine.cpus:
                self._grow(inf)
            while on_step and steps:
                self.run_s = steps[0].took_s
                on_step(steps.popleft())
            if schedule := self.head_start:
                self._collect_ended(schedule)
                self._start_next(schedule, self._wanted(schedule))

        self._files.begin()
        self._reserved = pool.jobs[0]
        work = pool.submit(self._reserved, kind, on_step=on_step and steps.append)
        run: CleanResult = pool.result(work, meanwhile)
        meanwhile()
        self._reserved, self.run_s = None, run.took_s
        if self._capacity.jobs_max > 1:
            self._files.look()
        self._notes.take(kind, run)
        return run

    def shares_nothing(self, clean: CleanResult) -> bool:
        """Whether the search may have a head start: no other run can disturb the clean runs."""
        files = self._files.changed() if self._reserved else self._files.written()
        return self._capacity.jobs_max > 1 and not (clean.held or files)

    def pause_head_start(self) -> None:
        """End its active runs. Their orders are still wanted."""
        for job in self._active.values():
            job.control.end()
        while any(job.is_busy for job in self._active.values()):
            self._pool.wait()
        self.head_start, self._active = None, {}

    def try_jobs(self, trial: Trial) -> bool:
        """Return whether runs can be performed side by side.

        Raises:
            Inconclusive: as `Trial.obstacle`.
        """
        pool = self._pool
        if files := ", ".join(first_few(self._files.written())):
            self.use_one_job(f"{files} changed during the clean runs; keep such files in $TMPDIR")
            return False
        if len(pool.jobs) == 1 and self._capacity.fits_job(1):
            pool.add()
        obstacle = trial.obstacle() if pool.jobs[1:] else "the memory is too small for two"
        for job in pool.jobs[:2]:
            job.is_admitted = True
        if obstacle:
            self.use_one_job(obstacle)
        return not obstacle

    def use_one_job(self, reason: str = "") -> None:
        """Remove the other jobs, and add none."""
        if reason and self._capacity.jobs_max > 1:
            self._notes.add(f"the search uses one job: {reason}")
        self._capacity.jobs_max = 1
        for job in self._pool.jobs[1:]:
            self._pool.remove(job)

    def perform_all(
        self, schedule: Schedule, trial: Trial, on_start: Callable[[Order], None]
    ) -> None:
        """Perform runs until the schedule wants no more."""
        while wanted := self._wanted(schedule):
            self._capacity.observe(len(self._pool.jobs))
            if order := self._start_next(schedule, wanted):
                on_start(order)
            else:
                self._admit(trial, [each for each in wanted if each not in self._active])
                self._pool.wait()
            self._collect_ended(schedule)

    def _wanted(self, schedule: Schedule) -> list[Order]:
        return schedule.wanted(self._left_s(), sum(map(self._is_ready, self._pool.jobs)))

    def _is_ready(self, job: Job) -> bool:
        """Whether a job may perform the runs of properties."""
        is_early = self.head_start is not None and job.backend.is_started and not job.is_doubted
        return job is not self._reserved and (job.is_admitted or is_early)

    def _start_next(self, schedule: Schedule, wanted: Sequence[Order]) -> Order | None:
        for obsolete in self._active.keys() - wanted:
            self._active[obsolete].control.end()
        waiting = [each for each in wanted if each not in self._active]
        if schedule.lacks_job and waiting and not waiting[0].alone:
            self._grow_for_wait()
        if not (waiting and (found := self._next_run(waiting))):
            return None
        order, job = found
        kind = schedule.start(order)
        if isinstance(kind, PropertyTest):
            kind = replace(kind, checks_job=not job.is_admitted)
        self._capacity.count_run()
        self._pool.submit(job, kind)
        self._active[order] = job
        self.used.add(job)
        return order

    def _next_run(self, waiting: Sequence[Order]) -> tuple[Order, Job] | None:
        """Return the first of these orders that can begin, with its job."""
        if waiting[0].alone:
            return (waiting[0], alone) if (alone := self._job_alone()) else None
        if any(it.alone for it in self._active) or not self._capacity.fits_run(len(self._active)):
            return None
        if not (free := list(filter(self._is_ready, self._idle_jobs()))):
            self._grow(min(self._backlog_s(waiting), self._left_s()))
        for order in takewhile(lambda it: not it.alone, waiting):
            # The first job stays free longest, because only it can perform each clean run.
            for job in reversed(free):
                would_learn_masks = job is not self._pool.jobs[0] and job.backend.own_values
                fits = job.is_admitted and (
                    isinstance(order.kind, FaultRun) or not would_learn_masks
                )
                if fits or isinstance(order.kind, PropertyTest):
                    return order, job
        return None

    def _idle_jobs(self) -> list[Job]:
        return [it for it in self._pool.jobs if not (it.is_busy or it in self._active.values())]

    def _job_alone(self) -> Job | None:
        """Return the first job once all others are idle, and the machine is calm."""
        for job in [each for each in self._pool.jobs if not self._is_ready(each)]:
            self._pool.remove(job)  # its start would delay this run
        if self._active or self._pool.is_busy or self._capacity.awaits_calm():
            return None
        return self._pool.jobs[0]

    def _backlog_s(self, waiting: Sequence[Order]) -> float:
        """Estimate the work for one more job. It is always worth one to get past a long wait."""
        if any(is_long(order.kind) for order in self._active):
            return inf
        return self.run_s * sum(len(each.tasks) for each in waiting if not each.alone)

    def _grow(self, backlog_s: float) -> None:
        jobs, capacity = self._pool.jobs, self._capacity
        starting = sum(each.is_busy and not each.backend.is_started for each in jobs)
        if capacity.fits_job(len(jobs)) and capacity.pays_job(len(jobs), starting, backlog_s):
            self._pool.add()

    def _grow_for_wait(self) -> None:
        """A long wait needs no CPU, so its job pays even on a busy machine."""
        jobs, capacity = self._pool.jobs, self._capacity
        is_starting = not all(map(self._is_ready, jobs))
        is_in_time = self._left_s() > jobs[0].backend.scenario.server.start_s + self.run_s
        is_alone = any(each.alone for each in self._active)
        if is_in_time and capacity.fits_job(len(jobs)) and not (is_starting or is_alone):
            self._pool.add()

    def _admit(self, trial: Trial, waiting: Sequence[Order]) -> None:
        """A job with a server of its own for all runs has to pass a clean run before any fault."""
        has_work = not waiting or any(isinstance(each.kind, PropertyTest) for each in waiting)
        for job in (each for each in self._idle_jobs() if not each.is_admitted):
            try:
                run = job.result()
            except ClusterError as error:
                self._give_up(job, error.message)
                continue
            if not isinstance(run, CleanResult) or trial.grant_retry(job, run):
                if not (has_work and self._is_ready(job)):
                    self._pool.submit(job, replace(trial.kind, adopts_values=bool(self.head_start)))
            elif failure := trial.failure_of(run):
                self._give_up(job, f"{failure.text} in its clean run")
            else:
                job.is_admitted = True

    def _collect_ended(self, schedule: Schedule) -> None:
        for order in [each for each, job in self._active.items() if not job.is_busy]:
            self._collect(schedule, order)

    def _collect(self, schedule: Schedule, order: Order) -> None:
        job = self._active.pop(order)
        try:
            run = job.result()
        except ClusterError as error:
            if job is self._pool.jobs[0]:
                raise
            self._give_up(job, error.message)  # the order is still wanted
            return
        if run.mismatch and not job.is_admitted:
            job.is_doubted = True  # the order is still wanted
            return
        self._notes.take(order.kind, run)
        is_evidence = order.alone and isinstance(order.kind, Repetition) and run.symptom
        if is_evidence and self._pool.machine.load(run.took_s) > OVERLOAD:
            self._notes.add(
                f"the machine was still overloaded when '{order.task.planned}' was repeated"
                " alone; if the program has short timeouts, repeat that run on a calm machine"
            )
        schedule.take(order, run)

    def _give_up(self, job: Job, reason: str) -> None:
        self._pool.remove(job)
        self._capacity.jobs_max = len(self._pool.jobs)
        self._notes.add(f"a job failed, and the search adds no more: {reason.splitlines()[0]}")
