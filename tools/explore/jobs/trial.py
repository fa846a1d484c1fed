"""The *trial*: before jobs get any fault, two of them perform a clean run in lockstep.

A scenario with a fixed port or a shared file fails there, and the search goes on with one job.
A status that differs passes. It causes no finding, because a finding has to recur in the first job.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from dataclasses import replace
from threading import Barrier
from typing import Final

from conclave.cluster.model.errors import ClusterError
from conclave.cluster.model.point import Point
from conclave.tools.explore.jobs.pool import Job, Pool
from conclave.tools.explore.model.result import CleanResult, Inconclusive, Symptom
from conclave.tools.explore.model.waits import LOCKSTEP_S
from conclave.tools.explore.model.words import first_few
from conclave.tools.explore.plan.points import occurrences
from conclave.tools.explore.run.kinds import JobCheck

RETRIES_MAX: Final = 2


class Trial:
    """The clean runs that check the jobs of a pool.

    Args:
        writes: the points that each clean run has to reach.
    """

    def __init__(self, pool: Pool, clean: CleanResult, writes: Sequence[Point]) -> None:
        self.kind = JobCheck(clean=clean)
        self._pool = pool
        self._clean = clean
        self._writes = writes
        self._held = set[str]()
        self._retries = Counter[Job]()
        self._scenario = pool.jobs[0].backend.scenario

    def failure_of(self, run: CleanResult) -> Symptom | None:
        """Return how a clean run differs from the first ones. Its steps may have passed only
        because they reached the service of another job."""
        if run.symptom:
            return run.symptom
        if run.exits and not self._clean.exits:
            return Symptom("exits", f"{run.exits[0].replica} exits")
        for point in self._writes:
            if not occurrences(point, run.records, self._scenario.owners):
                return Symptom("fails", f"'{point}' is not sent")
        return None

    def grant_retry(self, job: Job, run: CleanResult) -> bool:
        """Return whether a job may repeat its clean run, because the controller has perhaps only
        lost a race for an annotation."""
        if not (run.symptom and _differs_in_annotations(run)):
            return False
        self._retries[job] += 1
        return self._retries[job] <= RETRIES_MAX

    def obstacle(self) -> str | None:
        """Try the first two jobs. Returns why the search has to use only the first, if it has to.
        The first job has passed its last clean run.

        Raises:
            Inconclusive: clean runs no longer pass in either job.
        """
        first, second = self._pool.jobs[:2]
        try:
            if second.work is not None:
                self._pool.result(second.work)
            return self._obstacle(first, second)
        except ClusterError as error:
            return f"a second job did not start ({error.message.splitlines()[0]})"

    def _obstacle(self, first: Job, second: Job) -> str | None:
        runs = self._together(first, second)
        if (failure := self._first_failure(runs)) is None and runs[1].mismatch is None:
            return None
        # The second job may only have other values than the first, such as its port.
        of_second = self._alone(second, replace(self.kind, adopts_values=True))
        if failure and not of_second and second.backend.own_values:
            failure = self._first_failure(self._together(first, second))
        if not (failure or of_second):
            return None
        if of_first := self._alone(first, self.kind):
            if of_second:
                reason = f"{of_first.text} in a clean run, after two ran side by side"
                raise Inconclusive(reason, f"{self._hint()}, or use one job", of_first.detail)
            self._pool.jobs[:2] = second, first  # its `setup` has replaced the first job's files
        elif of_second:
            return f"a clean run fails in a second job ({of_second.text})"
        assert failure is not None
        return f"clean runs pass alone, but side by side {failure.text}; {self._hint()}"

    def _together(self, first: Job, second: Job) -> list[CleanResult]:
        lockstep = Barrier(2, timeout=LOCKSTEP_S)
        works = [self._pool.submit(job, self.kind, lockstep=lockstep) for job in (first, second)]
        runs = [self._pool.result(each) for each in works]
        for run in runs:
            self._held.update(run.held)
        failed = [it for it in zip((first, second), runs, strict=True) if self.failure_of(it[1])]
        if failed and all(self.grant_retry(job, run) for job, run in failed):
            return self._together(first, second)
        return runs

    def _first_failure(self, runs: Sequence[CleanResult]) -> Symptom | None:
        return next(filter(None, map(self.failure_of, runs)), None)

    def _alone(self, job: Job, kind: JobCheck) -> Symptom | None:
        return self.failure_of(self._pool.result(self._pool.submit(job, kind)))

    def _hint(self) -> str:
        shared = ", ".join(first_few(sorted(self._held))) or "a port or a file"
        return f"they may share {shared}: listen on {{port}}, and keep files in $TMPDIR"


def _differs_in_annotations(run: CleanResult) -> bool:
    found = run.mismatch.differences if run.mismatch else ()
    return bool(found) and all(each.field.startswith("metadata.annotations") for each in found)
