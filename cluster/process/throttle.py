"""Limits a node or a service to a share of the processor: its processes are suspended for a part of
every period.

    running ▇▇▁▁▁▁▁▁▁▁▇▇▁▁▁▁▁▁▁▁   at 20 %

This needs no privileges and works with any program. A node or service is limited only while it
starts or runs. If paused, it stays paused. While it stops, it gets the whole processor, because the
stop has a timeout. The limit stays in force after a restart.
"""

from __future__ import annotations

import asyncio
import signal
from collections.abc import Callable
from typing import Protocol

from conclave.cluster.model.document import Event
from conclave.cluster.model.state import State

PERIOD_S = 0.1
"""Short compared with an election timeout, long compared with the cost of a signal."""
THROTTLED_STATES = frozenset({State.STARTING, State.RUNNING})


class Limited(Protocol):
    """A node or a service."""

    @property
    def name(self) -> str: ...

    @property
    def state(self) -> State: ...

    def send(self, number: signal.Signals) -> bool:
        """Signal its processes."""


class Throttle:
    """Suspends processes. Only the supervisor's event loop uses it.

    Args:
        find: returns a node or a service by name; None = not one of this throttle's. There is one
            throttle for all nodes, and one for all services.
        share_of: returns the share of the processor for a name, 0 to 1; None = no limit.
    """

    def __init__(
        self, find: Callable[[str], Limited | None], share_of: Callable[[str], float | None]
    ) -> None:
        self._find = find
        self._share_of = share_of
        self._timers: dict[str, asyncio.TimerHandle] = {}

    def on_event(self, event: Event) -> None:
        """Apply a changed limit; for `EventLog.follow`."""
        if event["type"].startswith("fault.") and event.get("kind") == "cpu":
            limited = self._find(event["target"])
            if limited is not None:
                self._restart_cycle(limited)

    def _restart_cycle(self, limited: Limited) -> None:
        if (timer := self._timers.pop(limited.name, None)) is not None:
            timer.cancel()
            _resume(limited)
        self._suspend(limited)

    def _suspend(self, limited: Limited) -> None:
        share = self._share_of(limited.name)
        if share is None:
            self._timers.pop(limited.name, None)
            return
        if limited.state in THROTTLED_STATES:
            limited.send(signal.SIGSTOP)
        self._schedule(limited, 1 - share, self._end_suspension)

    def _end_suspension(self, limited: Limited) -> None:
        _resume(limited)
        share = self._share_of(limited.name)
        self._schedule(limited, 1 if share is None else share, self._suspend)

    def _schedule(self, limited: Limited, part: float, act: Callable[[Limited], None]) -> None:
        loop = asyncio.get_running_loop()
        self._timers[limited.name] = loop.call_later(part * PERIOD_S, act, limited)


def _resume(limited: Limited) -> None:
    """Resume processes, unless a command has paused them."""
    if limited.state is not State.PAUSED:
        limited.send(signal.SIGCONT)
