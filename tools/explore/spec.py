"""The input of one run. `result` has its output."""

from __future__ import annotations

from dataclasses import dataclass

from conclave.tools.explore.plan.planned_run import PlannedRun
from conclave.tools.explore.plan.writes import WriteMatch
from conclave.tools.explore.result import RunResult


@dataclass(frozen=True, kw_only=True)
class RunSpec:
    """How one run differs from the first clean one."""

    clean: RunResult | None = None
    """The first clean run; None = this is it."""
    planned: PlannedRun | None = None
    """None = a clean run."""
    match: WriteMatch | None = None
    """How to find the planned write; None = the number of the point decides."""
    long_wait: bool = False
    revokes: bool = True
    """Whether the run may revoke the long lease of a dead process."""
    idle: tuple[int, float] = (0, 0.0)
    """After the step with this number, wait for these seconds; 0 = before the first step."""
    idle_at_end_s: float = 0.0
    """Before the last checks, wait for these seconds."""
    resync: bool = False
    """On Kubernetes: before that wait, controllers get an event for each new object."""
