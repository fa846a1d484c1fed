"""Detects whether the kernel has just killed a process because memory ran out.

Source: `oom_kill` in proc(5), /proc/vmstat. It counts for the whole machine, control groups
included. Some sandboxes do not have it.
"""

from __future__ import annotations

from pathlib import Path

VMSTAT = Path("/proc/vmstat")


class MemoryKills:
    """Remembers the last two counts, because one may be taken between a kill and the question about
    it."""

    def __init__(self, vmstat: Path = VMSTAT) -> None:
        """Take the first count."""
        self._vmstat = vmstat
        self._last = 0
        self._before = self._last = self._read_kill_count()

    def look(self) -> None:
        """Take the next count; called about once a second."""
        self._before, self._last = self._last, self._read_kill_count()

    def ran_out(self) -> bool:
        """Whether a process was killed since the last count but one."""
        return self._read_kill_count() > self._before

    def _read_kill_count(self) -> int:
        try:
            _, found, rest = self._vmstat.read_bytes().partition(b"\noom_kill ")
        except OSError:  # missing file, or no free descriptor
            return self._last
        return int(rest.split(maxsplit=1)[0]) if found else 0
