"""One connection through the proxy: a service's socket, and a socket to the member.

    first bytes show the protocol ──► connect to the member ──► TLS handshake ──► calls

The member comes before the service's handshake, so a paused member hangs at the same step as
without the proxy. While one side does not read, nothing is read from the other. Both sockets end
together, except when the proxy itself ends a response of the API server (`redial`).
"""

from __future__ import annotations

import asyncio
import socket
import ssl
import struct
from collections.abc import Callable
from contextlib import suppress
from typing import Any, Final, cast

from conclave.cluster.model.trace import CONNECT, DISCONNECT, KUBERNETES, Outcome
from conclave.cluster.traffic.call import Origin
from conclave.cluster.traffic.chain.stages import Chain
from conclave.cluster.traffic.chain.traces import Exchange, now_ms
from conclave.cluster.traffic.contexts import ALPN, Contexts
from conclave.cluster.traffic.etcd_grpc import FROM_MEMBER, GrpcConnection
from conclave.cluster.traffic.etcd_json import JsonConnection
from conclave.cluster.traffic.kube_api import KubeConnection
from conclave.node.client.connection import Address, describe_error
from conclave.transport.grpc import GrpcClient
from conclave.transport.guest_network import is_program_here
from conclave.transport.sniff import protocol_of
from conclave.transport.tls.connection import TlsConnection
from conclave.transport.tls.context import (
    BadCertificate,
)
from conclave.transport.tls.names import common_name_of

IP_BIND_ADDRESS_NO_PORT: Final = 24
"""ip(7). The kernel then chooses the port at the connect, and can use those of closed sockets."""
HELLO_BYTES_MAX: Final = 64 << 10
DAY_S: Final = 86_400.0
NO_LINGER: Final = struct.pack("ii", 1, 0)
"""With this value of SO_LINGER, closing a socket resets its connection."""


