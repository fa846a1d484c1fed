"""Waits for descriptors without an event loop."""

from __future__ import annotations

import select
from typing import Final

POLL_MS_MAX: Final = 2**31 - 1
"""The longest time that poll(2) can wait: 24 days."""


def readable(*descriptors: int, timeout_s: float | None = None) -> list[int]:
    """Wait until one of these descriptors can be read or has ended, and return those that can.

    Unlike `select.select`, this works in programs with more than 1,023 open files.

    Args:
        timeout_s: None = no limit.
    """
    poller = select.poll()
    for descriptor in descriptors:
        poller.register(descriptor, select.POLLIN)
    limit_ms = None if timeout_s is None else min(max(0.0, timeout_s) * 1e3, POLL_MS_MAX)
    return [descriptor for descriptor, _ in poller.poll(limit_ms)]
