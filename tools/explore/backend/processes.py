"""Tells whether processes are computing. A program that sends nothing may still be at work."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterable
from contextlib import suppress
from typing import Final

import psutil

from conclave.tools.explore.model.waits import CPU_POLL_S

BUSY_FRACTION: Final = 0.03
"""Processes that use more than this fraction of one CPU are computing."""


class CpuUse:
    """The CPU time of some processes and their descendants."""

    def __init__(self, pids: Callable[[], Iterable[int]]) -> None:
        self._pids = pids
        self._last: tuple[float, float] | None = None
        """When the CPU time was read, and its value."""
        self._is_busy = True

    def is_busy(self) -> bool:
        """Whether they were computing in the last interval; True until one has passed."""
        now_s, last = time.monotonic(), self._last
        if last is None or now_s - last[0] > CPU_POLL_S:
            used_s = self.used_s()
            self._is_busy = not last or abs(used_s - last[1]) > BUSY_FRACTION * (now_s - last[0])
            self._last = now_s, used_s
        return self._is_busy

    def used_s(self) -> float:
        """Return the CPU time since their start."""
        processes = list[psutil.Process]()
        for pid in self._pids():
            with suppress(psutil.Error):
                program = psutil.Process(pid)
                processes += (program, *program.children(True))
        total_s = 0.0
        for process in reversed(processes):  # a parent gets the time of a child that has exited
            with suppress(psutil.Error):
                total_s += sum(process.cpu_times()[:4])
        return total_s
