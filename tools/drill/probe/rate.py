"""A client with a fixed rate: each operation is due by the clock, whether or not the last one
ended.

A client that waits for answers would send almost nothing while the cluster is down, and so hide the
outage. Latencies count from when an operation was due.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from time import monotonic_ns
from typing import Final

from conclave.tools.check import Operation
from conclave.tools.check.history import Request
from conclave.tools.drill.probe.connection import ProbeConnection
from conclave.tools.drill.probe.message import LATE_MAX_NS
from conclave.tools.drill.probe.recorder import Recorder

IN_FLIGHT_MAX: Final = 256
"""Operations of one client without an answer. Further ones are recorded as failed."""


class OpenLoopClient:
    """A client of one endpoint. With several connections, it fails over."""

    def __init__(
        self,
        name: str,
        connections: Sequence[ProbeConnection],
        interval_ns: int,
        draw: Callable[[], Request],
        recorder: Recorder,
        learn: Callable[[Operation], None],
    ) -> None:
        self._name = name
        self._connections = connections
        self._at = 0
        """Index of the connection in use."""
        self.interval_ns = interval_ns
        self._draw = draw
        self._recorder = recorder
        self._learn = learn
        self._due_ns = 0
        self._in_flight = 0
        self._loop = asyncio.get_running_loop()
        self._timer: asyncio.TimerHandle | None = None

    def start(self, first_ns: int) -> None:
        """Begin at `first_ns`."""
        self._due_ns = first_ns
        self._sleep()

    def stop(self) -> None:
        """Stop sending. Answers are still recorded."""
        if self._timer is not None:
            self._timer.cancel()

    def _sleep(self) -> None:
        left_s = (self._due_ns - monotonic_ns()) / 1e9
        self._timer = self._loop.call_later(max(0.0, left_s), self._wake)

    def _wake(self) -> None:
        now_ns = monotonic_ns()
        # After a long wait for a processor, the probe skips the operations that it missed. They say
        # nothing about the cluster.
        self._due_ns += max(0, now_ns - self._due_ns - LATE_MAX_NS)
        while self._due_ns <= now_ns:
            self._send(self._due_ns)
            self._due_ns += self.interval_ns
        self._sleep()

    def _send(self, intended_ns: int) -> None:
        connection, request = self._connections[self._at], self._draw()
        if self._in_flight >= IN_FLIGHT_MAX:
            self._recorder.refuse(self._name, connection, request, intended_ns)
            return
        self._in_flight += 1
        self._recorder.send(self._name, connection, request, self._ended, intended_ns)

    def _ended(self, operation: Operation) -> None:
        self._in_flight -= 1
        if operation.outcome == "ok":
            self._learn(operation)
        elif operation.endpoint == self._connections[self._at].endpoint:
            # Other operations to the same endpoint fail too, and must not make the client move on
            # again.
            self._at = (self._at + 1) % len(self._connections)
