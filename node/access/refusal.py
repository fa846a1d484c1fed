"""Tells a refused client of this machine why, in its own protocol, and disconnects it.

    gRPC        each call ends with PERMISSION_DENIED
    HTTP/1.1    403
    TLS         nothing, unless the port has decrypted it

Clients retry a closed connection until their timeout, and then report only that timeout.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Final

from conclave.node.access.audience import OTHER_MACHINE, Objection
from conclave.transport.grpc import CallStarted, GrpcServer, Status
from conclave.transport.sniff import protocol_of

OPEN_S: Final = 2.0
"""The longest time for which a refused client stays connected."""
OPEN_MAX: Final = 16
"""Further clients are disconnected at once, so that they cannot use up the descriptors."""
RECEIVED_BYTES_MAX: Final = 256 << 10
Note = Callable[[asyncio.BaseTransport, str, str], None]
"""Logs a refusal: the connection, the cause and the text."""


class Refusals:
    """The refused connections of one process."""

    def __init__(self) -> None:
        self._open: set[asyncio.Transport] = set()

    def refuse(
        self, connection: asyncio.Transport, objection: Objection, note: Note, first: bytes = b""
    ) -> None:
        """Take over a connection. `first` has the bytes that were read from it already."""

        def log() -> None:
            note(connection, objection.cause, objection.text)

        if objection.cause == OTHER_MACHINE or len(self._open) >= OPEN_MAX:
            log()
            connection.abort()
            return
        self._open.add(connection)
        refusal = _Refusal(connection, objection.text, log, self._open.discard)
        connection.set_protocol(refusal)
        if first:
            refusal.data_received(first)


class _Refusal(asyncio.Protocol):
    """One connection. It is logged only if it sends something, because port checks do not."""

    def __init__(
        self,
        connection: asyncio.Transport,
        text: str,
        log: Callable[[], None],
        on_closed: Callable[[asyncio.Transport], None],
    ) -> None:
        self._connection = connection
        self._text = text
        self._log = log
        self._on_closed = on_closed
        self._loop = asyncio.get_running_loop()
        self._deadline = self._loop.call_later(OPEN_S, self._end)
        self._received = b""
        self._is_answered = False
        self._grpc: GrpcServer | None = None

    def data_received(self, data: bytes) -> None:
        if not self._received:
            self._log()
        self._received += data
        protocol = protocol_of(self._received)
        if protocol == "tls" or len(self._received) > RECEIVED_BYTES_MAX:
            self._end()
        elif protocol == "http2":
            self._end_calls(data if self._grpc else self._received)
        elif protocol == "http1" and not self._is_answered:
            # The client closes first. Unread bytes would turn a close here into a reset.
            self._is_answered = True
            self._connection.write(forbidden(f"{self._text}\n"))

    def _end_calls(self, data: bytes) -> None:
        grpc = self._grpc or GrpcServer(unary=frozenset(), message_bytes_max=RECEIVED_BYTES_MAX)
        self._grpc = grpc
        while data or grpc.has_input:
            for event in grpc.receive(data, self._loop.time()):
                if isinstance(event, CallStarted):
                    grpc.finish(event.call_id, Status.PERMISSION_DENIED, self._text)
            data = b""
        self._connection.write(grpc.data_to_send())

    def _end(self) -> None:
        self._connection.abort()
        self.connection_lost(None)

    def connection_lost(self, exc: Exception | None) -> None:
        self._deadline.cancel()
        self._on_closed(self._connection)


def forbidden(text: str) -> bytes:
    """A whole HTTP/1.1 response with the status 403."""
    body = text.encode()
    head = (
        "HTTP/1.1 403 Forbidden\r\nContent-Type: text/plain; charset=utf-8\r\n"
        f"X-Content-Type-Options: nosniff\r\nContent-Length: {len(body)}\r\n"
        "Connection: close\r\n\r\n"
    )
    return head.encode() + body
