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
import socket
import struct
import time
from collections.abc import Callable, Coroutine
from contextlib import suppress
from typing import Any, Final

from google.protobuf.message import DecodeError

from conclave.cluster.diagnosis.sample import MemberSample
from conclave.cluster.engine.external.route import LINEARIZABLE, NEEDS_USER
from conclave.cluster.engine.observer import MEMBER_LIST
from conclave.node.client.async_connection import AsyncConnection, CallResult, Endpoint
from conclave.node.proto import rpc

PING: Final = "/grpc.health.v1.Health/Check"
PAUSE_S: Final = 0.2
"""The mean time between two pings, and between two reads."""
TIMEOUT_S: Final = 3.0
OVERDUE_S: Final = 1.0
"""A probe of this age has failed if the observation ends."""
TOTAL_RETRANSMISSIONS: Final = struct.Struct("100xI")
"""`tcpi_total_retrans` in `struct tcp_info` of linux/tcp.h."""


class Connection(AsyncConnection):
    def retransmissions(self) -> int:
        """The TCP segments that this end has sent again."""
        with suppress(OSError, struct.error):
            if self._transport is not None:
                own = self._transport.get_extra_info("socket")
                info = own.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, 104)
                return int(TOTAL_RETRANSMISSIONS.unpack(info)[0])
        return 0


class Prober:
    """Probes one member until `run` is cancelled.

    Args:
        place: returns its present endpoint; None = it has none.
        may_read: whether it is a voter, and has been seen at that endpoint.
    """

    def __init__(
        self, member_id: int, place: Callable[[], Endpoint | None], may_read: Callable[[], bool]
    ) -> None:
        self._member_id = member_id
        self._place = place
        self._may_read = may_read
        self._found = MemberSample()
        self._connection: Connection | None = None
        self._retransmissions = 0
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
        if self._connection is not None:
            before, self._retransmissions = (
                self._retransmissions,
                self._connection.retransmissions(),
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
        self, group: asyncio.TaskGroup, probe: Callable[[Connection], Coroutine[Any, Any, None]]
    ) -> None:
        while True:
            await asyncio.sleep(random.uniform(0, 2 * PAUSE_S))  # noqa: S311 (not a secret)
            if self._connection is not None and self._connection.connected:
                group.create_task(probe(self._connection))

    async def _stay_connected(self) -> None:
        """A new token needs a new connection."""
        used = None
        while True:
            place, connection = self._place(), self._connection
            if place != used or connection is None or not connection.connected:
                self._disconnect()
                if (used := place) is not None:
                    await self._connect(used)
            await asyncio.sleep(PAUSE_S if self._connection else OVERDUE_S)

    async def _connect(self, place: Endpoint) -> None:
        """A handshake without a response counts as a failed ping."""
        connection, key = Connection(place), object()
        self._open[key] = "ping", time.monotonic()
        try:
            async with asyncio.timeout(TIMEOUT_S):
                await connection.connect()
            self._connection, self._retransmissions = connection, 0
        except TimeoutError:
            self._record("ping", TIMEOUT_S, has_failed=True)
        except OSError:
            pass  # the supervisor knows a closed port
        finally:
            del self._open[key]

    def _disconnect(self) -> None:
        connection, self._connection = self._connection, None
        if connection is not None:
            connection.drop()

    async def _ping(self, connection: Connection) -> None:
        """Any response counts, also an error."""
        for kind in ("ping", "echo"):
            result, seconds = await self._call(connection, kind, PING, b"")
            if result is None or result.status is not None:
                self._record(kind, seconds, has_failed=result is None)
            if result is None or result.status is None:
                return

    async def _read(self, connection: Connection) -> None:
        if not self._may_read():
            return
        result, seconds = await self._call(connection, "read", MEMBER_LIST, LINEARIZABLE)
        if result is None or result.message is None:
            if result is None or (result.status and not result.error.endswith(NEEDS_USER)):
                self._record("read", seconds, has_failed=True)
            return
        with suppress(DecodeError):
            if (
                rpc.MemberListResponse.FromString(result.message).header.member_id
                == self._member_id
            ):
                self._record("read", seconds, has_failed=False)
                return
        self._found = MemberSample()  # a load balancer has chosen another member
        self._disconnect()

    async def _call(
        self, connection: Connection, kind: str, path: str, request: bytes
    ) -> tuple[CallResult | None, float]:
        """The result, or None after the timeout, and the duration in seconds."""
        key, sent_s = object(), time.monotonic()
        self._open[key] = kind, sent_s
        try:
            async with asyncio.timeout(TIMEOUT_S):
                result = await connection.request(path, request)
            return result, (result.at_ns or time.monotonic_ns()) / 1e9 - sent_s
        except TimeoutError:
            return None, TIMEOUT_S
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
