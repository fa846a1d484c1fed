"""The kinds of runs. A kind is the input of one run, and a `RunResult` is its output.

CleanResult       FirstRun, CleanRun, StartTest, JobCheck, RetryTest, and three kinds of Idle
FaultResult       Survey, Repetition, Reference, Sweep
PropertyResult    PropertyTest, Creation
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field
from enum import Enum, auto
from typing import Any, NamedTuple

from conclave.cluster.model.trace import Record
from conclave.tools.explore.faults.fault import Fault
from conclave.tools.explore.model.properties import Remark
from conclave.tools.explore.model.result import CleanResult, FailedRetry
from conclave.tools.explore.model.start import Start, SuspectedPause
from conclave.tools.explore.model.waits import BATCH_S
from conclave.tools.explore.objects.compare import Difference
from conclave.tools.explore.plan.planned_run import PlannedRun
from conclave.tools.explore.plan.writes import WriteMatch
from conclave.tools.explore.properties.cases import Case
from conclave.tools.explore.properties.property import Property
from conclave.tools.explore.properties.table import BY_NAME


class Wait(Enum):
    """How long a run waits for the program after the fault. `model.waits` has the times."""

    SHORTEST = auto()
    """The short wait. Also, a step hangs if it takes much longer than in a clean run."""
    SHORT = auto()
    LONG = auto()


@dataclass(frozen=True, kw_only=True)
class RunKind:
    """What all kinds have."""

    clean: CleanResult = field(default_factory=CleanResult)
    """The first clean run. It is empty for that run itself."""
    wait: Wait = Wait.SHORT
    revokes: bool = True
    """Whether the run may revoke the long lease of a dead process."""


@dataclass(frozen=True, kw_only=True)
class FirstRun(RunKind):
    """Shows the requests, the times and the objects with which all other runs are compared."""

    starts: Mapping[str, Start] = field(default_factory=dict)
    """What discarded runs have shown of the replicas' starts."""


class CleanRun(RunKind):
    """Shows what varies without a fault. Objects that differ teach masks."""


@dataclass(frozen=True, kw_only=True)
class StartTest(CleanRun):
    """Delays the first step. It ends there if a start turns out longer than was known."""

    pauses: Mapping[str, SuspectedPause]
    """By replica."""
    performs_steps: bool = True


@dataclass(frozen=True, kw_only=True)
class RetryTest(CleanRun):
    """Performs a step twice, as a retry would, and ends without any check."""

    step: int


@dataclass(frozen=True, kw_only=True)
class Idle(CleanRun):
    """Waits for as long as a fault has lasted, to show what time alone does."""

    step: int
    """It waits after this step; 0 = before the first one."""
    idle_s: float
    at_end_s: float = 0.0
    """It waits again before its last checks."""


class IdleAfterResync(Idle):
    """Controllers get an event for each new object before the wait, as they would in time."""


class IdleWithoutDeletion(Idle):
    """It fails if a service deletes an object during the wait."""


@dataclass(frozen=True, kw_only=True)
class JobCheck(RunKind):
    """Shows whether a job can take part. It fails if its objects differ, and teaches no mask."""

    adopts_values: bool = False
    """Fields that differ, such as a port or a certificate, become the job's own values."""


class Target(NamedTuple):
    """The fault of a run, and its place."""

    planned: PlannedRun
    fault: type[Fault]
    record: Record | None = None
    """The point in the first clean run."""
    match: WriteMatch | None = None
    """How to find the planned write; None = the number of the point decides."""


@dataclass(frozen=True, kw_only=True)
class FaultRun(RunKind):
    """What all runs with a fault have."""

    target: Target
    wait: Wait = Wait.SHORTEST
    unrepeatable: Sequence[FailedRetry] = ()
    """How steps fail in a `RetryTest`."""

    @property
    def planned(self) -> PlannedRun:
        """Its fault and its point."""
        return self.target.planned


class Survey(FaultRun):
    """The first try of a fault."""


class Repetition(FaultRun):
    """Confirms a failure."""


@dataclass(frozen=True, kw_only=True)
class Reference(FaultRun):
    """Has the `Fault.reference` of a failed run."""

    of_repetition: bool = False


@dataclass(frozen=True, kw_only=True)
class Sweep(FaultRun):
    """Has several faults, one after the other. `target` is the first."""

    targets: Mapping[int, Sequence[Target]]
    """By step: one fault, or a crash at each of several writes of one service."""


@dataclass(frozen=True, kw_only=True)
class PropertyTest(RunKind):
    """Performs cases of one property that follow the same step. It may end before the last one."""

    planned: PlannedRun
    """That of its first case."""
    cases: Sequence[Case]
    wait: Wait = Wait.SHORTEST
    differences: Mapping[int, Sequence[Difference]] = field(default_factory=dict)
    """Of `updates`: the edits of an earlier run, each with what was wrong after it. The run repeats
    these edits, and waits for those places."""
    remark: Remark | None = None
    """Of that run. It is the result if none of the differences recurs."""
    for_s: float = BATCH_S
    """It begins no further case this long after the first."""
    may_take_shortcut: bool = False
    """Of `updates`: see `run.cases.shortcut`."""
    checks_job: bool = False
    """Its job has had no `JobCheck`. It fails if its steps do not create the usual objects."""

    @property
    def rules(self) -> Property:
        """Its property."""
        return BY_NAME[self.planned.fault]


@dataclass(frozen=True, kw_only=True)
class Creation(PropertyTest):
    """Creates the sample of its case with another desired state, instead of changing it."""

    desired: dict[str, Any]
    titles: Sequence[str] = ()
    """The children that it will probably have."""
    complaints: Collection[str] = ()
    """Those with which the controller has declined the same change, as `wordings` returns them."""


def is_long(kind: RunKind) -> bool:
    """Whether a run mostly waits."""
    return isinstance(kind, Idle) or kind.wait is Wait.LONG


def confirms(kind: RunKind) -> bool:
    """Whether a run can make a finding. An overloaded machine then extends its time limits."""
    if isinstance(kind, PropertyTest):
        return kind.wait is not Wait.SHORTEST
    return isinstance(kind, Repetition) or (isinstance(kind, Reference) and kind.of_repetition)
