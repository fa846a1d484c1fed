"""The proxy's gRPC side: forwards the calls of one client connection to a member of a target.

A *target* is an etcd that others run, and the client is a *program* of the user. Each client
connection gets its own connection to the member. `Rules` checks each request.

A program has to notice a frozen member as it would without the proxy: its handshake and its pings
stay unanswered. So the proxy holds back its own HTTP/2 replies until the member has sent something.
It sends a health check to make the member do so.
"""

from __future__ import annotations

import asyncio
import time
from typing import Final, NamedTuple, cast

from conclave.cluster.engine.proxy.rules import REQUEST_BYTES_MAX, Rules, method_of
from conclave.cluster.engine.proxy.upstream import Upstream
from conclave.cluster.model.errors import Unsafe
from conclave.transport.errors import TransportError
from conclave.transport.grpc import (
    CallCancelled,
    CallEnded,
    CallStarted,
    ClientEvent,
    Draining,
    GrpcClient,
    GrpcServer,
    HalfClosed,
    MessageReceived,
    ServerEvent,
    Status,
    UnaryReply,
)

HEALTH: Final = "/grpc.health.v1.Health/Check"
WAITING_BYTES_MAX: Final = 8 << 20
"""While more waits for a slow program, nothing is read from the member."""


class Call(NamedTuple):
    """An open call, with its IDs on both connections."""

    method: str
    of_program: int
    of_member: int


class GrpcProxy(asyncio.Protocol):
    """The connection of a program. It and the connection to the member end together."""

    def __init__(self, upstream: Upstream, rules: Rules) -> None:
        self._upstream = upstream
        self._rules = rules
        self._server = GrpcServer(
            unary=frozenset(), message_bytes_max=REQUEST_BYTES_MAX, ping_seconds_min=0.0
        )
        self._client = GrpcClient(str(upstream.address), secure=upstream.address.secure)
        self._member: asyncio.Transport | None = None
        """None = not connected yet."""
        self._by_program: dict[int, Call] = {}
        self._by_member: dict[int, Call] = {}
        self._held = bytearray()
        """Bytes for the program that wait for a sign of the member's life."""
        self._writable = True

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Connect to the member. Calls wait in the codec until then."""
        self._program = cast(asyncio.Transport, transport)
        self._connecting = asyncio.create_task(self._connect())

    async def _connect(self) -> None:
        try:
            await self._upstream.open_grpc(_MemberEnd(self))
        except OSError:
            self._program.abort()

    def connection_lost(self, exc: Exception | None) -> None:
        """End all calls at the member."""
        self._connecting.cancel()
        if self._member is not None:
            self._member.abort()

    def data_received(self, data: bytes) -> None:
        """Pass the requests on that the rules allow."""
        answering = bool(self._server.buffered_total)
        for event in self._server.receive(data, time.monotonic()):
            self._on_request(event)
        asked = bool(self._held)
        self._held += self._server.data_to_send()
        if answering or self._server.closed or (self._held and not asked and not self._ask()):
            self._write_to_program()
        self._write_to_member()

    def pause_writing(self) -> None:
        """Note that the program reads slowly."""
        self._writable = False

    def resume_writing(self) -> None:
        """Read from the member again."""
        self._writable = True
        self._regulate()

    def member_connected(self, transport: asyncio.Transport) -> None:
        """Send what has waited."""
        self._member = transport
        self._write_to_member()

    def member_sent(self, data: bytes) -> None:
        """Pass the answers on."""
        for event in self._client.receive(data, time.monotonic()):
            self._on_answer(event)
        self._write_to_program()
        self._write_to_member()

    def member_lost(self) -> None:
        """End the connection after the answers that have arrived."""
        self._program.close()

    def _ask(self) -> bool:
        """Make the member send something. Returns whether it still takes calls."""
        try:
            self._client.unary(HEALTH, b"")
        except TransportError:
            return False
        return True

    def _on_request(self, event: ServerEvent) -> None:
        call = self._by_program.get(getattr(event, "call_id", 0))
        match event:
            case CallStarted():
                self._start(event)
            case MessageReceived() if call:
                try:
                    message = self._rules.request(call.method, event.message)
                except Unsafe as error:
                    self._end(call, Status.PERMISSION_DENIED, error.message)
                else:
                    self._client.send(call.of_member, message)
            case HalfClosed() if call:
                self._client.half_close(call.of_member)
            case CallCancelled() if call:
                self._end(call, Status.CANCELLED)

    def _start(self, event: CallStarted) -> None:
        """Start the call at the member at once. That is safe: etcd acts only on a message."""
        try:
            of_member = self._client.start(event.path, (*event.metadata.items(),), event.timeout)
        except TransportError:
            self._server.finish(event.call_id, Status.UNAVAILABLE, "the member takes no more calls")
            return
        call = Call(method_of(event.path), event.call_id, of_member)
        self._by_program[call.of_program] = self._by_member[call.of_member] = call

    def _on_answer(self, event: ClientEvent) -> None:
        call = self._by_member.get(getattr(event, "call_id", 0))
        match event:
            case MessageReceived() | UnaryReply() if call:
                self._server.send(call.of_program, self._rules.answer(call.method, event.message))
                if isinstance(event, UnaryReply):
                    self._end(call, Status.OK)
            case CallEnded() if call:
                self._end(call, event.status, event.text)
            case Draining():
                self._server.goaway(event.reason)

    def _end(self, call: Call, status: int, text: str = "") -> None:
        """Each codec ignores a call that has ended on its side."""
        del self._by_program[call.of_program], self._by_member[call.of_member]
        self._client.cancel(call.of_member)
        self._server.finish(call.of_program, status, text)

    def _write_to_program(self) -> None:
        data = bytes(self._held) + self._server.data_to_send()
        self._held.clear()
        if not self._program.is_closing():
            self._program.write(data)
            self._regulate()
        if self._server.closed or self._client.closed:
            self._program.close()

    def _write_to_member(self) -> None:
        if self._member is not None and not self._member.is_closing():
            self._member.write(self._client.data_to_send())

    def _regulate(self) -> None:
        if self._member is None or self._member.is_closing():
            return
        if self._writable and self._server.buffered_total <= WAITING_BYTES_MAX:
            self._member.resume_reading()
        else:
            self._member.pause_reading()


class _MemberEnd(asyncio.Protocol):
    """The connection to the member."""

    def __init__(self, proxy: GrpcProxy) -> None:
        self._proxy = proxy

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._proxy.member_connected(cast(asyncio.Transport, transport))

    def data_received(self, data: bytes) -> None:
        self._proxy.member_sent(data)

    def connection_lost(self, exc: Exception | None) -> None:
        self._proxy.member_lost()
