"""Measures the processor time of processes that have nothing to do."""

from __future__ import annotations

import time
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path


def idle_percent(clusters: Iterable[Iterable[int]], seconds: float) -> list[float]:
    """Return the use of each cluster's processes in percent of one core. All are measured at the
    same time."""
    clusters = [list(pids) for pids in clusters]
    before = [processor_seconds(pids) for pids in clusters]
    began = time.monotonic()
    time.sleep(seconds)
    passed = time.monotonic() - began
    after = [processor_seconds(pids) for pids in clusters]
    return [100 * (end - start) / passed for start, end in zip(before, after, strict=True)]


def processor_seconds(pids: Iterable[int]) -> float:
    """Return the time that all threads of these processes have run, as the scheduler counts it. The
    usual counters miss threads that run for less than a hundredth of a second at a time."""
    total = 0
    for pid in pids:
        for thread in Path(f"/proc/{pid}/task").iterdir():
            with suppress(OSError):  # it has just ended
                total += int((thread / "schedstat").read_text().split()[0])
    return total / 1e9
