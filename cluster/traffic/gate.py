"""Admits the clients of the proxy and of the relay by the rules of a node's port.

A member takes each connection of these processes for one of the cluster's owner, so they check the
client in its place. Only the member knows whether authentication is enabled. It is asked while a
client depends on that.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from contextlib import suppress
from typing import Final, NamedTuple, cast

from conclave.cluster.model.errors import USER_NAME_EMPTY
from conclave.cluster.probes.tasks import Tasks
from conclave.node.access.audience import Audience, Objection
from conclave.node.access.refusal import Note, Refusals
from conclave.node.client.async_connection import AsyncConnection, parse_endpoints
from conclave.node.client.connection import ClientError
from conclave.node.proto import rpc
from conclave.transport.tls import ClientFiles

CHECK_S: Final = 0.1
"""Time between two requests to a member, and so the delay until `auth disable` takes effect."""
RESPONSE_S: Final = 2.0
WAITING_MAX: Final = 256
"""Clients that may wait for a member's response."""
RANGE: Final = "/etcdserverpb.KV/Range"
READ: Final = rpc.RangeRequest(key=b"health", count_only=True, serializable=True)


class Rules(NamedTuple):
    """The rules of one port."""

    audience: Audience
    note: Note
    member: str = ""
    """The endpoint that knows about authentication; "" = users admit no client."""
    tls: ClientFiles | None = None


class Gate:
    """The admission to all ports of one process."""

    def __init__(self) -> None:
        self._refusals = Refusals()
        self._tasks = Tasks()
        self._checks: dict[str, asyncio.Task[bool | None]] = {}
        """The recent request to each member."""
        self._waiting = 0

    def protocol(
        self, rules: Rules, accept: Callable[[], asyncio.BaseProtocol]
    ) -> asyncio.Protocol:
        """The protocol of a new connection. If it is admitted, that of `accept` takes over."""

        def check(arrival: _Arrival) -> None:
            objection = rules.audience.objection(arrival.connection)
            if objection is None:
                arrival.hand_over(accept())
            elif objection.ends_with_users and rules.member and self._waiting < WAITING_MAX:
                self._waiting += 1
                self._tasks.spawn(self._follow_users(arrival, rules, objection, accept))
            else:
                self._refusals.refuse(arrival.connection, objection, rules.note)

        return _Arrival(check)

    async def _follow_users(
        self,
        arrival: _Arrival,
        rules: Rules,
        objection: Objection,
        accept: Callable[[], asyncio.BaseProtocol],
    ) -> None:
        """Serve a client for as long as authentication is enabled."""
        connection, has_users = arrival.connection, await self._has_users(rules)
        self._waiting -= 1
        if connection.is_closing():
            return
        connection.resume_reading()
        if not has_users:
            self._refusals.refuse(connection, objection, rules.note, arrival.first)
            return
        arrival.hand_over(accept())
        while not connection.is_closing():
            await asyncio.sleep(CHECK_S)
            if await self._has_users(rules) is False:
                rules.note(connection, objection.cause, objection.text)
                connection.abort()

    async def _has_users(self, rules: Rules) -> bool | None:
        if (check := self._checks.get(rules.member)) is None:
            check = self._checks[rules.member] = self._tasks.spawn(_requires_user(rules))
            later = asyncio.get_running_loop().call_later
            check.add_done_callback(lambda _: later(CHECK_S / 2, self._checks.pop, rules.member))
        return await asyncio.shield(check)


class _Arrival(asyncio.Protocol):
    """A connection until it is admitted or refused."""

    def __init__(self, check: Callable[[_Arrival], None]) -> None:
        self._check = check
        self.first = b""

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.connection = cast(asyncio.Transport, transport)
        self._check(self)

    def data_received(self, data: bytes) -> None:
        self.first += data
        self.connection.pause_reading()

    def hand_over(self, protocol: asyncio.BaseProtocol) -> None:
        self.connection.set_protocol(protocol)
        protocol.connection_made(self.connection)
        if self.first:
            cast(asyncio.Protocol, protocol).data_received(self.first)


async def _requires_user(rules: Rules) -> bool | None:
    """Whether a member refuses a read without a user; None = it does not say."""
    with suppress(OSError, ClientError):
        connection = AsyncConnection(*parse_endpoints([rules.member], rules.tls))
        try:
            async with asyncio.timeout(RESPONSE_S):
                await connection.connect()
                result = await connection.request(RANGE, READ.SerializeToString())
        finally:
            connection.drop()
        if result.status is not None:
            return result.error.endswith(USER_NAME_EMPTY)
    return None
