"""The client port: accepts TCP connections and serves gRPC and plain HTTP on the same port.

    accept ──► TLS, if configured ──► first bytes ──"PRI " (HTTP/2)──► GrpcConnection
                                           └──────anything else──────► HttpConnection

- **TLS.** With certificates, every client has to speak TLS. Without them, none may. A client that
  does otherwise is disconnected, as in etcd. On a socket with `tls_optional`, the first byte
  decides.
- **Access.** Each socket has an audience (`node.access.audience`), which is checked first.
- **Plain HTTP** is loaded with its first client, because it adds a quarter to a member's start
  time.
- **Writes.** The member's loop calls `flush` at the end of each *turn*, one round over its input,
  so that all answers to one client leave in one write. Without a turn, a callback of the event loop
  flushes.
- **Deadlines** are checked ten times a second. Calls without a deadline cost nothing.
"""

from __future__ import annotations

import asyncio
import contextlib
import random
import resource
import socket
import sys
from collections.abc import Callable, Collection, Sequence
from dataclasses import dataclass, replace
from functools import partial
from importlib import import_module
from types import ModuleType
from typing import TYPE_CHECKING, cast

from conclave.node.access.audience import EVERYONE, Audience, Objection
from conclave.node.access.refusal import Refusals
from conclave.node.api.call import Call, StreamCall
from conclave.node.api.connection import GrpcConnection
from conclave.node.api.dispatch import OpenStreams
from conclave.node.api.errors import DEADLINE_EXCEEDED, STOPPED
from conclave.node.api.handshake import (
    HandshakeQueue,
    Log,
    RefusedClients,
    ServerCertificates,
    no_log,
)
from conclave.node.api.intake import Intake
from conclave.node.api.member import Member
from conclave.node.api.service import Services
from conclave.node.api.work_queue import WorkQueue
from conclave.node.kernel import open_files_max
from conclave.node.machine.steps import Steps
from conclave.transport.exit_order import ExitOrder
from conclave.transport.grpc import Status
from conclave.transport.sniff import protocol_of
from conclave.transport.tls.connection import TlsConnection
from conclave.transport.tls.names import common_name_of

if TYPE_CHECKING:
    from conclave.node.api.http import HttpConnection, HttpEndpoints

BACKLOG = 512
"""Connections that may wait to be accepted."""
SWEEP_SECONDS = 0.1
KEEP_ALIVE_SECONDS = 1.0
"""How often idle gRPC connections are checked."""
TCP_KEEP_ALIVE_SECONDS = 15
"""TCP keep-alive: idle time before the first probe, and between probes, as in Go."""
READ_SECONDS = 0.005
"""Time for reads in one pass of the event loop. More would delay heartbeats, and the leader would
be replaced."""
WORK_SECONDS = 0.005
"""Time for long work in one pass: streams of keys, counts, checksums, backups."""
SNIFF_SECONDS = 10.0
"""Time for a client to send its first bytes, including the TLS handshake."""
TLS_IN_PLAIN = "tls in plain text"
HTTP_NOT_LOADED = "http not loaded"
TOO_MANY = "too many connections"
FULL_SECONDS = 1.0
"""A port counts as full for at least this time after a refusal, because a client may take the room
of each one that leaves."""
UNREAD_SECONDS = 120.0
"""Time after which an HTTP/1.1 client that does not read its answer is disconnected, because the
answer is kept in memory. A client without an unread answer may stay idle until its descriptor is
needed, as in etcd."""
RESERVED_DESCRIPTORS = 256
"""File descriptors reserved for database files and peers, because a member without them cannot
write and exits. The reserve is a quarter of the limit if that is more, and at most half of it."""


