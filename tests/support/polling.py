"""Waits for conditions that have no event."""

import time
from collections.abc import Callable, Iterator
from typing import TypeVar

DEADLINE_S = 300.0
"""Only ends a hang."""
PAUSE_MIN_S, PAUSE_MAX_S = 0.05, 0.5
Found = TypeVar("Found")


def pauses(deadline_s: float) -> Iterator[float]:
    """Yield the pauses between the checks of a condition, until the deadline.

    The pauses grow with the wait, so that the checks leave the CPU to the awaited work.
    """
    began = time.monotonic()
    while (waited_s := time.monotonic() - began) < deadline_s:
        yield min(max(PAUSE_MIN_S, waited_s / 5), PAUSE_MAX_S)


def until(
    check: Callable[[], Found], what: str = "a condition", deadline_s: float = DEADLINE_S
) -> Found:
    """Repeat a check until its result is true, and return that result."""
    for pause_s in pauses(deadline_s):
        if found := check():
            return found
        time.sleep(pause_s)
    raise AssertionError(f"timed out waiting for {what}")
