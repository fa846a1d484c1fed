"""A queue of short steps of work, with a time budget for each pass of the event loop.

Clients may request hundreds of steps at once. Done in one pass, they would delay heartbeats, and
the leader would be replaced. Work that exceeds the time of a pass continues in the next one, in
order of arrival. Each connection or open call queues one step at a time, which bounds the queue.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable

Step = Callable[[], None]


class WorkQueue:
    """Runs steps in order, for at most `seconds` in each pass."""

    def __init__(
        self, seconds: float, now: Callable[[], float], soon: Callable[[Step], object]
    ) -> None:
        """`soon` schedules a callback for the next pass of the event loop."""
        self._seconds = seconds
        self._now = now
        self._soon = soon
        self._steps: deque[Step] = deque()
        self._pass_scheduled = False

    def __len__(self) -> int:
        return len(self._steps)

    def queue(self, step: Step) -> None:
        """Add a step. It runs in the next pass at the earliest."""
        self._steps.append(step)
        self._schedule_pass()

    def _schedule_pass(self) -> None:
        if not self._pass_scheduled:
            self._pass_scheduled = True
            self._soon(self._run_pass)

    def _run_pass(self) -> None:
        """Run steps until the time is up. The first step always runs, however slow it is."""
        self._pass_scheduled = False
        if not self._steps:
            return
        until = self._now() + self._seconds
        step = self._steps.popleft()
        self._schedule_pass()  # first, because a step may raise
        step()
        while self._steps and self._now() < until:
            self._steps.popleft()()
