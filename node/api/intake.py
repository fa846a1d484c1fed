"""Limits the time that clients' input takes in one pass of the event loop.

Parsing and checking a large request can take seconds. Such work starts at once if the pass has time
left. The rest runs in later passes, round robin. Small requests have their own time, so they do not
wait behind large ones, unless thousands of them arrive at once.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from functools import partial

from conclave.node.api.steps import STEP_SECONDS
from conclave.node.api.work_queue import Step, WorkQueue

SMALL_INPUT_BYTES = 2 << 10
"""Input of at most this size is handled at once."""
PASS_SECONDS = 0.005
"""Time in one pass for new input, and again for input that has waited."""
SMALL_SECONDS = 0.03
"""Time after the first small input of a pass, in which more of it is handled at once."""


class Intake:
    """The time budget for input, shared by all connections of a port."""

    def __init__(self, now: Callable[[], float], soon: Callable[[Step], object]) -> None:
        """`soon` schedules a callback for the next pass of the event loop."""
        self._now = now
        self._soon = soon
        self._waiting = WorkQueue(PASS_SECONDS, now, soon)
        self._until: float | None = None
        """When the current work has to pause; None = this pass has had no work."""
        self._small_until: float | None = None

    def has_time(self) -> bool:
        """Whether the caller may do another step now. If not, it calls `defer`."""
        if self._until is None:
            self._until = self._now() + PASS_SECONDS
            self._soon(self._begin_pass)
        return self._now() < self._until

    def has_time_for_small(self) -> bool:
        """Whether the caller may handle small input now. If not, it treats it like large input."""
        now = self._now()
        if self._small_until is None:
            self._small_until = now + SMALL_SECONDS
            self._soon(self._begin_pass)
        return now < self._small_until

    def defer(self, resume: Step) -> None:
        """Call `resume` in a later pass, with new time."""
        self._waiting.queue(partial(self._resume, resume))

    def run(self, steps: Iterator[None]) -> None:
        """Do all steps: now while there is time, and the rest in later passes."""
        while self.has_time():
            if next(steps, True):
                return
        self.defer(partial(self.run, steps))

    def _begin_pass(self) -> None:
        self._until = self._small_until = None

    def _resume(self, resume: Step) -> None:
        of_pass, self._until = self._until, self._now() + STEP_SECONDS
        try:
            resume()
        finally:
            self._until = of_pass
