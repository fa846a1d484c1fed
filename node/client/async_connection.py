"""One connection to etcd for asyncio, with any number of calls and streams at the same time.

    connection = AsyncConnection(endpoint)
    await connection.connect()
    result = await connection.request("/etcdserverpb.KV/Range", request)

Each call is tried once, and has no time limit. A failure is a result, not an exception.
"""

from __future__ import annotations

import asyncio
import ssl
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import partial
from time import monotonic_ns
from typing import TypeVar, cast

import msgspec

from conclave.node.client.connection import Address, codec_for, tls_context
from conclave.transport.errors import ConnectionLost, StreamsExhausted
from conclave.transport.grpc import (
    CallEnded,
    ClientEvent,
    ConnectionClosed,
    MessageReceived,
    UnaryReply,
)
from conclave.transport.tls.files import ClientFiles

T = TypeVar("T")


@dataclass(frozen=True, slots=True)
class Endpoint:
    """One endpoint, with its TLS settings and token."""

    address: Address
    context: ssl.SSLContext | None
    """None = plain text."""
    token: str = ""
    """The token of an etcd user; "" = no user."""


def parse_endpoints(
    endpoints: Sequence[str], tls: ClientFiles | None = None, token: str = ""
) -> list[Endpoint]:
    """Parse endpoints. Those with https:// share one TLS context.

    Raises:
        ClientError: an endpoint or a TLS file is invalid.
    """
    addresses = [Address.parse(endpoint) for endpoint in endpoints]
    context = tls_context(tls) if any(address.secure for address in addresses) else None
    return [Endpoint(address, context if address.secure else None, token) for address in addresses]


class CallResult(msgspec.Struct, frozen=True, gc=False):
    """The end of a call: a message, or an error. The end of a stream has no message."""

    message: bytes | None
    error: str = ""
    sent: bool = True
    """False if the request was not sent. Otherwise, it may have taken effect despite an error."""
    at_ns: int | None = None
    """The monotonic time of the end. None if the client gave up before an answer came."""
    status: int | None = None
    """A `transport.grpc.Status`. None if the server did not end the call."""


Done = Callable[[CallResult], None]
OnMessage = Callable[[bytes, int], None]
"""Takes a message of a stream, and the monotonic time of its arrival in nanoseconds."""


def resolve(future: asyncio.Future[T], result: T) -> None:
    """Set the result, unless the waiting task has been cancelled."""
    if not future.done():
        future.set_result(result)


