"""Opens connections from the proxy to a member."""

from __future__ import annotations

import asyncio

from conclave.node.client.connection import Address, tls_context
from conclave.transport.http1_client import Http1Client
from conclave.transport.tls import ClientFiles


class Upstream:
    """One member. The program's own time limit ends an attempt to connect."""

    def __init__(self, endpoint: str, files: ClientFiles | None) -> None:
        self.address = Address.parse(endpoint)
        self._grpc = tls_context(files) if self.address.secure else None
        self._http = tls_context(files) if self.address.secure else None
        if self._http is not None:  # etcd expects the protocol of the handshake
            self._http.set_alpn_protocols(["http/1.1"])

    async def open_grpc(self, protocol: asyncio.Protocol) -> None:
        """Connect a protocol.

        Raises:
            OSError: the member does not accept the connection.
        """
        host, port, loop = self.address.host, self.address.port, asyncio.get_running_loop()
        await loop.create_connection(lambda: protocol, host, port, ssl=self._grpc)

    async def open_http(self) -> Http1Client:
        """Return a new connection. Raises like `open_grpc`."""
        host, port = self.address.host, self.address.port
        return Http1Client(*await asyncio.open_connection(host, port, ssl=self._http))
