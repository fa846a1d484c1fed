"""Reads the HTTP pages of one endpoint, such as /metrics."""

from __future__ import annotations

import asyncio
from typing import Final

from conclave.cluster.observe.tls import Tls
from conclave.node.client.connection import Address
from conclave.node.client.http import authority
from conclave.transport.http1_client import Answer, Http1Client, NotHttp

TIMEOUT_S: Final = 5.0
BYTES_MAX: Final = 16 << 20


class Pages:
    """Keeps one connection for each page. That saves the member a handshake, makes a load balancer
    choose the same member again, and lets no page wait for another."""

    def __init__(self, address: Address, tls: Tls | None) -> None:
        self._address = address
        self._tls = tls
        self._idle: dict[str, Http1Client] = {}
        """The connections without an open request, by the path of their last one."""

    async def get(self, path: str) -> Answer:
        """Raises `OSError` if there is no complete response in time."""
        async with asyncio.timeout(TIMEOUT_S):
            client = self._reuse(path) or await self._connect()
            try:
                answer = await self._get(client, path)
            except BaseException:
                client.close()
                raise
        if self._idle.setdefault(path, client) is not client:
            client.close()
        return answer

    def close(self) -> None:
        """Close the idle connections. The next request opens a new one."""
        while self._idle:
            self._idle.popitem()[1].close()

    def _reuse(self, path: str) -> Http1Client | None:
        client = self._idle.pop(path, None)
        if client is not None and (client.ended or not client.reuse()):
            client.close()
            return None
        return client

    async def _connect(self) -> Http1Client:
        address = self._address
        context = self._tls.http if self._tls and address.secure else None
        return Http1Client(*await asyncio.open_connection(address.host, address.port, ssl=context))

    async def _get(self, client: Http1Client, path: str) -> Answer:
        headers = {"Host": authority(self._address), "User-Agent": "conclave"}
        status = await client.request("GET", path, headers)
        body = bytearray()
        async for piece in client.content():
            body += piece
            if len(body) > BYTES_MAX:
                raise NotHttp(f"{path} is larger than {BYTES_MAX >> 20} MiB")
        return Answer(status, client.headers, bytes(body))
