"""Detects times in which the supervisor did not run, so that they do not count against a service.

A busy machine, a debugger or `kill -STOP` can stop the supervisor for seconds, while answers wait
in the kernel. A timer ticks every TICK_S. When a tick is late, the time limits of the running
checks are extended by that delay.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Final

TICK_S: Final = 0.02
LATE_S: Final = 0.04
"""A tick that is later than this shows a pause."""


class OwnPauses:
    """Counts the pauses of the event loop while any `limit` is active."""

    def __init__(self) -> None:
        self.total_s = 0.0
        """All pauses so far."""
        self._limits: set[asyncio.Timeout] = set()
        self._due_s = 0.0
        self._timer: asyncio.TimerHandle | None = None

    @asynccontextmanager
    async def limit(self, timeout_s: float) -> AsyncIterator[None]:
        """Limit the time of the block as `asyncio.timeout` does, without this process's pauses.

        Raises:
            TimeoutError: the time is over.
        """
        async with asyncio.timeout(timeout_s) as limit:
            self._limits.add(limit)
            if self._timer is None:
                self._wait()
            try:
                yield
            finally:
                self._limits.discard(limit)

    def _wait(self) -> None:
        loop = asyncio.get_running_loop()
        self._due_s = loop.time() + TICK_S
        self._timer = loop.call_at(self._due_s, self._tick)

    def _tick(self) -> None:
        """Extend the limits. After a pause this runs before they expire, because it was due
        first."""
        late_s = asyncio.get_running_loop().time() - self._due_s
        if late_s > LATE_S:
            self.total_s += late_s
            for limit in self._limits:
                when_s = limit.when()
                if when_s is not None and not limit.expired():
                    limit.reschedule(when_s + late_s)
        self._timer = None
        if self._limits:
            self._wait()
