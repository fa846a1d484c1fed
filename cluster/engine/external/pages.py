"""Reads the HTTP pages of one endpoint of an external etcd, such as /metrics."""

from __future__ import annotations

import asyncio
from typing import Final

from conclave.cluster.engine.observer import Tls
from conclave.node.client.connection import Address
from conclave.transport.http1_client import Answer, Http1Client, NotHttp

TIMEOUT_S: Final = 5.0
BYTES_MAX: Final = 16 << 20


class Pages:
    """Makes one request at a time. It keeps its connection, which saves the member a handshake,
    and makes a load balancer choose the same member again."""

    def __init__(self, endpoint: str, tls: Tls) -> None:
        self._host = endpoint.removeprefix("https://")
        self._address = Address.parse(endpoint)
        self._tls = tls
        self._client: Http1Client | None = None

    async def get(self, path: str) -> Answer:
        """Raises `OSError` if there is no complete response in time."""
        try:
            async with asyncio.timeout(TIMEOUT_S):
                return await self._get(await self._connected(), path)
        except BaseException:
            self.close()
            raise

    def close(self) -> None:
        """Close the connection. The next request opens a new one."""
        client, self._client = self._client, None
        if client is not None:
            client.close()

    async def _connected(self) -> Http1Client:
        if self._client is None or self._client.ended or not self._client.reuse():
            self.close()
            address = self._address
            context = self._tls.http if address.secure else None
            streams = await asyncio.open_connection(address.host, address.port, ssl=context)
            self._client = Http1Client(*streams)
        return self._client

    async def _get(self, client: Http1Client, path: str) -> Answer:
        status = await client.request("GET", path, {"Host": self._host, "User-Agent": "conclave"})
        body = bytearray()
        async for piece in client.content():
            body += piece
            if len(body) > BYTES_MAX:
                raise NotHttp(f"{path} is larger than {BYTES_MAX >> 20} MiB")
        return Answer(status, client.headers, bytes(body))
