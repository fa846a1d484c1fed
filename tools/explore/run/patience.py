"""The time limits of a run. None of them counts while the fault is active.

A search gives a program `QUICK_S` to recover. The confirmation of a failure is *patient*: it waits
longer than usual back-offs, and than the program's leases. A limit that the user has set holds in
both.
"""

from __future__ import annotations

import time
from collections.abc import Iterable
from threading import Event
from typing import Final

from conclave.cluster.model.trace import Record
from conclave.tools.drill.run.perform import Stopped

QUICK_S: Final = 10.0
PATIENT_S: Final = 30.0
CONTROLLER_PATIENT_S: Final = 70.0
"""On Kubernetes. kopf repeats a handler that has failed after 60 s."""
TTL_MAX_S: Final = 120
"""No run waits for the expiry of a longer lease, except to pause a service past it."""


def longest_ttl_s(records: Iterable[Record]) -> int:
    """Return the longest TTL in a trace, up to `TTL_MAX_S`; 0 = it has no lease."""
    return max((each.ttl_s for each in records if each.ttl_s <= TTL_MAX_S), default=0)


class Patience:
    """Shared by the threads of one run. Times are those of `time.monotonic`.

    Args:
        ttl_s: the longest TTL of the services, as far as it is known.
    """

    def __init__(self, *, patient: bool, ttl_s: float, kubernetes: bool = False) -> None:
        self.patient = patient
        self.ttl_s = ttl_s
        longest_s = CONTROLLER_PATIENT_S if kubernetes else PATIENT_S
        self.usual_s = max(longest_s, QUICK_S + ttl_s) if patient else QUICK_S
        """The limit for a recovery if the user has set none."""
        self.struck, self.over, self.ended = Event(), Event(), Event()
        """The fault has begun; the fault is over; the run has ended."""
        self._over_s = 0.0

    @property
    def is_active(self) -> bool:
        """Whether the fault has struck, and is not over."""
        return self.struck.is_set() and not self.over.is_set()

    def end_fault(self) -> None:
        """Let the limits count from now."""
        self._over_s = time.monotonic()
        self.over.set()

    def waited_s(self, since_s: float) -> float:
        """Return the time that counts for a wait which began at `since_s`."""
        return 0.0 if self.is_active else time.monotonic() - max(since_s, self._over_s)

    def sleep(self, seconds: float) -> None:
        """Sleep as long as the run lasts.

        Raises:
            Stopped: it has ended.
        """
        if self.ended.wait(max(seconds, 0.0)):
            raise Stopped("the run has ended")
