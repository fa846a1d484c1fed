"""Reports progress for a member that works on its store, from what the kernel shows.

Neither a real etcd nor LevelDB reports progress. But a write changes the store's files, and both
read through memory maps, so a first read adds to the process's resident pages.
"""

from __future__ import annotations

import os
from contextlib import suppress
from pathlib import Path
from typing import Final

from conclave.progress import report

STEP_PAGES: Final = 1_024
"""An idle process also touches a new page of its program now and then."""


class StoreWatch:
    """The directory of one store, and the process that uses it, if that is known."""

    def __init__(self, directory: Path, pid: int | None = None) -> None:
        self._directory = directory
        self._pid = pid
        self._seen: object = None

    def look(self, activity: str, done: int = 0, total: int = 0) -> None:
        """Report a step if the store was used since the last look, or if `done` has changed."""
        before, self._seen = self._seen, (self._files(), self._mapped_pages() // STEP_PAGES, done)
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

    def _mapped_pages(self) -> int:
        if self._pid is not None:
            with suppress(OSError, IndexError):  # it has exited
                return int(Path(f"/proc/{self._pid}/statm").read_bytes().split()[2])
        return 0
