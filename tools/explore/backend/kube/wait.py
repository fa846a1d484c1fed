"""One wait for the objects of Kubernetes: how they differ, and for how long all has been quiet."""

from __future__ import annotations

import time
from collections.abc import Callable, Sequence

from conclave.tools.explore.backend.kube.activity import Activity
from conclave.tools.explore.model.waits import CPU_POLL_S, OBJECTS_POLL_S, QUIET_TIMES_MAX
from conclave.tools.explore.objects.compare import Difference
from conclave.tools.explore.objects.snapshot import Objects, Snapshot
from conclave.tools.explore.objects.store import Store


class Wait:
    """What one wait has seen. Times are those of `time.monotonic`.

    Args:
        compare: returns the differences of a snapshot; None = nothing is expected yet.
    """

    def __init__(
        self,
        store: Store,
        activity: Activity,
        compare: Callable[[Snapshot], Sequence[Difference] | None],
    ) -> None:
        self.activity = activity
        self._store = store
        self._compare = compare
        self.snapshot = Snapshot()
        self.differences: Sequence[Difference] | None = None
        self._unequal: Objects | None = None
        """The objects, unless they are as expected: a masked field may change at any time."""
        self.active_s = self.disturbed_s = time.monotonic()
        """The last activity of any kind; the last one that was not a request."""
        self._began_s = self.active_s
        self.is_computing = True

    @property
    def pause_s(self) -> float:
        """The time until the next look. It grows with the wait, to leave the CPU to the others."""
        return min(
            max(OBJECTS_POLL_S[0], (time.monotonic() - self._began_s) / 5), OBJECTS_POLL_S[1]
        )

    def look(self) -> None:
        """Read the objects and the trace."""
        if self.activity.has_news():
            self.active_s = time.monotonic()
        if (snapshot := self._store.snapshot()) is not self.snapshot:
            self.snapshot, self.differences = snapshot, self._compare(snapshot)
            unequal = None if self.differences == [] else snapshot.objects()
            if unequal != self._unequal:
                self._unequal = unequal
                self.disturb()
        if time.monotonic() - self._began_s > CPU_POLL_S:  # most waits end sooner
            self.is_computing = self.activity.cpu.is_busy()

    def disturb(self) -> None:
        """Let the quiet time begin again."""
        self.active_s = self.disturbed_s = time.monotonic()

    def is_quiet(self, quiet_s: float) -> bool:
        """Whether nothing new has happened for this time."""
        return time.monotonic() - self.active_s >= quiet_s or self.is_overdue(quiet_s)

    def is_overdue(self, quiet_s: float) -> bool:
        """Whether the objects have long been the same, although the services go on."""
        return time.monotonic() - self.disturbed_s >= QUIET_TIMES_MAX * quiet_s
