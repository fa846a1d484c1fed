"""Runs long work on the event loop's thread in short steps.

The event loop does nothing else while a handler runs. A leader that sends no heartbeat for an
election timeout is replaced. All work that grows with the store therefore runs in steps.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Protocol

FIRST_RECORDS = 16
RECORDS_PER_STEP = 256
"""Records between two checks of the clock: at first, and at most. A record may have a byte or a
megabyte, so their number follows the time that they take."""
SLICE_SECONDS = 0.0005
"""Time between two checks."""
STEP_SECONDS = 0.002
"""Length of a step."""
REST_SECONDS = 0.004
"""Pause between steps of work that is not urgent, which leaves two thirds of the time to others."""
WAIT_SECONDS = 0.05
"""Pause of a read while `Member.scans_wait`."""


class Scheduler(Protocol):
    """Schedules steps of long work."""

    def later(self, seconds: float, go_on: Callable[[], None]) -> None:
        """Call `go_on` after a delay."""

    def schedule(self, go_on: Callable[[], None]) -> None:
        """Call `go_on` in a later pass of the event loop. All long work shares a part of each
        pass."""


def in_steps(
    scheduler: Scheduler,
    now: Callable[[], float],
    gone: Callable[[], bool],
    work: Callable[[int], bool],
    done: Callable[[], None],
    *,
    urgent: bool = False,
    rest: Callable[[], None] | None = None,
    records: int = FIRST_RECORDS,
) -> None:
    """Call `work(records)` until it returns True, then `done()`. Stop early if `gone()` is true.

    Args:
        urgent: make no pause between the steps.
        rest: called at the end of each step but the last, before others can change the state.
        records: for the first call of `work`.
    """
    if gone():
        return
    began = now()
    until = began + STEP_SECONDS
    while not work(records):
        ended = now()
        if ended - began > SLICE_SECONDS:
            records = max(1, records // 2)
        elif records < RECORDS_PER_STEP:
            records *= 2
        began = ended
        if ended >= until:
            if rest is not None:
                rest()
            go_on = partial(
                in_steps,
                scheduler,
                now,
                gone,
                work,
                done,
                urgent=urgent,
                rest=rest,
                records=records,
            )
            if urgent:
                scheduler.schedule(go_on)
            else:
                scheduler.later(REST_SECONDS, partial(scheduler.schedule, go_on))
            return
    done()
