"""Tells whether the machine has room for another run or job.

It follows the measured load, and does not count runs. So a run that only waits takes no room.
"""

from __future__ import annotations

from math import ceil
from typing import Final

from conclave.tools.explore.jobs.machine import Machine
from conclave.tools.explore.model.clock import Clock
from conclave.tools.explore.model.server import Server
from conclave.tools.explore.model.waits import CALM_S, LOAD_S, STAGGER_S, TREND_S
from conclave.tools.scenario.plan.jobs import AUTO, JOBS_MAX

FULL_LOAD: Final = 1.5
"""Runs use the CPUs in bursts, so a load of 1 would leave them idle in between."""
OVERLOAD: Final = 2.0
"""Above this load, a machine is *overloaded*. Otherwise it is *calm*."""
USABLE: Final = 0.8
"""The fraction of the CPUs and of the free memory that jobs can fill."""
JOBS_PER_CPU: Final = 8


class Capacity:
    """The room for one search.

    Args:
        jobs: the user's setting: a number, or `auto`.
    """

    def __init__(self, machine: Machine, server: Server, jobs: str) -> None:
        self._machine = machine
        self._server = server
        self.is_auto = jobs == AUTO
        self._auto_max = min(JOBS_MAX, ceil(JOBS_PER_CPU * machine.cpus))
        self.jobs_max = self._auto_max if self.is_auto else int(jobs)
        self._free_bytes = machine.free_bytes()
        self._job_bytes = float(server.job_bytes)
        self._clock = Clock()
        self._last_run_s = 0.0
        self._observed_s, self._own_cpu_s = self._clock.now_s(), self._clock.own_cpu_s()
        self._is_saturated = False
        self._overloaded_s: float | None = None
        """When the wait for a calm machine began."""

    def observe(self, jobs: int) -> None:
        """Learn how much memory a job needs with the user's programs, and whether this process
        keeps up with its jobs. Its threads share one CPU."""
        now_s, own_cpu_s = self._clock.now_s(), self._clock.own_cpu_s()
        if now_s - self._observed_s > LOAD_S:
            self._is_saturated = own_cpu_s - self._own_cpu_s > USABLE * (now_s - self._observed_s)
            self._observed_s, self._own_cpu_s = now_s, own_cpu_s
            used_bytes = self._free_bytes - self._machine.free_bytes()
            self._job_bytes = max(self._job_bytes, used_bytes / jobs)

    def fits_job(self, jobs: int) -> bool:
        """Whether the setting and the memory allow one more job than these."""
        return jobs < min(self.jobs_max, self._fitting_jobs() if self.is_auto else JOBS_MAX)

    def pays_job(self, jobs: int, starting: int, backlog_s: float) -> bool:
        """Whether one more job would start in time to shorten the runs that are waiting."""
        machine, start_s = self._machine, self._server.start_s
        if starting >= ceil(machine.cpus / 2) or backlog_s / jobs < start_s:
            return False
        if not (self.is_auto and start_s):
            return True
        busy = machine.busy_cpus(TREND_S)
        if jobs > machine.cpus:  # its start slows the others down, so all its work has to fit
            busy += busy / jobs
        return busy < USABLE * machine.cpus

    def fits_run(self, active: int) -> bool:
        """Whether a run may begin beside these. A number of jobs yields only to an overload."""
        if active < (1 if self.is_auto else 2):
            return True
        is_due = self._clock.now_s() - self._last_run_s > STAGGER_S / self._machine.cpus
        load_max = FULL_LOAD if self.is_auto else OVERLOAD
        return is_due and not self._is_saturated and self._machine.load(LOAD_S) < load_max

    def count_run(self) -> None:
        """A run begins."""
        self._last_run_s = self._clock.now_s()

    def awaits_calm(self) -> bool:
        """Whether a run should still wait for a calm machine. Some machines never are."""
        if self._machine.load(LOAD_S) <= OVERLOAD:
            self._overloaded_s = None
            return False
        self._overloaded_s = self._overloaded_s or self._clock.now_s()
        return self._clock.now_s() - self._overloaded_s < CALM_S

    def saving_s(self, spent_s: float, longest_s: float) -> float:
        """Estimate the time that `auto` would have saved one job.

        Args:
            spent_s: the time of its runs, which have just ended.
            longest_s: the part of it that one planned run took.
        """
        machine = self._machine
        busy = machine.busy_cpus(spent_s) / (USABLE * machine.cpus)
        jobs = max(1, min(self._auto_max, self._fitting_jobs()))
        needed_s = max(longest_s, spent_s * max(busy, 1 / jobs)) + self._server.start_s
        return max(0.0, spent_s - needed_s)

    def _fitting_jobs(self) -> int:
        return int(USABLE * self._free_bytes / self._job_bytes)
