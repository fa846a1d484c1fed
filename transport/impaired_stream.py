"""Applies injected link faults, *impairments*, to one direction of a TCP connection.

    source ──pass_on──► data that is held back ──deliver──► receiver

On a bad network, TCP still delivers all data, in order and once. So a fault can only delay data:

    blocked         data waits until the fault ends
    delay, jitter   data arrives later
    rate            data waits until the data before it has been sent at that rate
    loss            a lost segment arrives when TCP sends it again, and later data waits for it

The other impairments have no visible effect on TCP, see `HIDDEN`.
"""

from __future__ import annotations

import asyncio
import random
import time
from collections import deque
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from math import prod
from typing import Final

import msgspec

from conclave.transport.mesh.fault import Impairment

HELD_BYTES_MAX: Final = 64 * 1024
"""Data that a blocked link holds back before its source is told to stop."""
WINDOW_BYTES_MAX: Final = 1 << 20
"""Data on its way on a slow link, like TCP's window. It limits the throughput of long delays."""
SEGMENT_BYTES: Final = 1_448
"""Data in one segment on Ethernet."""
RETRANSMIT_S: Final = 0.2
"""Time beyond a round trip after which Linux sends a lost segment again, if no later data shows the
loss earlier. Doubled after each further loss."""
SENT_MAX: Final = 10
"""Most transmissions of one segment. The last one always arrives, after about 100 s."""
HIDDEN: Final = {
    "duplicate": "discards duplicate data",
    "reorder": "delivers data in order; use --jitter instead",
    "corrupt": "retransmits corrupted data; use --loss instead",
    "count": "has no messages to count; use --for instead",
}
"""Impairments that have no effect on a TCP connection, and what TCP does."""


def tcp_part(impairment: Impairment) -> Impairment:
    """The part of an impairment that has an effect on a TCP connection."""
    return msgspec.structs.replace(impairment, duplicate=0.0, reorder=0.0, corrupt=0.0, count=0)


def combine_impairments(impairments: Iterable[Impairment]) -> Impairment:
    """Combine several faults of one link: times add up, the lowest rate limit applies."""
    rows = list(impairments)
    return Impairment(
        blocked=any(row.blocked or row.loss == 1 for row in rows),
        delay_ms=sum(row.delay_ms for row in rows),
        jitter_ms=sum(row.jitter_ms for row in rows),
        loss=1 - prod(1 - row.loss for row in rows),
        rate_bytes=min((row.rate_bytes for row in rows if row.rate_bytes), default=0),
    )


def transit_time_s(impairment: Impairment, size: int, chance: Callable[[], float]) -> float:
    """The delay of one piece of data, in seconds.

    Args:
        size: bytes that are sent together. Their lost segments are repeated at the same time.
        chance: returns random numbers from [0, 1).
    """
    way_s = impairment.delay_ms / 1e3
    late = way_s + chance() * impairment.jitter_ms / 1e3
    if impairment.loss:
        segments, luck, sent = -(-size // SEGMENT_BYTES), chance(), 1
        while luck >= (1 - impairment.loss**sent) ** segments and sent < SENT_MAX:
            sent += 1
        late += (2 ** (sent - 1) - 1) * (RETRANSMIT_S + 2 * way_s)
    return late


@dataclass(frozen=True, slots=True)
class StreamFaults:
    """The faults of one direction of a connection."""

    impairment: Impairment
    ids: tuple[int, ...]
    """The IDs of the faults that `impairment` combines."""
    count_hit: Callable[[int], None]
    """Called with the ID of a fault each time it has an effect."""

    def hit(self) -> None:
        """Count a connection that is impaired now, or data that is held back."""
        for fault in self.ids:
            self.count_hit(fault)


class ImpairedStream:
    """Passes data on, at once or late."""

    def __init__(
        self, deliver: Callable[[bytes], None], allow_source: Callable[[bool], None]
    ) -> None:
        """`allow_source` is called with whether the source may send more."""
        self._deliver = deliver
        self._allow_source = allow_source
        self._source_allowed = True
        self._accepting = True
        self._faults: StreamFaults | None = None
        self._held: deque[tuple[float, bytes | Callable[[], None]]] = deque()
        """Data, or the callback that ends the connection, each with the time at which it is due."""
        self.held_bytes = 0
        self._delivering = False
        self._free_at = 0.0
        """When the link can begin to send more data."""
        self._timer: asyncio.TimerHandle | None = None

    @property
    def idle(self) -> bool:
        """Whether there is no fault and no data."""
        return self._faults is None and not self._held

    @property
    def passes_all(self) -> bool:
        """Whether data is delivered at once."""
        return self.idle and self._accepting and not self._delivering

    def impair(self, faults: StreamFaults | None) -> None:
        """Replace the faults. Without faults, all data that is held back leaves at once."""
        if faults != self._faults:
            self._faults = faults
            if faults is not None:
                faults.hit()
        self._deliver_due()

    def delay_by_handshake(self, round_trip_s: float) -> None:
        """Delay the first data of a new connection by TCP's handshake."""
        self._free_at = time.monotonic() + round_trip_s

    def accept(self, accepting: bool) -> None:
        """Set whether the receiver takes data."""
        self._accepting = accepting
        self._deliver_due()

    def pass_on(self, data: bytes | bytearray | memoryview) -> None:
        """Deliver data, now or later."""
        if self.passes_all:
            self._deliver(bytes(data))
        else:
            self.held_bytes += len(data)
            self._hold(bytes(data), len(data))

    def finish(self, end: Callable[[], None]) -> None:
        """Call `end` after all data is delivered."""
        if self._faults is None and not self._held:
            end()
        else:
            self._hold(end, 1)

    def cancel(self) -> None:
        """Drop all data."""
        self._held.clear()
        self.held_bytes = 0
        if self._timer is not None:
            self._timer.cancel()

    def _hold(self, item: bytes | Callable[[], None], size: int) -> None:
        due = now = time.monotonic()
        if self._faults is not None:
            self._faults.hit()
            impairment = self._faults.impairment
            due = max(now, self._free_at)
            if impairment.rate_bytes:
                due = self._free_at = due + size / impairment.rate_bytes
            due += transit_time_s(impairment, size, random.random)
        self._held.append((max(due, self._held[-1][0] if self._held else due), item))
        self._deliver_due()

    def _deliver_due(self) -> None:
        if self._delivering:
            return  # called by the receiver, which must finish with this data first
        self._delivering, now = True, time.monotonic()
        try:
            while self._held and self._may_leave(now):
                _, item = self._held.popleft()
                if isinstance(item, bytes):
                    self.held_bytes -= len(item)
                    self._deliver(item)
                else:
                    item()
        finally:
            self._delivering = False
        self._schedule(now)
        allowed = self.held_bytes <= (HELD_BYTES_MAX if self._blocked else WINDOW_BYTES_MAX)
        if allowed is not self._source_allowed:
            self._source_allowed = allowed
            self._allow_source(allowed)

    def _may_leave(self, now: float) -> bool:
        due, item = self._held[0]
        if not self._accepting and isinstance(item, bytes):
            return False
        return self._faults is None or (not self._blocked and due <= now)

    @property
    def _blocked(self) -> bool:
        return self._faults is not None and self._faults.impairment.blocked

    def _schedule(self, now: float) -> None:
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        if self._held and self._accepting and not self._blocked:
            wait_s = max(0.0, self._held[0][0] - now)
            self._timer = asyncio.get_running_loop().call_later(wait_s, self._deliver_due)
