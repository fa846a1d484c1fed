"""A *source* offers runs to the schedule, and takes their results. An *order* is one such run."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from enum import Enum, auto
from typing import Any, NamedTuple, Protocol

from conclave.tools.explore.run.kinds import Creation, FaultRun, PropertyTest, RunKind, Sweep
from conclave.tools.explore.verdict.task import Task


class Purpose(Enum):
    """Why a source needs a run."""

    SURVEY = auto()
    """The first run of a task, a sweep or a batch."""
    FOLLOW_UP = auto()
    """A further run, without which the first one decides nothing."""
    CONFIRMATION = auto()
    """A run of a suspect."""
    EARLY_IDLE = auto()
    """The idle run of a suspect, which begins before the confirmation asks for it."""
    RETRY = auto()
    """The task was flaky, unclear or not reached beside other runs, and begins again alone."""


class Room(NamedTuple):
    """The time and the jobs that a search has now."""

    left_s: float
    run_s: float
    """The usual duration of a run."""
    jobs: int
    is_short: bool
    """The suspects need the remaining time."""
    is_up: bool
    """The time limit and its grace period are over."""


@dataclass(eq=False)
class Order:
    """One run."""

    source: Source
    tasks: Sequence[Task]
    kind: RunKind
    purpose: Purpose = Purpose.SURVEY
    alone: bool = False
    """No other run may be active."""
    needs_s: float = 0.0
    """The least time until its result; 0 = that of a usual run."""
    has_begun: bool = False

    @property
    def task(self) -> Task:
        """The task that determines its rank."""
        return self.tasks[0]

    @property
    def confirms(self) -> bool:
        """Whether a suspect needs it."""
        return self.purpose is Purpose.CONFIRMATION or self.purpose is Purpose.EARLY_IDLE

    def fits(self, room: Room) -> bool:
        """Whether its result is likely to come before the time limit."""
        return room.left_s > (self.needs_s or room.run_s)

    @property
    def title(self) -> str:
        """The run in a progress line."""
        if isinstance(self.kind, Sweep):
            return f"a run with {len(self.tasks)} faults"
        planned = self.task.planned
        if len(self.tasks) > 1:
            text = f"{planned} and more"
            return f"{text}: a creation" if isinstance(self.kind, Creation) else text
        text = f"confirming {planned}" if self.confirms else str(planned)
        return text if isinstance(self.kind, FaultRun | PropertyTest) else f"{text}: a clean run"


class Source(Protocol):
    """`OwnRuns`, `Sweeps` or `Batches`."""

    def orders(self, room: Room) -> Iterable[Order]:
        """Return the runs that are active, and the runs that could begin now."""

    def begin(self, order: Order) -> None:
        """Note that a run of the last `orders` begins."""

    def take(self, order: Order, run: Any) -> None:
        """Take the `RunResult` of a run, unless the source no longer needs it."""

    def drop(self, order: Order) -> None:
        """Give up begun work, because the time is up."""
