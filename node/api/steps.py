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
megabyte, so their number is adjusted to the time that they take."""
SLICE_SECONDS = 0.0005
"""Intended time between two checks of the clock."""
STEP_SECONDS = 0.002
"""Length of a step."""
REST_SECONDS = 0.004
"""Pause between steps of work that is not urgent, which leaves two thirds of the time to others."""
WAIT_SECONDS = 0.05
"""Pause of a read while `Member.scans_wait`."""


class Scheduler(Protocol):
    """Schedules steps of long work."""

    def later(self, seconds: float, callback: Callable[[], None]) -> None:
        """Call `callback` after a delay."""

    def schedule(self, callback: Callable[[], None]) -> None:
        """Call `callback` in a later pass of the event loop. All long work shares a part of each
        pass."""


def run_in_steps(
    scheduler: Scheduler,
    now: Callable[[], float],
    cancelled: Callable[[], bool],
    work: Callable[[int], bool],
    done: Callable[[], None],
    *,
    urgent: bool = False,
    before_pause: Callable[[], None] | None = None,
    records: int = FIRST_RECORDS,
) -> None:
    """Call `work(records)` until it returns True, then `done()`. Stop early if `cancelled()` is
    true.

    Args:
        urgent: make no pause between the steps.
        before_pause: called at the end of each step but the last, before other work can change
            the state.
        records: for the first call of `work`.
    """
    if cancelled():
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
            if before_pause is not None:
                before_pause()
            callback = partial(
                run_in_steps,
                scheduler,
                now,
                cancelled,
                work,
                done,
                urgent=urgent,
                before_pause=before_pause,
                records=records,
            )
            if urgent:
                scheduler.schedule(callback)
            else:
                scheduler.later(REST_SECONDS, partial(scheduler.schedule, callback))
            return
    done()
