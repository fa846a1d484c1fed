"""A clock that all processes of the machine share, and that is never set."""

from __future__ import annotations

import time


def now_s() -> float:
    """Unlike the monotonic clock, this one counts while the machine is suspended."""
    return time.clock_gettime(time.CLOCK_BOOTTIME)
