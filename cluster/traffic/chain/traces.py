"""Collects the records of all traces, and writes them without delaying a request.

A request is put into words after its response has been passed on. A thread writes the files, so a
slow disk costs records and no time. The trace then says how many it lacks.
"""

from __future__ import annotations

import asyncio
import time
from collections import Counter, defaultdict
from collections.abc import Callable, Mapping, Sequence
from itertools import count
from math import inf
from pathlib import Path
from typing import Any, Final

from conclave.cluster.host.trace_file import append_records, dropped
from conclave.cluster.model.trace import Outcome, Record
from conclave.cluster.traffic.call import Origin
from conclave.cluster.traffic.chain.leases import Leases

PENDING_MS: Final = 1_000.0
"""A request without a response is written as `pending` after this time."""
WAITING_MAX: Final = 50_000
"""Records that wait for the disk, and requests that wait for their response."""


def now_ms() -> float:
    """Return the milliseconds since 1970."""
    return time.time_ns() // 1_000 / 1e3


class Exchange:
    """A request whose outcome is not known yet.

    Args:
        describe: returns the fields `verb`, `key`, `request` and `lease` of its record.
    """

    __slots__ = ("describe", "id", "origin", "sent_ms", "sent_s")

    def __init__(self, origin: Origin, describe: Callable[[], dict[str, Any]]) -> None:
        self.origin = origin
        self.describe = describe
        self.sent_ms = now_ms()
        self.sent_s = time.monotonic()
        self.id = 0
        """Set when it is written as `pending`."""


class Traces:
    """The traces of all taps. Only the proxy's event loop uses it."""

    def __init__(self) -> None:
        self.leases = Leases()
        self._open: dict[Exchange, None] = {}
        """Oldest first. None of them is written yet."""
        self._ids = count(1)
        self._waiting: defaultdict[str, list[Record]] = defaultdict(list)
        """By the path of their trace."""
        self._waiting_count = 0
        self._lost = Counter[tuple[str, str]]()
        """The number of dropped records, by path and service."""
        self._writing = asyncio.Lock()

    def begin(self, origin: Origin, describe: Callable[[], dict[str, Any]]) -> Exchange:
        """Note a request that is sent now."""
        exchange = Exchange(origin, describe)
        self._open[exchange] = None
        if len(self._open) > WAITING_MAX:
            self._write_pending(exchange.sent_ms)
        return exchange

    def end(self, exchange: Exchange, ended_ms: float, outcome: Outcome, **fields: Any) -> None:
        """Record a request with its outcome. `fields` replace those of its description."""
        self._open.pop(exchange, None)
        # The wall clock may have been set since the request, so it measures only the last moment.
        ended_ago_ms = now_ms() - ended_ms
        took_ms = round(max(1e3 * (time.monotonic() - exchange.sent_s) - ended_ago_ms, 0.0), 3)
        fields = {**exchange.describe(), **fields, "took_ms": took_ms, "id": exchange.id}
        self.add(exchange.origin, exchange.sent_ms, outcome, **fields)

    def add(self, origin: Origin, time_ms: float, outcome: Outcome, **fields: Any) -> None:
        """Record something that has happened on a connection."""
        tap = origin.tap
        if not tap.trace_path:
            return
        if self._waiting_count >= WAITING_MAX:
            self._lost[tap.trace_path, tap.name] += 1
            return
        self._waiting_count += 1
        self._waiting[tap.trace_path].append(
            Record(
                time_ms=time_ms,
                service=tap.name,
                member=origin.member.name,
                outcome=outcome,
                protocol=origin.protocol,
                connection=origin.number,
                **fields,
            )
        )

    async def flush(self, *, everything: bool = False) -> None:
        """Write the records. `everything`: also the requests that were sent a moment ago."""
        async with self._writing:
            self._write_pending(inf if everything else now_ms() - PENDING_MS)
            batches, self._waiting, self._waiting_count = self._waiting, defaultdict(list), 0
            lost, self._lost = self._lost, Counter()
            for (path, service), number in lost.items():
                text = f"{number} records: the disk was full or too slow"
                batches[path].append(dropped(service, now_ms(), text))
            for path in await asyncio.to_thread(_write, batches) if batches else ():
                name = batches[path][0].service
                earlier = lost[path, name]
                self._lost[path, name] += len(batches[path]) + earlier - bool(earlier)

    def _write_pending(self, before_ms: float) -> None:
        for exchange in [each for each in self._open if each.sent_ms <= before_ms]:
            del self._open[exchange]
            exchange.id = next(self._ids)
            fields = exchange.describe()
            self.add(exchange.origin, exchange.sent_ms, "pending", id=exchange.id, **fields)


def _write(batches: Mapping[str, Sequence[Record]]) -> list[str]:
    """Write the records of each trace, and return the paths at which that has failed."""
    failed = []
    for path, records in batches.items():
        try:
            append_records(Path(path), records)
        except OSError:
            failed.append(path)
    return failed
