"""The phases of one run, and its waits. No time limit counts while the fault is active.

BEFORE ──the fault is injected──► ACTIVE ──the fault ends──► OVER
                                    ▲──the next fault of a sweep──┘
"""

from __future__ import annotations

from collections.abc import Callable
from enum import Enum, auto
from math import inf
from threading import Event

from conclave.tools.explore.model.clock import Clock
from conclave.tools.explore.model.waits import POLL_MAX_S, POLL_MIN_S
from conclave.tools.scenario.run.perform import Stopped


class Phase(Enum):
    """Where a run is. One without a fault stays in the first phase."""

    BEFORE = auto()
    ACTIVE = auto()
    OVER = auto()


class Timeline:
    """Shared by the threads of one run. Once `ended` is set, each wait raises `Stopped`."""

    def __init__(self, clock: Clock, ended: Event) -> None:
        self.clock = clock
        self.injected = Event()
        self.over = Event()
        self.ended = ended
        self.over_s: float | None = None
        """When the fault last had an effect."""
        self.recovery_s = 0.0
        """The longest time that a step, a service or the objects took to recover."""

    @property
    def phase(self) -> Phase:
        """The present phase."""
        if self.over.is_set():
            return Phase.OVER
        return Phase.ACTIVE if self.injected.is_set() else Phase.BEFORE

    def begin_fault(self) -> None:
        """Let no limit count until `end_fault`."""
        self.over.clear()
        self.injected.set()

    def end_fault(self) -> None:
        """Let the limits count from now."""
        self.over_s = self.clock.now_s()
        self.over.set()

    def waited_s(self, since_s: float) -> float:
        """Return the time that counts for a wait which began at `since_s`."""
        if self.phase is Phase.ACTIVE:
            return 0.0
        return self.clock.now_s() - max(since_s, self.over_s or since_s)

    def note_recovery(self, seconds: float) -> None:
        """Take the time that something took to recover."""
        self.recovery_s = max(self.recovery_s, seconds)

    def sleep(self, seconds: float) -> None:
        """Sleep as long as the run lasts."""
        if self.clock.wait(self.ended, seconds):
            raise Stopped("the run has ended")

    def wait_until(self, holds: Callable[[], object], most_s: float = inf) -> bool:
        """Wait for a condition, and return whether it holds."""
        began_s = self.clock.now_s()
        while not holds():
            waited_s = self.clock.now_s() - began_s
            if waited_s >= most_s:
                return False
            self.sleep(min(POLL_MAX_S, max(POLL_MIN_S, waited_s / 10)))
        return True
