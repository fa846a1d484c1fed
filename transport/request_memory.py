"""Limits the memory for incomplete HTTP/1.1 requests: one budget for all connections of a port.

Small requests are not counted. For a large one, the connection reserves memory for its maximum size
and pauses reading until it has it. So each request with a reservation can be completed, and waiting
ones use no memory:

    arriving ──large──► waiting ──memory free──► reserved ──complete──► handled, memory released
                                                    └──too slow while others wait──► refused

A client that stops in the middle keeps its reservation while no other client needs the memory.
"""

from __future__ import annotations

import asyncio
from typing import Protocol

TIMEOUT_S = 2.0
"""Time that a request may keep its reservation while others wait. Over loopback, the largest
request needs a fraction of it."""


class Requester(Protocol):
    """A connection with an incomplete request."""

    @property
    def waits_for_server(self) -> bool:
        """Whether the server is still working on what has arrived. That is not the client's fault,
        so the reservation does not expire."""

    def memory_reserved(self) -> None:
        """The memory is reserved: continue reading."""

    def memory_expired(self) -> None:
        """The reservation has expired: refuse the request."""


class RequestMemory:
    """The budget. `bytes_max` must be enough for at least one request."""

    def __init__(self, bytes_max: int, timeout_s: float = TIMEOUT_S) -> None:
        """Begin with all memory free."""
        self._free = bytes_max
        self._timeout_s = timeout_s
        self._reserved: dict[Requester, tuple[int, float]] = {}
        """Size and time of the reservation, in the order of arrival."""
        self._waiting: dict[Requester, int] = {}
        self._timer: asyncio.TimerHandle | None = None

    def reserve(self, requester: Requester, size: int) -> bool:
        """Reserve memory; False = wait for `memory_reserved`."""
        if requester in self._reserved:
            return True
        if not self._waiting and size <= self._free:
            self._reserve(requester, size)
            return True
        self._waiting.setdefault(requester, size)
        self._schedule_expiry()
        return False

    def release(self, requester: Requester) -> None:
        """Release the reservation or stop waiting for one. No effect without either."""
        self._waiting.pop(requester, None)
        size, _ = self._reserved.pop(requester, (0, 0.0))
        self._free += size
        self._reserve_for_waiting()

    def _reserve(self, requester: Requester, size: int) -> None:
        self._free -= size
        self._reserved[requester] = (size, asyncio.get_running_loop().time())

    def _reserve_for_waiting(self) -> None:
        while self._waiting:
            requester, size = next(iter(self._waiting.items()))
            if size > self._free:
                return
            del self._waiting[requester]
            self._reserve(requester, size)
            requester.memory_reserved()

    def _schedule_expiry(self) -> None:
        """Check again when the oldest reservation expires."""
        if self._timer is None and self._waiting and self._reserved:
            _, since = next(iter(self._reserved.values()))
            loop = asyncio.get_running_loop()
            self._timer = loop.call_at(since + self._timeout_s, self._expire)

    def _expire(self) -> None:
        self._timer = None
        now = asyncio.get_running_loop().time()
        while self._waiting and self._reserved:
            requester, (size, since) = next(iter(self._reserved.items()))
            if now < since + self._timeout_s:
                break
            if requester.waits_for_server:
                del self._reserved[requester]
                self._reserved[requester] = (size, now)
            else:
                self.release(requester)
                requester.memory_expired()
        self._schedule_expiry()
