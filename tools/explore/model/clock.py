"""The one clock of a search. No other module of the explorer imports `time`.

A run also waits and starts its threads here. So a test can replace the clock by a simulated one, on
which a wait of a minute takes a millisecond.
"""

from __future__ import annotations

import time
from collections.abc import Callable
from concurrent.futures import Future
from math import inf
from threading import Event
from typing import TypeVar

from conclave.tools.api.threads import start_thread

Some = TypeVar("Some")


class Clock:
    """Counts from 1970, as a trace does. It does not follow a later jump of the system's time."""

    def __init__(self) -> None:
        self._offset_s = time.time() - time.monotonic()

    def now_s(self) -> float:
        """Return the time in seconds."""
        return time.monotonic() + self._offset_s

    def now_ms(self) -> float:
        """Return the time in the unit of a trace."""
        return 1e3 * self.now_s()

    def own_cpu_s(self) -> float:
        """Return the CPU time that this process has used."""
        return time.process_time()

    def wait(self, event: Event, most_s: float = inf) -> bool:
        """Wait for an event, and return whether it is set."""
        return event.wait(None if most_s == inf else max(most_s, 0.0))

    def spawn(self, work: Callable[[], Some]) -> Future[Some]:
        """Begin some work on a thread of its own."""
        return start_thread(work, daemon=True)  # a second Ctrl-C does not wait for it

    def join(self, work: Future[Some], most_s: float = inf) -> bool:
        """Wait for the end of some work, and return whether it has ended."""
        ended = Event()
        work.add_done_callback(lambda _: ended.set())
        return self.wait(ended, most_s)
