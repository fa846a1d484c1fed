"""The input of one run. `result` has its output."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from math import inf
from typing import Literal

from conclave.cluster.model.trace import Record
from conclave.tools.explore.doubt import Doubt
from conclave.tools.explore.model.result import FailedRetry, RunResult
from conclave.tools.explore.model.start import Start
from conclave.tools.explore.plan.planned_run import PlannedRun
from conclave.tools.explore.plan.writes import WriteMatch


@dataclass(frozen=True, kw_only=True)
class RunSpec:
    """How one run differs from the first clean one."""

    clean: RunResult | None = None
    """The first clean run; None = this is it."""
    planned: PlannedRun | None = None
    """None = a clean run."""
    match: WriteMatch | None = None
    """How to find the planned write; None = the number of the point decides."""
    record: Record | None = None
    """The planned point in `clean`."""
    is_reference: bool = False
    """Instead of the planned race, its service is down during both steps (`reference`)."""
    long_wait: bool = False
    hurries: bool = True
    """Without the long wait, a step hangs if it takes much longer than in a clean run."""
    confirms: bool = False
    """The time that the services lose on an overloaded machine counts toward no limit."""
    objects: Literal["learn", "compare", "adopt"] = "learn"
    """What a clean run does if its objects differ: it learns masks, it fails, or it takes the
    fields' values as those of its job, such as a port or a certificate."""
    revokes: bool = True
    """Whether the run may revoke the long lease of a dead process."""
    idle: tuple[int, float] = (0, 0.0)
    """After the step with this number, wait for these seconds; 0 = before the first step."""
    idle_at_end_s: float = 0.0
    """Before the last checks, wait for these seconds."""
    resync: bool = False
    """On Kubernetes: before that wait, controllers get an event for each new object."""
    keeps: bool = False
    """On Kubernetes: the run fails if a service deletes an object during that wait."""
    starts: Mapping[str, Start] = field(default_factory=dict)
    """Of the first clean run: what discarded runs have shown of the replicas' starts."""
    doubts: Mapping[str, Doubt] = field(default_factory=dict)
    """Test these before the first step. The run ends there if a start is longer."""
    last_step: float = inf
    """End after the step with this number, without any check."""
    repeats: bool = False
    """Perform the last step a second time, as a retry would."""
    unrepeatable: Sequence[FailedRetry] = ()
    """How steps fail when they are repeated without a fault."""

    @property
    def usual_starts(self) -> Mapping[str, Start]:
        """The starts for which the run waits, by replica."""
        return self.clean.usual_starts if self.clean else self.starts
