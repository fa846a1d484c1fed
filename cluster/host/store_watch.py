"""Reports progress for a member that works on its store, from what the kernel shows.

Neither a real etcd nor LevelDB reports progress. But a write changes the store's files, and both
read through memory maps, so a first read adds to the process's resident pages. etcd maps its whole
file at once, but its peak memory grows while it builds its index.
"""

from __future__ import annotations

import os
from contextlib import suppress
from pathlib import Path
from typing import Final

from conclave.progress import report

STEPS_KIB: Final = {b"RssFile": 4_096, b"VmHWM": 16_384}
"""Fields of /proc/PID/status → the unit that counts. An idle process also touches new pages."""


class StoreWatch:
    """The directory of one store, and the process that uses it, if that is known."""

    def __init__(self, directory: Path, pid: int | None = None) -> None:
        self._directory = directory
        self._pid = pid
        self._seen: object = None
        self._peaks = dict.fromkeys(STEPS_KIB, 0)

    def look(self, activity: str, done: int = 0, total: int = 0) -> None:
        """Report a step if the store was used since the last look, or if `done` has changed."""
        before, self._seen = self._seen, (self._files(), self._memory(), done)
        if before not in (None, self._seen):
            report(activity, done, total)

    def _files(self) -> set[tuple[int, int, int]]:
        found = set()
        for folder, _, names in os.walk(self._directory):
            for name in names:
                with suppress(OSError):  # it has just been deleted
                    facts = os.stat(f"{folder}/{name}")
                    found.add((facts.st_ino, facts.st_size, facts.st_mtime_ns))
        return found

    def _memory(self) -> list[int]:
        """The peaks, because the kernel also takes pages from a process that is stuck."""
        lines = []
        if self._pid is not None:
            with suppress(OSError):  # it has exited
                lines = Path(f"/proc/{self._pid}/status").read_bytes().splitlines()
        for key, _, kib in (line.partition(b":") for line in lines):
            if key in STEPS_KIB:
                self._peaks[key] = max(self._peaks[key], int(kib.split()[0]) // STEPS_KIB[key])
        return list(self._peaks.values())