class AsyncConnection(asyncio.Protocol):
    """Calls and streams to one endpoint. It writes once for each turn of the event loop."""

    def __init__(self, endpoint: Endpoint) -> None:
        self._endpoint = endpoint
        self._loop = asyncio.get_running_loop()
        self._codec = codec_for(endpoint.address, endpoint.token)
        self._transport: asyncio.Transport | None = None
        """None = not connected."""
        self._open_calls: dict[int, Done] = {}
        """By call ID, oldest first. Streams are calls too."""
        self._streams: dict[int, OnMessage] = {}
        self._answers: dict[int, bytes] = {}
        """Answers that have arrived before the status of their call."""
        self._flushing = False

    @property
    def connected(self) -> bool:
        """Whether a call would be sent now."""
        return self._transport is not None

    async def connect(self) -> None:
        """Connect, for the first time or after a loss.

        Raises:
            OSError: the endpoint does not accept the connection, or TLS failed.
        """
        address, context = self._endpoint.address, self._endpoint.context
        self._codec = codec_for(address, self._endpoint.token)
        await self._loop.create_connection(lambda: self, address.host, address.port, ssl=context)

    def drop(self) -> None:
        """Disconnect. Open calls fail in a later turn of the event loop."""
        if self._transport is not None:
            self._transport.abort()

    async def request(self, path: str, message: bytes) -> CallResult:
        """Send a request at once, and wait for its end."""
        future: asyncio.Future[CallResult] = self._loop.create_future()
        self._flushing = True
        self.call(path, message, partial(resolve, future))
        self.flush()
        return await future

    def call(self, path: str, message: bytes, done: Done) -> int | None:
        """Send a request. `done` is called once.

        Returns: the call ID; None = it was not sent, and `done` has been called.
        """
        return self._begin(path, message, done)

    def open_stream(self, path: str, on_message: OnMessage, done: Done) -> int | None:
        """Open a stream, whose messages follow by `send`. Returns as `call`."""
        call_id = self._begin(path, None, done)
        if call_id is not None:
            self._streams[call_id] = on_message
        return call_id

    def has_stream(self, call_id: int) -> bool:
        """Return whether a stream is open."""
        return call_id in self._streams

    def send(self, call_id: int, message: bytes) -> None:
        """Send a message on a stream."""
        self._codec.send(call_id, message)
        self._flush_soon()

    def cancel(self, call_id: int, result: CallResult) -> None:
        """Give up an open call, and end it with this result."""
        self._codec.cancel(call_id)
        self._flush_soon()
        self._end(call_id, result)

    def flush(self) -> None:
        """Write now what waits for the next turn of the event loop."""
        self._flushing = False
        if self._transport is not None and (data := self._codec.data_to_send()):
            self._transport.write(data)

    # Called by the event loop.

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Send the HTTP/2 preface."""
        self._transport = cast(asyncio.Transport, transport)
        self.flush()

    def data_received(self, data: bytes) -> None:
        """Pass answers to their calls and streams."""
        at_ns = monotonic_ns()
        self._flushing = True
        for event in self._codec.receive(data, at_ns / 1e9):
            if type(event) is not UnaryReply:
                self._handle(event, at_ns)
            elif event.call_id in self._streams:  # one message and the end, in one piece
                self._handle(MessageReceived(event.call_id, event.message), at_ns)
                self._handle(CallEnded(event.call_id, 0, "", {}), at_ns)
            elif (done := self._open_calls.pop(event.call_id, None)) is not None:
                done(CallResult(event.message, "", True, at_ns, 0))
        self.flush()

    def connection_lost(self, exc: Exception | None) -> None:
        """Fail all open calls."""
        self._transport = None
        self._fail_calls()

    def _begin(self, path: str, message: bytes | None, done: Done) -> int | None:
        """Open a unary call with its message, or a stream with None."""
        if self._transport is None:
            done(CallResult(None, "no connection", sent=False, at_ns=monotonic_ns()))
            return None
        codec = self._codec
        try:
            call_id = codec.start(path) if message is None else codec.unary(path, message)
        except (ConnectionLost, StreamsExhausted) as error:
            done(CallResult(None, type(error).__name__, sent=False, at_ns=monotonic_ns()))
            return None
        self._open_calls[call_id] = done
        self._flush_soon()
        return call_id

    def _handle(self, event: ClientEvent, at_ns: int) -> None:
        match event:
            case MessageReceived(call_id, message) if call_id in self._streams:
                self._streams[call_id](message, at_ns)
            case MessageReceived(call_id, message) if call_id in self._open_calls:
                self._answers[call_id] = message
            case CallEnded(call_id, status, text) if call_id in self._open_calls:
                answer = None if status else self._answers.get(call_id)
                self._end(call_id, CallResult(answer, text, at_ns=at_ns, status=status))
            case ConnectionClosed():
                self.drop()
            case _:
                pass

    def _end(self, call_id: int, result: CallResult) -> None:
        self._streams.pop(call_id, None)
        self._answers.pop(call_id, None)
        self._open_calls.pop(call_id)(result)

    def _fail_calls(self) -> None:
        lost = CallResult(None, "connection lost", at_ns=monotonic_ns())
        calls, self._open_calls, self._streams, self._answers = self._open_calls, {}, {}, {}
        for done in calls.values():
            done(lost)

    def _flush_soon(self) -> None:
        if not self._flushing:
            self._flushing = True
            self._loop.call_soon(self.flush)
