"""Clients that grant a lease with a key, keep it alive, and revoke it or let it expire."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from typing import Final

from conclave.tools.check.history import (
    LeaseGrant,
    LeaseKeepAlive,
    LeaseResponse,
    LeaseRevoke,
    LeaseTimeToLive,
    Put,
    Range,
)
from conclave.tools.drill.probe.connection import ProbeConnection
from conclave.tools.drill.probe.operations import RequestGenerator
from conclave.tools.drill.probe.recorder import Recorder

TTL_S: Final = 2
"""etcd may grant more, because a lease has to outlive an election."""
RENEWALS: Final = 3


class LeaseClient:
    """A client that uses one lease after the other. Each of `ids` is used once."""

    def __init__(
        self,
        name: str,
        connection: ProbeConnection,
        recorder: Recorder,
        ids: Iterator[int],
        mix: RequestGenerator,
    ) -> None:
        self._name = name
        self._connection = connection
        self._recorder = recorder
        self._ids = ids
        self._mix = mix

    async def run(self) -> None:
        """Use leases until cancelled."""
        await self._connection.ready()
        for number, lease in enumerate(self._ids):
            granted = await self._recorder.request(
                self._name, self._connection, LeaseGrant(lease, TTL_S)
            )
            if isinstance(granted.response, LeaseResponse):
                await self._use_lease(lease, granted.response.ttl, revoke=number % 2 == 0)
            else:
                await asyncio.sleep(TTL_S / 4)

    async def _use_lease(self, lease: int, ttl: int, *, revoke: bool) -> None:
        key = b"%slease%d" % (self._mix.prefix, lease)
        await self._recorder.request(
            self._name, self._connection, Put(key, self._mix.value(), lease)
        )
        for _ in range(RENEWALS):
            await asyncio.sleep(ttl / 3)
            await self._recorder.request(self._name, self._connection, LeaseKeepAlive(lease))
        await self._recorder.request(self._name, self._connection, LeaseTimeToLive(lease))
        if revoke:
            await self._recorder.request(self._name, self._connection, LeaseRevoke(lease))
        else:
            await asyncio.sleep(ttl * 1.5)
        await self._recorder.request(self._name, self._connection, Range(key))
