"""The ports of the proxy: one for each member, on loopback.

For a target with TLS, the proxy has certificates of its own, and demands one from each client.
Programs get these instead of the target's, and other users of this machine cannot borrow the
operator's certificate. Tokens and passwords are the program's own, and pass unchanged.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from pathlib import Path
from socket import SOMAXCONN
from typing import NamedTuple, cast

from conclave.cluster.client.permission import Permission
from conclave.cluster.engine.proxy.grpc import GrpcProxy
from conclave.cluster.engine.proxy.http import HttpProxy
from conclave.cluster.engine.proxy.rules import REQUEST_BYTES_MAX, Rules
from conclave.cluster.engine.proxy.upstream import Upstream
from conclave.cluster.settings.tls import ClusterTls, prepare
from conclave.transport.http1 import Http1Protocol, Limits
from conclave.transport.sniff import protocol_of
from conclave.transport.tls import ClientFiles
from conclave.transport.tls.context import server_context


class Route(NamedTuple):
    """A port of the proxy, and the member to which it leads."""

    port: int
    member: int
    endpoint: str


class Proxy:
    """The proxy of one target.

    Args:
        routes: by the names of the members. Their ports are reserved at `host`.
        files: the certificates for the members; None = no TLS.
        directory: gets the proxy's own certificates.
        objection: as for `Rules`.
    """

    def __init__(
        self,
        host: str,
        routes: Mapping[str, Route],
        files: ClientFiles | None,
        directory: Path,
        permission: Permission,
        objection: Callable[[], str],
    ) -> None:
        self._host = host
        self._routes = routes
        self._upstreams = {name: Upstream(each.endpoint, files) for name, each in routes.items()}
        own = ClusterTls() if files is None else ClusterTls(own=True, client_cert_auth=True)
        credentials = prepare(own, directory, "proxy", host)
        self.tls = credentials.document() if credentials else None
        """The certificate files for programs; None = no TLS."""
        self._context = server_context(credentials.server) if credentials else None
        urls = {each.member: self._url(each) for each in routes.values()}
        self.rules = Rules(permission, urls, objection)

    def endpoint(self, name: str) -> str:
        """Where programs connect to a member. It has a scheme if the target file writes one."""
        route = self._routes[name]
        has_scheme = self._context is not None or "://" in route.endpoint
        return self._url(route) if has_scheme else f"{self._host}:{route.port}"

    async def serve(self, name: str) -> None:
        """Accept connections for one life of a member, until cancelled. Between two lives they are
        refused, so that clients turn to another member."""
        upstream = self._upstreams[name]
        http = HttpProxy(upstream, self.rules)
        protocols = (
            partial(GrpcProxy, upstream, self.rules),
            partial(Http1Protocol, http.handle, Limits(body_bytes_max=REQUEST_BYTES_MAX)),
        )
        loop = asyncio.get_running_loop()
        server = await loop.create_server(
            partial(_Undecided, protocols),
            self._host,
            self._routes[name].port,
            ssl=self._context,
            reuse_port=True,
            backlog=SOMAXCONN,
        )
        try:
            await loop.create_future()
        finally:
            server.close()

    def _url(self, route: Route) -> str:
        return f"{'http' if self._context is None else 'https'}://{self._host}:{route.port}"


class _Undecided(asyncio.Protocol):
    """A connection until its first bytes show the protocol: gRPC, or HTTP/1.1."""

    def __init__(self, protocols: Sequence[Callable[[], asyncio.Protocol]]) -> None:
        self._grpc, self._http = protocols
        self._first = b""

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.Transport, transport)

    def data_received(self, data: bytes) -> None:
        self._first += data
        if (kind := protocol_of(self._first)) != "unknown-yet":
            protocol = self._grpc() if kind == "http2" else self._http()
            self._transport.set_protocol(protocol)
            protocol.connection_made(self._transport)
            protocol.data_received(self._first)
