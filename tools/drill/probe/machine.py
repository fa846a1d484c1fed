"""Measures how busy the machine is during the load, because that limits what clients can show.

The kernel's load average covers a minute, which is too long for a short run.
"""

from __future__ import annotations

from collections import deque
from pathlib import Path
from typing import Final

LOAD: Final = Path("/proc/loadavg")
"""In `0.20 0.18 0.12 3/339 23711`, 3 processes run or wait for a processor."""
POLLS: Final = 20
"""Samples in an average, so that a short peak does not count as a busy machine."""


class MachineLoad:
    """Samples the number of processes that run or wait for a processor."""

    def __init__(self, load: Path = LOAD) -> None:
        self._load = load
        self._last: deque[int] = deque(maxlen=POLLS)
        self._highest = 0.0

    @property
    def busiest(self) -> float:
        """The highest average. A run that is too short for one gets the average of its samples."""
        return self._highest or sum(self._last) / max(1, len(self._last))

    def look(self) -> None:
        """Take a sample. This process is not counted."""
        running = int(self._load.read_text().split()[3].partition("/")[0])
        self._last.append(max(0, running - 1))
        if len(self._last) == POLLS:
            self._highest = max(self._highest, sum(self._last) / POLLS)
