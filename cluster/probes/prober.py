"""Sends the *probes* of one service: the repeated checks that measure its outages.

    prober = Prober("lockd", {"": check}, ask, events, log_size)
    prober.begin()                   # when the service has been ready for the first time
    prober.figures(events.now_ms())  # for the status document
    prober.end()

A service may have several probes with names. Each is sent at irregular intervals, so that it does
not synchronise with other requests. The probes continue while the service is down. The beginning
and the end of each outage are events.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Awaitable, Callable, Iterator, Mapping
from functools import partial
from operator import itemgetter
from typing import Any, Final

from conclave.cluster.host.event import EventLog
from conclave.cluster.model.document import ProbeAnswer
from conclave.cluster.model.service_settings.settings import Check
from conclave.cluster.probes.check import CheckFailed
from conclave.cluster.probes.outages import Outages
from conclave.cluster.probes.own_pause import OwnPauses
from conclave.cluster.probes.tasks import Tasks

OUTAGES_SHOWN: Final = 10
ANSWERS_KEPT: Final = 100_000
"""Of each service, the newest: more than an hour of a probe every 50 ms."""
Ask = Callable[[Check, OwnPauses], Awaitable[object]]


class Prober:
    """The probes of one service.

    Args:
        service: its name, for events.
        checks: by name; an only probe has the name "". Without any, nothing is sent.
        ask: runs a check once. It raises `CheckFailed`.
        log_size: returns the size of the service's log in bytes. Drills show the lines around
            this position.
    """

    def __init__(
        self,
        service: str,
        checks: Mapping[str, Check],
        ask: Ask,
        events: EventLog,
        log_size: Callable[[], int],
    ) -> None:
        self._service = service
        self._checks = checks
        self._ask = ask
        self._events = events
        self._log_size = log_size
        self._outages = {name: Outages() for name in checks}
        self._answers: deque[ProbeAnswer] = deque(maxlen=ANSWERS_KEPT)
        self._waiting: dict[tuple[str, int], float] = {}
        """When the probes without an answer were sent, by name and number."""
        self._pauses = OwnPauses()
        self._tasks = Tasks()

    def begin(self) -> None:
        """Send probes from now on. Further calls do nothing."""
        if not self._tasks:
            for name, check in self._checks.items():
                self._tasks.repeat(check.every_ms, partial(self._probe_once, name, check))

    def end(self) -> None:
        """Send no more probes, and forget those without an answer."""
        self._tasks.cancel()

    async def finish(self) -> None:
        """Send no more probes, and wait for the results of those that were sent."""
        await self._tasks.finish()

    def answers(self, since_ms: float) -> Iterator[ProbeAnswer]:
        """The results of the probes sent since then, and at the end those that still wait."""
        yield from (each for each in self._answers if each[1] >= since_ms)
        for (name, _), sent_ms in self._waiting.items():
            if sent_ms >= since_ms:
                yield name, sent_ms, None, False

    def figures(self, now_ms: float) -> dict[str, Any]:
        """The keys of `ServiceDocument` that show the probes. Outages are those of the worst one.

        Args:
            now_ms: on the clock of events.
        """
        outages = self._outages.values()
        lengths = [each.unavailable_ms(now_ms) for each in outages]
        rows = [
            {**row, "probe": name} if name else row
            for name, each in self._outages.items()
            for row in each.rows[-OUTAGES_SHOWN:]
        ]
        return {
            "probes": sum(each.probes for each in outages),
            "failed": sum(each.failed for each in outages),
            "available": all(each.current is None for each in outages) if outages else None,
            "unavailable_total_ms": round(max((total for total, _ in lengths), default=0.0), 3),
            "unavailable_max_ms": round(max((longest for _, longest in lengths), default=0.0), 3),
            "outages": sorted(rows, key=itemgetter("began_ms"))[-OUTAGES_SHOWN:],
        }

    async def _probe_once(self, name: str, check: Check, number: int) -> None:
        sent_ms, paused_s, error = self._events.now_ms(), self._pauses.total_s, ""
        self._waiting[name, number] = round(sent_ms, 3)
        try:
            await self._ask(check, self._pauses)
        except CheckFailed as failure:
            error = str(failure)
        finally:
            del self._waiting[name, number]
        sent_ms, known_ms = round(sent_ms, 3), round(self._events.now_ms(), 3)
        own_ms = 1e3 * (self._pauses.total_s - paused_s)
        took_ms = round(max(0.0, known_ms - sent_ms - own_ms), 3)
        self._answers.append((name, sent_ms, took_ms, not error))
        for outage in self._outages[name].take(number, sent_ms, known_ms, error):
            self._report(name, outage["began_ms"], outage["ended_ms"], outage["error"])

    def _report(self, name: str, began_ms: float, ended_ms: float | None, error: str) -> None:
        probe = {"probe": name} if name else {}
        if ended_ms is None:
            self._events.append(
                "service.unavailable",
                self._service,
                error=error,
                late_ms=round(self._events.now_ms() - began_ms, 3),
                log_offset=self._log_size(),
                **probe,
            )
        else:
            after_ms = round(ended_ms - began_ms, 3)
            self._events.append("service.available", self._service, after_ms=after_ms, **probe)