def client_descriptors() -> int:
    """File descriptors that client connections may use: at least half of this process's limit."""
    limit = open_files_max()
    if limit == resource.RLIM_INFINITY:
        return sys.maxsize
    return max(limit - max(RESERVED_DESCRIPTORS, limit // 4), limit // 2)


@dataclass(frozen=True, slots=True)
class ListeningSocket:
    """A listening socket and the clients that it accepts."""

    socket: socket.socket
    secure: bool
    """Clients have to speak TLS."""
    metrics_only: bool = False
    """Clients get /metrics and the health endpoints only."""
    audience: Audience = EVERYONE
    after_users: bool = False
    """Clients wait in the socket's queue until authentication is enabled for the first time."""
    tls_optional: bool = False
    """Clients may speak TLS, although the socket is not `secure`."""
    refused_protocol: str = ""
    """Clients of this protocol, "http1" or "http2", are disconnected; "" = both are served."""


class ClientPort:
    """Accepts clients and serves one member to them."""

    def __init__(
        self,
        member: Member,
        rng: random.Random | None = None,
        *,
        certificates: ServerCertificates | None = None,
        log: Log | None = None,
        page_origins: Collection[str] | None = None,
    ) -> None:
        """Build the services of a member. `start` begins to listen.

        Args:
            certificates: for TLS; None = plain text.
            log: receives a line for refused clients.
            page_origins: web pages that may send requests, in addition to those on loopback;
                None = those of the setting `cors`.
        """
        self.member = member
        self._log = log or no_log
        self.refusals = RefusedClients(self._log, member.now)
        self.handshakes = HandshakeQueue(self.refusals, member.now, self._call_soon)
        self.page_origins = page_origins
        self._certificates = certificates
        self._work = WorkQueue(WORK_SECONDS, member.now, self._call_soon)
        self.intake = Intake(member.now, self._call_soon)
        self.services = Services(member, rng or random.SystemRandom())
        self.streams = OpenStreams(member)
        self.timed: set[Call | StreamCall] = set()
        """Calls with a deadline."""
        self.writes = 0
        """Writes to gRPC sockets, for metrics."""
        self.refused = 0
        """Clients disconnected because there were too many."""
        self.full_at = 0
        """The limit of connections, from a refusal until there is room again; otherwise 0."""
        self._full_until = 0.0
        self._http: HttpEndpoints | None = None
        self._waiting_http: list[WaitingHttpClient] = []
        """Clients of plain HTTP that wait while its modules are loaded."""
        self._servers: list[asyncio.Server] = []
        self._exit_order = ExitOrder()
        self._opening: list[asyncio.Task[None]] = []
        self._loop: asyncio.AbstractEventLoop | None = None
        self._sweeper: asyncio.TimerHandle | None = None
        self._transports: set[asyncio.Transport] = set()
        self._metrics_clients: set[asyncio.Transport] = set()
        """Connections that may only see metrics."""
        self._needing_users: dict[asyncio.Transport, Objection] = {}
        """Connections that are admitted only while authentication is enabled."""
        self._unwanted = Refusals()
        self._grpc_connections: set[GrpcConnection] = set()
        self._http_connections: set[HttpConnection] = set()
        self._sniffing: dict[asyncio.Transport, float] = {}
        """Connections whose protocol is not known yet, with the deadline for their first bytes."""
        self._to_flush: list[Callable[[], None]] = []
        self._flush_due = False
        self._reads_end = 0.0
        self._keep_alive_at = 0.0
        self._closing = False
        self._all_disconnected = asyncio.Event()

    @property
    def connections(self) -> int:
        """Number of connected clients."""
        return len(self._transports)

    @property
    def open_calls(self) -> int:
        """gRPC calls that have not ended, including streams."""
        return sum(connection.grpc.open_calls for connection in self._grpc_connections)

    async def start(self, listening_sockets: Sequence[ListeningSocket]) -> int:
        """Listen on bound sockets. Returns the port of the first; 0 for a unix socket.

        Raises:
            OSError: another socket listens at one of the addresses.
        """
        self._loop = asyncio.get_running_loop()
        for listener in listening_sockets:
            if listener.after_users:
                self._opening.append(self._loop.create_task(self._listen(listener)))
            else:
                await self._listen(listener)
        first = listening_sockets[0].socket
        return 0 if first.family == socket.AF_UNIX else int(first.getsockname()[1])

    async def _listen(self, listener: ListeningSocket) -> None:
        while listener.after_users and not self.member.machine.auth.enabled:
            await asyncio.sleep(SWEEP_SECONDS)
        loop = asyncio.get_running_loop()
        is_unix = listener.socket.family == socket.AF_UNIX
        serve = loop.create_unix_server if is_unix else loop.create_server
        new_client = partial(self._create_protocol, listener)
        self._add_server(await serve(new_client, sock=listener.socket, backlog=BACKLOG))

    def _add_server(self, server: asyncio.Server) -> None:
        self._servers.append(server)
        for listener in server.sockets:
            self._exit_order.add_listener(listener.fileno())
            if listener.family != socket.AF_UNIX:
                # Keep-alive finds clients whose host has disappeared. Connections inherit it.
                listener.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
                listener.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPIDLE, TCP_KEEP_ALIVE_SECONDS)
                listener.setsockopt(
                    socket.IPPROTO_TCP, socket.TCP_KEEPINTVL, TCP_KEEP_ALIVE_SECONDS
                )

    def flush(self) -> None:
        """Write the answers of this turn, with one write for each connection."""
        queued, self._to_flush = self._to_flush, []
        for flush in queued:
            flush()
        if self._needing_users and not self.member.machine.auth.enabled:
            self._disconnect_without_users()

    async def close(self, grace: float) -> None:
        """Stop: refuse new clients and calls, and end streams and waits for locks. Wait up to
        `grace` seconds for the other calls, then disconnect."""
        self._closing = True
        for task in self._opening:
            task.cancel()
        self._exit_order.close()
        for server in self._servers:
            server.close()
        for client in list(self._http_connections):
            client.finish()
        self.services.stop()
        self.streams.stop()
        for connection in list(self._grpc_connections):
            connection.drain(STOPPED)
        grpc, plain = (
            {each.transport for each in kind}
            for kind in (self._grpc_connections, self._http_connections)
        )
        for transport in self._transports - grpc - plain:
            transport.close()
        self.flush()
        if self._transports:
            with contextlib.suppress(TimeoutError):
                await asyncio.wait_for(self._all_disconnected.wait(), grace)
        if self._sweeper is not None:
            self._sweeper.cancel()
        for transport in list(self._transports):
            transport.abort()

    # Called by the connections.

    def accept(self, transport: asyncio.Transport, listener: ListeningSocket) -> bool:
        """Register a new client. Returns False if it was refused: it is not in the socket's
        audience, or there are too many."""
        objection = listener.audience.objection(transport)
        if objection and not (objection.ends_with_users and self.member.machine.auth.enabled):
            self._unwanted.refuse(transport, objection, self.refusals.note)
            return False
        limit = self._connections_max()
        if len(self._transports) >= limit:
            self._evict_idle_client()
        if self._closing or len(self._transports) >= limit:
            self.refused += 1
            if not self._closing:
                self._note_full(transport, limit)
            transport.abort()
            return False
        self._transports.add(transport)
        if self._sweeper is None and self._loop is not None:
            self._sweeper = self._loop.call_later(SWEEP_SECONDS, self._sweep)
        client: socket.socket | None = transport.get_extra_info("socket")
        if client is not None:
            self._exit_order.add_connection(client.fileno())
        if objection:
            self._needing_users[transport] = objection
        if listener.metrics_only:
            self._metrics_clients.add(transport)
        self._sniffing[transport] = self.member.now() + SNIFF_SECONDS
        return True

    def _connections_max(self) -> int:
        return min(self.member.limits.connections_max, client_descriptors())

    def _note_full(self, refused: asyncio.Transport, limit: int) -> None:
        text = f"limit of {limit} client connections reached; stop the client that holds them"
        if limit < self.member.limits.connections_max:
            text += f", or raise the hard limit of {open_files_max()} open files"
        self.refusals.note(refused, TOO_MANY, text)
        if not self.full_at:
            self.later(SWEEP_SECONDS, self._check_room)
        self.full_at, self._full_until = limit, self.member.now() + FULL_SECONDS

    def _check_room(self) -> None:
        has_room = self.connections < self._connections_max() or any(
            not plain.busy for plain in self._http_connections
        )
        if has_room and self.member.now() >= self._full_until:
            self.full_at = 0
            self._log("client.accepted_again", connections=self.connections)
        else:
            self.later(SWEEP_SECONDS, self._check_room)

    def _disconnect_without_users(self) -> None:
        """Authentication was disabled, so the clients that it has admitted lose their access."""
        clients, self._needing_users = self._needing_users, {}
        for transport, objection in clients.items():
            self.refusals.note(transport, objection.cause, objection.text)
            transport.abort()

    def _evict_idle_client(self) -> None:
        """Disconnect the HTTP/1.1 client that has been idle for longest, if there is one."""
        idle = [plain for plain in self._http_connections if not plain.busy]
        if idle:
            longest = min(idle, key=lambda plain: plain.active_at)
            longest.transport.abort()
            self.forget_client(longest.transport, longest)

    def attach_protocol(
        self, transport: asyncio.Transport, first_bytes: bytes, *, http2: bool
    ) -> None:
        """Hand a connection to the protocol that its first bytes show."""
        self._sniffing.pop(transport, None)
        if http2 and transport in self._metrics_clients:
            transport.close()  # this listener serves metrics only
        elif http2:
            connection = GrpcConnection(self, transport, self._common_name(transport))
            self._grpc_connections.add(connection)
            transport.set_protocol(connection)
            connection.data_received(first_bytes)
        elif self._http is not None:
            self._attach_http(self._http, transport, first_bytes)
        else:
            if not self._waiting_http and self._loop is not None:
                # Load in a thread, so that heartbeats are not delayed.
                loading = self._loop.run_in_executor(None, import_module, "conclave.node.api.http")
                loading.add_done_callback(self._on_http_loaded)
            waiting = WaitingHttpClient(self, transport, first_bytes)
            transport.set_protocol(waiting)
            transport.pause_reading()
            self._waiting_http.append(waiting)

    def _attach_http(
        self, http: HttpEndpoints, transport: asyncio.Transport, first_bytes: bytes
    ) -> HttpConnection:
        name, metrics_only = self._common_name(transport), transport in self._metrics_clients
        secure = isinstance(transport, TlsConnection)
        plain = http.connect(
            transport, name, self.forget_client, secure=secure, metrics_only=metrics_only
        )
        self._http_connections.add(plain)
        transport.set_protocol(plain)
        plain.connection_made(transport)
        plain.feed_initial(first_bytes)
        return plain

    def _on_http_loaded(self, loading: asyncio.Future[ModuleType]) -> None:
        waiting, self._waiting_http = self._waiting_http, []
        if error := loading.exception():  # the next HTTP client starts another attempt
            for each in waiting:
                self.refusals.note(each.transport, HTTP_NOT_LOADED, str(error))
                each.transport.abort()
            return
        self._http = loading.result().HttpEndpoints(self)
        self.intake.run(self._attach_waiting(self._http, waiting))

    def _attach_waiting(self, http: HttpEndpoints, waiting: list[WaitingHttpClient]) -> Steps[None]:
        for each in waiting:
            if each.transport in self._transports and not each.transport.is_closing():
                each.transport.resume_reading()
                plain = self._attach_http(http, each.transport, each.first_bytes)
                if each.ended and not plain.eof_received():
                    each.transport.close()
            yield

    def attach_tls(
        self, transport: asyncio.Transport, first_bytes: bytes, listener: ListeningSocket
    ) -> None:
        """Begin the handshake of a client that did not have to speak TLS. Disconnect it if it
        speaks TLS to a plain-text port, or TLS inside TLS."""
        if not listener.tls_optional or self._certificates is None:
            self.refusals.note(transport, TLS_IN_PLAIN, "TLS is not enabled on this port")
            transport.close()
            return
        self.forget_client(transport, None)  # it is accepted again, as a `TlsConnection`
        tls = self._create_protocol(replace(listener, secure=True, tls_optional=False))
        transport.set_protocol(tls)
        tls.connection_made(transport)
        tls.data_received(first_bytes)

    def queue_flush(self, flush: Callable[[], None]) -> None:
        """Call the `flush` of a connection that has bytes to write, at the end of this turn."""
        self._to_flush.append(flush)
        if not self._flush_due and self._loop is not None:
            self._flush_due = True
            self._loop.call_soon(self._flush_now)

    def later(self, seconds: float, callback: Callable[[], None]) -> None:
        """Call `callback` after a delay."""
        if self._loop is not None:
            self._loop.call_later(seconds, callback)

    def schedule(self, callback: Callable[[], None]) -> None:
        """Schedule a step of long work; all long work shares `WORK_SECONDS` of each pass."""
        self._work.queue(callback)

    def may_read(self) -> bool:
        """Whether this pass of the event loop has time for another read. The first read always has.

        A caller that gets False calls `queue_flush` and asks again at its next flush.
        """
        now = self.member.now()
        if not self._reads_end:
            self._reads_end = now + READ_SECONDS
        return now < self._reads_end

    def forget_client(self, transport: asyncio.Transport, connection: object) -> None:
        """Forget a client that has disconnected."""
        self._transports.discard(transport)
        self._metrics_clients.discard(transport)
        self._needing_users.pop(transport, None)
        self._sniffing.pop(transport, None)
        self._grpc_connections.discard(connection)
        self._http_connections.discard(connection)
        if self._closing and not self._transports:
            self._all_disconnected.set()

    def _create_protocol(self, listener: ListeningSocket) -> asyncio.Protocol:
        sniffing = SniffProtocol(self, listener)
        if self._certificates is None or not listener.secure:
            return sniffing
        certificates = self._certificates
        return TlsConnection(
            certificates.context(), sniffing, self.handshakes, certificates.refusal
        )

    def _common_name(self, transport: asyncio.Transport) -> str:
        if self._certificates is None or not self._certificates.name_users:
            return ""
        return common_name_of(transport.get_extra_info("peercert"))

    # Periodic work.

    def _call_soon(self, callback: Callable[[], None]) -> None:
        if self._loop is not None:
            self._loop.call_soon(callback)

    def _flush_now(self) -> None:
        """Begin a new pass. The first connection of the last pass goes last now, because it may
        have used up the time for reads."""
        self._flush_due = False
        self._reads_end = 0.0
        if len(self._to_flush) > 1:
            self._to_flush.append(self._to_flush.pop(0))
        self.flush()

    def _sweep(self) -> None:
        """Run the periodic checks: deadlines, silent clients, and streams that have to end."""
        now = self.member.now()
        self._expire_calls(now)
        self.services.poll()
        self._disconnect_silent(now)
        self._check_keep_alives(now)
        self.streams.poll()
        self._sweeper = None
        if self._loop is not None and self._transports:
            self._sweeper = self._loop.call_later(SWEEP_SECONDS, self._sweep)

    def _check_keep_alives(self, now: float) -> None:
        """Check keep-alives once a second: there may be ten thousand connections, and the limits
        are long."""
        if now < self._keep_alive_at:
            return
        self._keep_alive_at = now + KEEP_ALIVE_SECONDS
        limits = self.member.limits
        interval = limits.grpc_keepalive_interval_ms / 1000
        timeout = limits.grpc_keepalive_timeout_ms / 1000
        for connection in list(self._grpc_connections):
            connection.keep_alive(now, interval, timeout)

    def _expire_calls(self, now: float) -> None:
        # A cancelled call must not keep its connection in memory until the deadline.
        for call in self.timed:
            if isinstance(call, Call) and not call.awaited:
                call.abandon(Status.CANCELLED)
        over = [call for call in self.timed if call.over or call.deadline <= now]
        self.timed.difference_update(over)
        for call in over:
            call.fail(DEADLINE_EXCEEDED)  # no effect on calls that are over

    def _disconnect_silent(self, now: float) -> None:
        """Disconnect clients that have not sent their first bytes, or do not read their answer."""
        for transport in [each for each, until in self._sniffing.items() if until <= now]:
            if isinstance(transport, TlsConnection):
                transport.expire()
            else:
                transport.abort()
        for plain in list(self._http_connections):
            if plain.stuck_since(now) <= now - UNREAD_SECONDS:
                plain.transport.abort()


class SniffProtocol(asyncio.Protocol):
    """A new connection until its first bytes show which protocol the client speaks."""

    def __init__(self, port: ClientPort, listener: ListeningSocket) -> None:
        self._port = port
        self._listener = listener
        self._transport: asyncio.Transport | None = None
        self._first = b""

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        # uvloop's transports do not inherit from asyncio.Transport.
        client = cast(asyncio.Transport, transport)
        if self._port.accept(client, self._listener):
            self._transport = client

    def data_received(self, data: bytes) -> None:
        """Choose the protocol, which then gets the bytes read so far."""
        if self._transport is None:
            return
        self._first += data
        protocol = protocol_of(self._first)
        if protocol == "tls":
            self._port.attach_tls(self._transport, self._first, self._listener)
        elif protocol == self._listener.refused_protocol:
            self._transport.close()
        elif protocol != "unknown-yet":
            self._port.attach_protocol(self._transport, self._first, http2=protocol == "http2")

    def connection_lost(self, exc: Exception | None) -> None:
        if self._transport is not None:
            self._port.forget_client(self._transport, None)


class WaitingHttpClient(asyncio.Protocol):
    """A client of plain HTTP that waits while its modules are loaded. TLS connections deliver
    decrypted data and the end of the stream even when reading is paused, so both are kept here."""

    def __init__(self, port: ClientPort, transport: asyncio.Transport, first_bytes: bytes) -> None:
        self._port = port
        self.transport = transport
        self.first_bytes = first_bytes
        self.ended = False

    def data_received(self, data: bytes) -> None:
        self.first_bytes += data

    def eof_received(self) -> bool:
        """The client sends no more, but waits for its answer."""
        self.ended = True
        return True

    def connection_lost(self, exc: Exception | None) -> None:
        self._port.forget_client(self.transport, None)
