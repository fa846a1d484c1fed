"""The time limits of a run. None of them counts while the fault is active."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterable
from threading import Event

from conclave.cluster.model.trace import Record
from conclave.tools.drill.run.perform import Stopped
from conclave.tools.explore.model.scenario import Scenario
from conclave.tools.explore.model.waits import SHORT_WAIT_S, TTL_MAX_S


def longest_ttl_s(records: Iterable[Record]) -> int:
    """Return the longest TTL in a trace, up to `TTL_MAX_S`; 0 = it has no lease."""
    return max((each.ttl_s for each in records if each.ttl_s <= TTL_MAX_S), default=0)


class TimeLimits:
    """Shared by the threads of one run. Times are those of `time.monotonic`.

    Args:
        ttl_s: the longest TTL of the services, as far as it is known.
        ended: is set when the run has ended.
        starved_s: returns how long the services have waited for a CPU, for the time of a wait and
            its limit.
    """

    def __init__(
        self,
        scenario: Scenario,
        *,
        long_wait: bool,
        ttl_s: float,
        ended: Event,
        starved_s: Callable[[float, float], float],
    ) -> None:
        self._starved_s = starved_s
        self.long_wait = long_wait
        self.ttl_s = ttl_s
        longest_s = scenario.server.long_wait_s
        self._default_s = max(longest_s, SHORT_WAIT_S + ttl_s) if long_wait else SHORT_WAIT_S
        # Where objects are compared, `recovery` is the time for them alone.
        self._recovery_s = None if scenario.server.has_controllers else scenario.recovery_s
        self.injected, self.over, self.ended = Event(), Event(), ended
        """The fault has begun; the fault is over; the run has ended."""
        self.over_s = 0.0
        """When the fault last had an effect; 0 = it is not over."""

    @property
    def usual_s(self) -> float:
        """The limit of a wait that has no timeout of its own."""
        if self._recovery_s is not None and self.injected.is_set():
            return self._recovery_s
        return self._default_s

    @property
    def is_active(self) -> bool:
        """Whether the fault was injected, and is not over."""
        return self.injected.is_set() and not self.over.is_set()

    def end_fault(self) -> None:
        """Let the limits count from now."""
        self.over_s = time.monotonic()
        self.over.set()

    def waited_s(self, since_s: float) -> float:
        """Return the time that counts for a wait which began at `since_s`."""
        return 0.0 if self.is_active else time.monotonic() - max(since_s, self.over_s)

    def exceeds(self, waited_s: float, limit_s: float) -> bool:
        """Whether a wait has exceeded its limit."""
        return waited_s > limit_s and waited_s > limit_s + self._starved_s(waited_s, limit_s)

    def sleep(self, seconds: float) -> None:
        """Sleep as long as the run lasts.

        Raises:
            Stopped: it has ended.
        """
        if self.ended.wait(max(seconds, 0.0)):
            raise Stopped("the run has ended")