class Connection(asyncio.Protocol):
    """The service's socket. It also schedules its own TLS handshake (`HandshakeScheduler`).

    Args:
        check: called if the member may have stopped listening.
    """

    def __init__(
        self,
        origin: Origin,
        chain: Chain,
        contexts: Contexts,
        check: Callable[[], None],
    ) -> None:
        self._origin = origin
        self._chain = chain
        self._contexts = contexts
        self._tls: ssl.SSLContext | None = None
        """For the service's handshake."""
        self._check = check
        self.member_name = origin.member.name
        self._is_silent = False
        """The service has connected, and its protocol is not known yet."""
        self._first = b""
        self._dialling: asyncio.Task[None] | None = None
        self._opening: Exchange | None = None
        """The record `connect`, until its outcome is known."""
        self._is_open = False
        self._service_reads = self._member_reads = True
        self._is_guest = False
        """The service runs in a container, or on another machine."""
        self._member: asyncio.Transport | None = None
        self._member_paused = False
        self._calls: GrpcConnection | JsonConnection | KubeConnection | None = None
        self._above = asyncio.Protocol()
        """Gets the service's bytes: `_calls`, or TLS in front of it."""

    # The service's socket.

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._service = cast(asyncio.Transport, transport)
        client, here = (transport.get_extra_info(name) for name in ("peername", "sockname"))
        if not (client and here):  # it was reset
            self._service.abort()
            return
        self._is_guest, self._is_silent = not is_program_here(client[0], here[0]), True
        with suppress(BadCertificate):  # `_dial` records it
            self._tls = self._contexts.server(self._origin.member)

    def close_if_silent(self) -> None:
        """The member has exited. Other connections notice that on their own socket to it."""
        if self._is_silent:
            self._service.close()

    def data_received(self, data: bytes) -> None:
        """Pass bytes on, or keep them until the member is connected."""
        if self._calls is not None:
            self._above.data_received(data)
            return
        self._first += data
        if self._dialling is not None:
            if len(self._first) > HELLO_BYTES_MAX:
                self._service.pause_reading()
        elif protocol := self._protocol():
            self._origin.protocol, self._is_silent = protocol, False
            self._opening = self._chain.traces.begin(self._origin, lambda: _fields(CONNECT))
            self._dialling = asyncio.create_task(self._dial())

    def eof_received(self) -> bool | None:
        """A client of HTTP may close its sending side, and still wait for the response."""
        if self._calls is None and self._dialling is not None and self._tls is None:
            self._dialling.add_done_callback(self._pass_eof_on)
            return True
        return self._above.eof_received()

    def connection_lost(self, exc: Exception | None) -> None:
        """Close the member's socket, after the requests that were written to it."""
        if self._dialling is not None:
            self._dialling.cancel()
        self._above.connection_lost(exc)
        self._record_opening("cancelled", "")
        self._record_end("ok", "by the service")
        if self._member is not None:
            self._member.close()

    def pause_writing(self) -> None:
        """The service reads slowly. The proxy's own responses would pile up too."""
        self._service_reads = False
        self._regulate()
        self._above.pause_writing()

    def resume_writing(self) -> None:
        """The service has caught up."""
        self._service_reads = True
        self._regulate()
        self._above.resume_writing()

    def _pass_eof_on(self, _: object) -> None:
        if not self._above.eof_received():
            self._service.close()

    def _protocol(self) -> str:
        """Return `Origin.protocol`; "" = more bytes are needed."""
        if self._origin.member.plane:
            return KUBERNETES
        kind, context = protocol_of(self._first), self._tls
        if kind == "tls" and context is not None and len(self._first) <= HELLO_BYTES_MAX:
            return _protocol_in_hello(context, self._first)
        return {"unknown-yet": "", "http2": "grpc"}.get(kind, "http")

    # The member's socket.

    async def _dial(self) -> None:
        origin, address = self._origin, Address.parse(self._origin.member.endpoint)
        try:
            self._tls = self._tls or self._contexts.server(origin.member)
            if protocol_of(self._first) == "tls" and self._tls is None:
                self._fail("the service uses TLS, but the cluster does not")
                return
            context = None
            if address.secure:
                context, origin.proxy_user = self._contexts.client(origin)
            self._socket = MemberSocket(self)
            await connect(self._socket, address, origin.source, context)
        except ConnectionRefusedError:
            self._fail(f"{self._origin.member.name} refused the connection")
        except OSError as error:
            self._fail(describe_error(error) or f"{self._origin.member.name} closed the connection")
        except BadCertificate as error:
            self._fail(str(error))

    def _fail(self, reason: str) -> None:
        self.check_member()
        self._record_opening("error", reason)
        self._service.abort()

    def member_connected(self, member: asyncio.Transport) -> None:
        """Begin to read the service's bytes."""
        origin, chain, context = self._origin, self._chain, self._tls
        address, self._member = Address.parse(origin.member.endpoint), member
        if self._service.is_closing():
            member.close()
            return
        if isinstance(self._calls, KubeConnection):
            self._calls.member_replaced(member)
            self._regulate()
            return
        if origin.protocol == KUBERNETES:
            self._calls = KubeConnection(origin, chain, member, str(address), self)
        elif origin.protocol == "grpc":
            client = GrpcClient(
                str(address), secure=address.secure, limits=FROM_MEMBER, reports_frames=True
            )
            self._calls = GrpcConnection(origin, chain, member, client, self)
        else:
            api_only = chain.guard is not None or self._is_guest
            self._calls = JsonConnection(
                origin, chain, member, str(address), self, api_only=api_only
            )
        self._above = self._calls if context is None else TlsConnection(context, self._calls, self)
        self._above.connection_made(self._service)
        if context is None:
            self.succeeded()
        first, self._first = self._first, b""
        self._regulate()
        self._above.data_received(first)

    def member_sent(self, data: bytes) -> None:
        """Pass bytes on."""
        if self._calls is not None:
            self._calls.member_sent(data)

    def check_member(self) -> None:
        """Close the member's ports if it has exited."""
        self._check()

    def member_lost(self, error: Exception | None) -> None:
        """End the calls, and the service's socket. A reset is passed on."""
        name = self.member_name
        if not self._service.is_closing():
            self.check_member()
            if isinstance(error, ConnectionError):
                own = self._service.get_extra_info("socket")
                own.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, NO_LINGER)
        self._record_opening("error", f"{name} closed the connection")
        self._record_end("broken", f"by {name}")
        if self._calls is not None:
            self._calls.member_lost(f"{name} closed the connection")

    def member_reads(self, *, reads: bool) -> None:
        """Read from the service only while the member takes the bytes."""
        self._member_reads = reads
        self._regulate()

    def pause_member(self, paused: bool, /) -> None:
        """Stop or resume reading from the member, for a stage that holds its response."""
        self._member_paused = paused
        self._regulate()

    def redial(self) -> None:
        """Close the member's socket unnoticed by the service, and connect again."""
        if self._service.is_closing() or self._member is None:
            return
        self._socket.detach()
        self._member.abort()
        self._member, self._member_reads, self._member_paused = None, True, False
        self._dialling = asyncio.create_task(self._dial())

    def _regulate(self) -> None:
        _read_from(self._member, wanted=self._service_reads and not self._member_paused)
        _read_from(self._service, wanted=self._service_reads and self._member_reads)

    # The handshake with the service.

    def admit(self, callback: Callable[[], None], *, begun: bool) -> None:
        """Go on with the handshake at once."""
        callback()

    def succeeded(self) -> None:
        """The connection is open."""
        if isinstance(self._above, TlsConnection):
            self._origin.user = common_name_of(self._above.get_extra_info("peercert"))
        self._is_open = True
        self._record_opening("ok", "")

    def failed(self, connection: TlsConnection, cause: str, detail: str) -> None:
        """Record why the handshake has failed."""
        self._record_opening("error", f"TLS: {cause} ({detail})")

    # The trace.

    def _record_opening(self, outcome: Outcome, text: str) -> None:
        if self._opening is not None:
            self._chain.traces.end(self._opening, now_ms(), outcome, response=text)
            self._opening = None

    def _record_end(self, outcome: Outcome, text: str) -> None:
        if self._is_open:
            self._is_open = False
            fields = _fields(DISCONNECT)
            self._chain.traces.add(self._origin, now_ms(), outcome, response=text, **fields)


