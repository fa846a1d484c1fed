"""Deletes the files that have expired. One that stays does not hold up the others.

In a locked bucket they pile up, and each attempt takes a request. So the attempts that fail have a
time limit, and after the first one the order is random, to give each file its turn.
"""

from __future__ import annotations

import random
import time
from collections import deque
from collections.abc import Callable, Iterable
from typing import Final, TypeVar

from conclave.cluster.backups.destination.errors import NotDeleted, ObjectError, hint_of
from conclave.cluster.backups.destination.interface import Destination
from conclave.cluster.backups.label import Backup
from conclave.cluster.model.backup import Undeleted

FAILING_S_MAX: Final = 2.0
"""For the snapshots, and again for the other files."""
FILES_AT_ONCE: Final = 32
T = TypeVar("T")


class Deletion:
    """The deletions after one backup. No method raises `OSError`."""

    def __init__(self, destination: Destination) -> None:
        self._destination = destination
        self._first: tuple[OSError, str] | None = None
        self._left = 0

    def of_snapshots(
        self,
        backups: list[Backup],
        is_intact: Callable[[Backup], bool],
        on_deleted: Callable[[Backup], None],
    ) -> None:
        """Delete those that are as they were written. An envelope stays with its snapshot."""

        def delete(backup: Backup) -> None:
            if is_intact(backup):
                for name in backup.names:
                    self._destination.delete([name])
                on_deleted(backup)

        self._each(backups, delete, lambda backup: backup.names[:1])

    def of_files(self, names: list[str]) -> None:
        starts = range(0, len(names), FILES_AT_ONCE)
        groups = [names[start : start + FILES_AT_ONCE] for start in starts]
        self._each(groups, self._destination.delete, list)

    def _each(
        self, items: Iterable[T], delete: Callable[[T], None], names_of: Callable[[T], list[str]]
    ) -> None:
        waiting, failing_s = deque(items), 0.0
        while waiting and failing_s < FAILING_S_MAX:
            began_s, item = time.monotonic(), waiting.popleft()
            try:
                delete(item)
            except OSError as error:
                names = [*error.stayed] if isinstance(error, NotDeleted) else names_of(item)
                self.note(error, *names)
                if not isinstance(error, ObjectError):  # the others would fail too
                    break
                if not failing_s:
                    waiting = deque(random.sample(waiting, len(waiting)))
                failing_s += time.monotonic() - began_s
        self._left += sum(len(names_of(each)) for each in waiting)

    def note(self, error: OSError, *names: str) -> None:
        """Count files that stay."""
        self._first = self._first or (error, names[0])
        self._left += len(names)

    def undeleted(self) -> Undeleted | None:
        """None = all were deleted."""
        if self._first is None:
            return None
        error, name = self._first
        hint = hint_of(error, "make it writable again")
        path, reason = f"{self._destination.location}/{name}", str(error.strerror)
        return {"path": path, "reason": reason, "hint": str(hint), "files": self._left}
