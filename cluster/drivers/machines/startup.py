"""Follows the start of a member on a machine, and decides when it has failed. Pure."""

from __future__ import annotations

from typing import Final

from conclave.cluster.members.rules.inspection import Inspection
from conclave.cluster.supervisor.supervisor import OUTSIDE_START_MS

SURVIVAL_S: Final = 3.0
"""etcd opens its store within this time, or exits."""
SERVICE_S: Final = OUTSIDE_START_MS / 1e3
"""The longest time in which a starting member neither serves nor receives data."""


class Startup:
    """One start. Times are seconds of the monotonic clock."""

    def __init__(self, began_s: float, timeout_s: float) -> None:
        """`timeout_s` is the time for its process to appear."""
        self.began_s = began_s
        self.has_survived = False
        self._timeout_s = timeout_s
        self._first: Inspection | None = None
        """The first look that has found a process."""
        self._first_s = self._grown_s = began_s
        self._store_bytes = 0
        self._was_silent = False

    def take(self, found: Inspection, now_s: float) -> str | None:
        """Add a look at a member that does not serve yet. Returns why its start has failed."""
        was_silent, self._was_silent = self._was_silent, found.error is not None
        if found.error:
            return found.error.message if was_silent else None
        if self._first is None and found.is_running:
            self._first, self._first_s, self._grown_s = found, now_s, now_s
        if found.store and found.store.size_bytes > self._store_bytes:
            self._store_bytes, self._grown_s = found.store.size_bytes, now_s
        if self._first is None:
            is_late = now_s - self.began_s > self._timeout_s
            return f"it is not running after {self._timeout_s:g} s" if is_late else None
        if not found.is_running or found.pid != self._first.pid:
            return "it has exited again"
        if now_s - self._grown_s > SERVICE_S:
            return f"it does not serve after {SERVICE_S:g} s"
        self.has_survived = now_s - self._first_s > SURVIVAL_S
        return None
