"""The proxy through which the user's programs reach a *target*, an etcd that others run.

The proxy refuses the writes that the user has not permitted. It has one port on loopback for each
member. The kernel chooses the ports: at etcd's usual one, any client of this machine would reach
the target by accident.

For a target with TLS, the proxy has certificates of its own, and demands one from each client.
Programs get these instead of the target's, and other users of this machine cannot borrow the
operator's certificate. Tokens and passwords are the program's own, and pass unchanged.
"""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import Final, NamedTuple, cast

from conclave.cluster.client.permission import Permission
from conclave.cluster.engine.proxy.grpc import GrpcProxy
from conclave.cluster.engine.proxy.http import HttpProxy
from conclave.cluster.engine.proxy.rules import REQUEST_BYTES_MAX, Rules
from conclave.cluster.engine.proxy.upstream import Upstream
from conclave.cluster.settings.tls import ClusterTls, prepare
from conclave.transport.http1 import Http1Protocol, Limits
from conclave.transport.sniff import protocol_of
from conclave.transport.tcp_socket import tcp_socket
from conclave.transport.tls import ClientFiles
from conclave.transport.tls.context import server_context

HOST: Final = "127.0.0.1"


class Route(NamedTuple):
    """The member to which a port of the proxy leads."""

    member: int
    endpoint: str


class Proxy:
    """The proxy of one target.

    Args:
        routes: by the names of the members.
        files: the certificates for the members; None = no TLS.
        directory: gets the proxy's own certificates.
        objection: as for `Rules`.
    """

    def __init__(
        self,
        routes: Mapping[str, Route],
        files: ClientFiles | None,
        directory: Path,
        permission: Permission,
        objection: Callable[[], str],
    ) -> None:
        self._routes = routes
        self._reserved = {name: _reserve() for name in routes}
        self._ports: dict[str, int] = {
            name: held.getsockname()[1] for name, held in self._reserved.items()
        }
        self._upstreams = {name: Upstream(each.endpoint, files) for name, each in routes.items()}
        own = ClusterTls() if files is None else ClusterTls(own=True, client_cert_auth=True)
        credentials = prepare(own, directory, "proxy", HOST)
        self.tls = credentials.document() if credentials else None
        """The certificate files for programs; None = no TLS."""
        self._context = server_context(credentials.server) if credentials else None
        urls = {each.member: self._url(name) for name, each in routes.items()}
        self.rules = Rules(permission, urls, objection)

    def endpoint(self, name: str) -> str:
        """Where programs connect to a member. It has a scheme if the target file writes one."""
        has_scheme = self._context is not None or "://" in self._routes[name].endpoint
        return self._url(name) if has_scheme else f"{HOST}:{self._ports[name]}"

    async def serve(self, name: str) -> None:
        """Accept connections until cancelled, which happens when the member's process ends. Until
        its next start, connections are refused, so that clients turn to another member."""
        upstream = self._upstreams[name]
        http = HttpProxy(upstream, self.rules)
        protocols = (
            partial(GrpcProxy, upstream, self.rules),
            partial(Http1Protocol, http.handle, Limits(body_bytes_max=REQUEST_BYTES_MAX)),
        )
        loop = asyncio.get_running_loop()
        server = await loop.create_server(
            partial(_Undecided, protocols),
            HOST,
            self._ports[name],
            ssl=self._context,
            reuse_port=True,
            backlog=socket.SOMAXCONN,
        )
        try:
            await loop.create_future()
        finally:
            server.close()

    def close(self) -> None:
        """Release the ports."""
        for held in self._reserved.values():
            held.close()

    def _url(self, name: str) -> str:
        return f"{'http' if self._context is None else 'https'}://{HOST}:{self._ports[name]}"


def _reserve() -> socket.socket:
    """Hold a free port, as `cluster.resources.ports` does: bound first, then shared."""
    held = tcp_socket(HOST)
    held.bind((HOST, 0))
    held.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEPORT, 1)
    return held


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