class MemberSocket(asyncio.Protocol):
    """The member's socket. It tells its `Connection` what happens."""

    def __init__(self, connection: Connection) -> None:
        self._connection: Connection | None = connection

    def detach(self) -> None:
        """Tell nothing more."""
        self._connection = None

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        if self._connection is not None:
            self._connection.member_connected(cast(asyncio.Transport, transport))

    def data_received(self, data: bytes) -> None:
        if self._connection is not None:
            self._connection.member_sent(data)

    def connection_lost(self, exc: Exception | None) -> None:
        connection, self._connection = self._connection, None
        if connection is not None:
            connection.member_lost(exc)

    def pause_writing(self) -> None:
        if self._connection is not None:
            self._connection.member_reads(reads=False)

    def resume_writing(self) -> None:
        if self._connection is not None:
            self._connection.member_reads(reads=True)


async def connect(
    protocol: asyncio.Protocol, address: Address, source: str, context: ssl.SSLContext | None
) -> asyncio.Transport:
    """Connect from a source address; "" = any. The attempt has no time limit of its own.

    Raises:
        OSError: it failed.
    """
    loop = asyncio.get_running_loop()
    tls: dict[str, Any] = {}
    if context is not None:
        tls = {"ssl": context, "server_hostname": address.host, "ssl_handshake_timeout": DAY_S}
    if not source:
        made, _ = await loop.create_connection(lambda: protocol, address.host, address.port, **tls)
        return made
    with socket.socket() as bound:
        bound.setblocking(False)
        with suppress(OSError):  # some container runtimes have a kernel of their own
            bound.setsockopt(socket.IPPROTO_IP, IP_BIND_ADDRESS_NO_PORT, 1)
        bound.bind((source, 0))
        await loop.sock_connect(bound, (address.host, address.port))
        connected = bound.dup()
    made, _ = await loop.create_connection(lambda: protocol, sock=connected, **tls)
    return made


def _protocol_in_hello(context: ssl.SSLContext, hello: bytes) -> str:
    """Return the protocol on which a TLS handshake would agree; "" = the hello is incomplete."""
    incoming, outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
    incoming.write(hello)
    trial = context.wrap_bio(incoming, outgoing, server_side=True)
    try:
        trial.do_handshake()
    except ssl.SSLWantReadError:
        if not outgoing.pending:
            return ""
    except ssl.SSLError:
        pass  # the real handshake reports it
    return "grpc" if trial.selected_alpn_protocol() == ALPN["grpc"] else "http"


def _read_from(transport: asyncio.Transport | None, *, wanted: bool) -> None:
    if transport is not None and not transport.is_closing():
        (transport.resume_reading if wanted else transport.pause_reading)()


def _fields(verb: str) -> dict[str, Any]:
    return {"verb": verb, "key": ""}
