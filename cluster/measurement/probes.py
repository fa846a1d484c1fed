"""Times requests to one member. None of them changes anything.

    probe   request                                 waits for
    ping    gRPC's health check                     the way to the member, and its process
    echo    the same, right after a ping            the same, but the process is known to run
    read    a linearizable list of the members      also the leader, a majority, and its own log

Pings and reads leave at random moments, whether or not earlier ones have ended. Otherwise they
would fall into step with the pauses of a member, and miss them.
"""

from __future__ import annotations

import asyncio
import random
import time
from collections.abc import AsyncIterator, Callable, Coroutine
from contextlib import asynccontextmanager, suppress
from typing import Any, Final

from conclave.cluster.diagnosis.sample import MemberSample
from conclave.cluster.observe.errors import Refused
from conclave.cluster.observe.reader import Reader
from conclave.node.client.async_connection import Endpoint

PAUSE_S: Final = 0.2
"""The mean time between two pings, and between two reads."""
TIMEOUT_S: Final = 3.0
OVERDUE_S: Final = 1.0
"""A probe of this age has failed if the observation ends."""


class Prober:
    """Probes one member until `run` is cancelled.

    Args:
        new_reader: returns a reader for its present endpoint and token; None = it has no endpoint.
        may_read: whether it is a voter, and has been seen at that endpoint.
    """

    def __init__(
        self, member_id: int, new_reader: Callable[[], Reader | None], may_read: Callable[[], bool]
    ) -> None:
        self._member_id = member_id
        self._new_reader = new_reader
        self._may_read = may_read
        self._found = MemberSample()
        self._reader: Reader | None = None
        """The one that has connected last; None = there is no connection."""
        self._retransmissions = 0
        """Those of its connection that the samples include."""
        self._open: dict[object, tuple[str, float]] = {}
        """The kind and the start of each probe that has not ended."""

    def take(self, member: MemberSample, *, is_last: bool = False) -> None:
        """Add the probes that have ended since the last call to a sample."""
        now_s = time.monotonic()
        for kind, sent_s in self._open.values() if is_last else ():
            if now_s - sent_s > OVERDUE_S:
                self._record(kind, now_s - sent_s, has_failed=True)
        found, self._found = self._found, MemberSample()
        member.pings_ms, member.pings_failed = found.pings_ms, found.pings_failed
        member.reads_ms, member.reads_failed = found.reads_ms, found.reads_failed
        member.echoes_ms = found.echoes_ms
        if self._reader is not None:
            before, self._retransmissions = (
                self._retransmissions,
                self._reader.retransmissions,
            )
            member.retransmissions = max(0, self._retransmissions - before)

    async def run(self) -> None:
        try:
            async with asyncio.TaskGroup() as group:
                group.create_task(self._repeat(group, self._ping))
                group.create_task(self._repeat(group, self._read))
                await self._stay_connected()
        finally:
            self._disconnect()

    async def _repeat(
        self, group: asyncio.TaskGroup, probe: Callable[[Reader], Coroutine[Any, Any, None]]
    ) -> None:
        while True:
            await asyncio.sleep(random.uniform(0, 2 * PAUSE_S))  # noqa: S311 (not a secret)
            if self._reader is not None and self._reader.is_open:
                group.create_task(probe(self._reader))

    async def _stay_connected(self) -> None:
        """A new token needs a new connection."""
        used = None
        while True:
            wanted = self._new_reader()
            place = wanted.place if wanted else None
            if place != used or self._reader is None or not self._reader.is_open:
                self._disconnect()
                used = place
                if wanted is not None:
                    await self._connect(wanted)
            await asyncio.sleep(PAUSE_S if self._reader else OVERDUE_S)

    async def _connect(self, reader: Reader) -> None:
        """A handshake without a response counts as a failed ping."""
        with suppress(OSError):
            async with self._probe("ping"):
                await reader.connect()
            self._reader, self._retransmissions = reader, 0

    def _disconnect(self) -> None:
        reader, self._reader = self._reader, None
        if reader is not None:
            reader.close()

    async def _ping(self, reader: Reader) -> None:
        """Any response counts, also an error."""
        if await self._time_ping(reader, "ping"):
            await self._time_ping(reader, "echo")

    async def _time_ping(self, reader: Reader, kind: str) -> bool:
        """Return whether the member has responded."""
        with suppress(OSError):
            async with self._probe(kind) as sent_s:
                self._record(kind, await reader.ping() - sent_s, has_failed=False)
            return True
        return False

    async def _read(self, reader: Reader) -> None:
        if not self._may_read():
            return
        with suppress(OSError):
            async with self._probe("read") as sent_s:
                listed = await reader.read_members()
            if listed is None:  # the response does not name its member
                return
            if listed.member_id == self._member_id:
                self._record("read", listed.ended_s - sent_s, has_failed=False)
            else:  # a load balancer has chosen another member
                self._found = MemberSample()
                self._disconnect()

    @asynccontextmanager
    async def _probe(self, kind: str) -> AsyncIterator[float]:
        """Yield the start of a probe, and record a timeout or a refusal as its failure. A closed
        connection is not one, because the supervisor knows a closed port."""
        key, sent_s = object(), time.monotonic()
        self._open[key] = kind, sent_s
        try:
            async with asyncio.timeout(TIMEOUT_S):
                yield sent_s
        except TimeoutError:
            self._record(kind, TIMEOUT_S, has_failed=True)
            raise
        except Refused:
            self._record(kind, time.monotonic() - sent_s, has_failed=True)
            raise
        finally:
            del self._open[key]

    def _record(self, kind: str, seconds: float, *, has_failed: bool) -> None:
        found = self._found
        durations = {"ping": found.pings_ms, "echo": found.echoes_ms, "read": found.reads_ms}
        durations[kind].append(round(seconds * 1e3, 1))
        found.pings_failed += has_failed and kind == "ping"
        found.reads_failed += has_failed and kind == "read"


async def accepts_connections(place: Endpoint) -> bool:
    """Whether the machine of a member is up, and its port is open."""
    try:
        async with asyncio.timeout(OVERDUE_S):
            _, writer = await asyncio.open_connection(place.address.host, place.address.port)
    except OSError:
        return False
    writer.transport.abort()
    return True
