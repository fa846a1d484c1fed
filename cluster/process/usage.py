"""Processor share and memory of nodes and services, by psutil. All processes of a service count."""

from __future__ import annotations

import time
from collections.abc import Callable, Collection
from contextlib import suppress
from dataclasses import dataclass
from typing import NamedTuple

import psutil

POLL_S = 0.9
"""The kernel counts processor time in hundredths of a second, so shares of shorter periods would be
inaccurate."""


class Usage(NamedTuple):
    """None = unknown: no such process, or no earlier measurement to compare with."""

    cpu_percent: float | None
    rss_bytes: int | None


NOTHING = Usage(None, None)


@dataclass(frozen=True, slots=True)
class _Sample:
    at: float
    busy_s: float
    usage: Usage
    processes: dict[int, psutil.Process]
    """Kept for the next measurement, because creating one costs as much as reading it."""


class Meter:
    """Measures processes. A processor share is the mean since the previous measurement."""

    def __init__(self) -> None:
        self._looks: dict[int, _Sample] = {}

    def sample(self, pid: int, below: Callable[[], Collection[int]] = list) -> Usage:
        """Measure a process and those that `below` returns, unless that was done within POLL_S."""
        before, now = self._looks.get(pid), time.monotonic()
        if before is not None and now - before.at < POLL_S:
            return before.usage
        busy_s, rss_bytes = 0.0, 0
        known, processes = before.processes if before else {}, {}
        for each in {pid, *below()}:
            # It has ended, its files were empty because it ends, or no descriptor is free.
            with suppress(psutil.Error, ValueError, IndexError, OSError):
                process = processes[each] = known.get(each) or psutil.Process(each)
                with process.oneshot():
                    # Includes the children that have ended.
                    busy_s += sum(process.cpu_times()[:4])
                    rss_bytes += process.memory_info().rss
        if not rss_bytes:
            return NOTHING
        share = None
        if before is not None:
            share = round(max(0.0, 100 * (busy_s - before.busy_s) / (now - before.at)), 1)
        usage = Usage(share, rss_bytes)
        self._looks[pid] = _Sample(now, busy_s, usage, processes)
        return usage

    def keep(self, pids: Collection[int]) -> None:
        """Forget all other processes."""
        self._looks = {pid: self._looks[pid] for pid in pids if pid in self._looks}
