"""The events of the gRPC codec.

`call_id` is unique within one connection and never reused. It is the HTTP/2 stream ID.
"""

from __future__ import annotations

from collections.abc import Mapping

import msgspec

from conclave.transport.http2.event import (
    DataReceived,
    PingAcknowledged,
    PingReceived,
    StreamReset,
    WindowGrown,
)

Metadata = Mapping[bytes, bytes]
"""Custom metadata by lower-case name. Values of a repeated name are joined by a comma."""


class UnaryCall(msgspec.Struct, frozen=True, gc=False):
    """A complete call of a method known to be unary. Answer it with `reply` or `finish`."""

    call_id: int
    path: str
    metadata: Metadata
    timeout: float | None
    """Seconds that the client waits, counted from now; None = no limit."""
    message: bytes


class CallStarted(msgspec.Struct, frozen=True, gc=False):
    """A call of any other method. Its messages follow."""

    call_id: int
    path: str
    metadata: Metadata
    timeout: float | None


class MessageReceived(msgspec.Struct, frozen=True, gc=False):
    """One message of a started call. For a client, one message of the answer."""

    call_id: int
    message: bytes


class HalfClosed(msgspec.Struct, frozen=True, gc=False):
    """The client sends no further message on this call, and waits for the answer."""

    call_id: int


class CallCancelled(msgspec.Struct, frozen=True, gc=False):
    """The call ended before the server finished it. Anything still sent on it is dropped."""

    call_id: int


class Drained(msgspec.Struct, frozen=True, gc=False):
    """All bytes of this call that waited for the peer's flow control have been sent."""

    call_id: int


class ConnectionClosed(msgspec.Struct, frozen=True, gc=False):
    """The codec accepts no more bytes. Write `data_to_send()`, then close the socket.

    This event ends all open calls. There is no CallCancelled or CallEnded for each of them.
    """

    reason: str


class ResponseStarted(msgspec.Struct, frozen=True, gc=False):
    """Client: the initial metadata of an answer."""

    call_id: int
    metadata: Metadata


class CallEnded(msgspec.Struct, frozen=True, gc=False):
    """Client: a call has ended. `status` is a `Status` or an unknown number."""

    call_id: int
    status: int
    text: str
    metadata: Metadata
    unprocessed: bool = False
    """The server has refused the stream without a look at it, so the call can be sent again."""


class UnaryReply(msgspec.Struct, frozen=True, gc=False):
    """Client: a complete reply with one message and status OK."""

    call_id: int
    message: bytes


class Draining(msgspec.Struct, frozen=True, gc=False):
    """Client: the server is shutting down. Open calls may still end, new ones need another
    connection."""

    reason: str
    error_code: int = 0
    """The code of HTTP/2's GOAWAY."""


ServerEvent = (
    UnaryCall
    | CallStarted
    | MessageReceived
    | HalfClosed
    | CallCancelled
    | Drained
    | PingReceived
    | WindowGrown
    | ConnectionClosed
)
ClientEvent = (
    UnaryReply
    | ResponseStarted
    | MessageReceived
    | CallEnded
    | Drained
    | Draining
    | PingAcknowledged
    | DataReceived
    | StreamReset
    | ConnectionClosed
)
