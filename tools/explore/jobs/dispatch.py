"""Gives the runs of a search to its jobs, and adds jobs while the machine has room."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from concurrent.futures import Future
from itertools import takewhile
from math import inf
from typing import NamedTuple

from conclave.cluster.model.errors import ClusterError
from conclave.tools.explore.jobs.capacity import OVERLOAD, Capacity
from conclave.tools.explore.jobs.pool import Job, Pool
from conclave.tools.explore.jobs.shared import SharedFiles
from conclave.tools.explore.jobs.trial import Trial
from conclave.tools.explore.model.result import CleanResult, RunResult
from conclave.tools.explore.model.words import first_few
from conclave.tools.explore.report.notes import Notes
from conclave.tools.explore.run.kinds import FaultRun, PropertyTest, Repetition, RunKind, is_long
from conclave.tools.explore.verdict.queue.source import Order
from conclave.tools.explore.verdict.schedule import Schedule


class Active(NamedTuple):
    """The run of an order."""

    job: Job
    work: Future[RunResult]


class Dispatcher:
    """Methods raise the `ClusterError` of the first job. Another job is removed after one."""

    def __init__(self, pool: Pool, capacity: Capacity, notes: Notes) -> None:
        self._pool = pool
        self._capacity = capacity
        self._notes = notes
        self._active: dict[Order, Active] = {}
        backend = pool.jobs[0].backend
        self._files = SharedFiles(backend.scenario, backend.variables["TMPDIR"])
        self.run_s = 0.0
        """The duration of the last clean run."""
        self.used = set[Job]()
        """The jobs that have performed a run of the schedule."""

    def perform_clean(self, kind: RunKind, *, prepares: bool) -> CleanResult:
        """Perform one of the first clean runs.

        Args:
            prepares: start the servers of the next jobs meanwhile. They run no code of the user.
        """
        pool = self._pool

        def prepare() -> None:
            self._capacity.observe(len(pool.jobs))
            is_slow = pool.jobs[0].backend.reuses_cluster
            if prepares and is_slow and len(pool.jobs) <= pool.machine.cpus:
                self._grow(inf)

        self._files.begin()
        run: CleanResult = pool.result(pool.submit(pool.jobs[0], kind), prepare)
        self.run_s = run.took_s
        if self._capacity.jobs_max > 1:
            self._files.look()
        self._notes.take(kind, run)
        return run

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

    def use_one_job(self, reason: str | None = None) -> None:
        """Remove the other jobs, and add none."""
        if reason and self._capacity.jobs_max > 1:
            self._notes.add(f"the search uses one job: {reason}")
        self._capacity.jobs_max = 1
        for job in self._pool.jobs[1:]:
            self._pool.remove(job)

    def perform_all(
        self,
        schedule: Schedule,
        trial: Trial,
        left_s: Callable[[], float],
        on_start: Callable[[Order], None],
    ) -> None:
        """Perform runs until the schedule wants no more. `left_s` returns the remaining time."""
        while wanted := schedule.wanted(left_s(), sum(it.is_admitted for it in self._pool.jobs)):
            self._capacity.observe(len(self._pool.jobs))
            for obsolete in self._active.keys() - wanted:
                self._active[obsolete].job.control.end()
            waiting = [each for each in wanted if each not in self._active]
            if schedule.lacks_job and waiting and not waiting[0].alone:
                self._grow_for_wait(left_s())
            if waiting and (found := self._next_run(waiting, left_s())):
                order, job = found
                on_start(order)
                self._capacity.count_run()
                self._active[order] = Active(job, self._pool.submit(job, schedule.start(order)))
                self.used.add(job)
            else:
                self._pool.wait()
            for order in [each for each, active in self._active.items() if active.work.done()]:
                self._collect(schedule, order)
            self._admit(trial)

    def _next_run(self, waiting: Sequence[Order], left_s: float) -> tuple[Order, Job] | None:
        """Return the first of these orders that can begin, with its job."""
        if waiting[0].alone:
            return (waiting[0], alone) if (alone := self._job_alone()) else None
        if any(it.alone for it in self._active) or not self._capacity.fits_run(len(self._active)):
            return None
        taken = {each.job for each in self._active.values()}
        free = [it for it in self._pool.jobs if it.is_admitted and not (it.is_busy or it in taken)]
        if not free:
            self._grow(min(self._backlog_s(waiting), left_s))
            return None
        for order in takewhile(lambda it: not it.alone, waiting):
            # The first job stays free longest, because only it can perform each clean run.
            for job in reversed(free):
                would_learn_masks = job is not self._pool.jobs[0] and job.backend.has_own_values
                if isinstance(order.kind, FaultRun | PropertyTest) or not would_learn_masks:
                    return order, job
        return None

    def _job_alone(self) -> Job | None:
        """Return the first job once all others are idle, and the machine is calm."""
        for job in [each for each in self._pool.jobs if not each.is_admitted]:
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

    def _grow_for_wait(self, left_s: float) -> None:
        """A long wait needs no CPU, so its job pays even on a busy machine."""
        jobs, capacity = self._pool.jobs, self._capacity
        is_starting = not all(each.is_admitted for each in jobs)
        is_in_time = left_s > jobs[0].backend.scenario.server.start_s + self.run_s
        is_alone = any(each.alone for each in self._active)
        if is_in_time and capacity.fits_job(len(jobs)) and not (is_starting or is_alone):
            self._pool.add()

    def _admit(self, trial: Trial) -> None:
        """A job with a server of its own for all runs has to pass a clean run first."""
        for job in [each for each in self._pool.jobs if not (each.is_admitted or each.is_busy)]:
            try:
                run = job.work.result() if job.work else None
            except ClusterError as error:
                self._give_up(job, error.message)
                continue
            if run is None or trial.grant_retry(job, run):
                self._pool.submit(job, trial.kind)
            elif failure := trial.failure_of(run):
                self._give_up(job, f"{failure.text} in its clean run")
            else:
                job.is_admitted = True

    def _collect(self, schedule: Schedule, order: Order) -> None:
        job, work = self._active.pop(order)
        try:
            run = work.result()
        except ClusterError as error:
            if job is self._pool.jobs[0]:
                raise
            self._give_up(job, error.message)  # the order is still wanted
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
