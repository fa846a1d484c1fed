"""The events of the HTTP/2 codec, in the order of arrival.

Headers are tuples of (name, value) byte pairs. A header block that is repeated on a connection
gives the *same* tuple object, so callers can cache values derived from it.
"""

from __future__ import annotations

import msgspec

Headers = tuple[tuple[bytes, bytes], ...]


class RequestReceived(msgspec.Struct, frozen=True, gc=False):
    """Server: a complete request with one DATA frame, directly after its headers.

    Replaces HeadersReceived and DataReceived for nearly all unary calls.
    """

    stream_id: int
    headers: Headers
    data: bytes


class ResponseReceived(msgspec.Struct, frozen=True, gc=False):
    """Client: headers, one DATA frame and trailers that arrived together. The stream has ended."""

    stream_id: int
    headers: Headers
    data: bytes
    trailers: Headers


class HeadersReceived(msgspec.Struct, frozen=True, gc=False):
    """The headers of a stream, or its trailers if it had headers before."""

    stream_id: int
    headers: Headers
    end_stream: bool


class DataReceived(msgspec.Struct, frozen=True, gc=False):
    """Some bytes of a stream. Their boundaries have no meaning."""

    stream_id: int
    data: bytes
    end_stream: bool


class StreamReset(msgspec.Struct, frozen=True, gc=False):
    """An open stream was ended by RST_STREAM of either side, but not by the caller's `reset`."""

    stream_id: int
    error_code: int
    reason: str


class StreamDrained(msgspec.Struct, frozen=True, gc=False):
    """All bytes of this stream that waited for flow control have been sent."""

    stream_id: int


class WindowGrown(msgspec.Struct, frozen=True, gc=False):
    """The peer accepts more bytes on this stream. Reported only with `reports_windows`."""

    stream_id: int


class PingReceived(msgspec.Struct, frozen=True, gc=False):
    """The peer sent a PING. It is already acknowledged, unless the caller has chosen to do that."""

    payload: bytes
    provoked: bool
    """This side sent headers or data since the last PING. gRPC peers send PINGs then, to measure
    bandwidth."""


class PingAcknowledged(msgspec.Struct, frozen=True, gc=False):
    """The peer has acknowledged a PING."""

    payload: bytes


class GoAwayReceived(msgspec.Struct, frozen=True, gc=False):
    """The peer accepts no new streams, and has not processed those above `last_stream_id`."""

    last_stream_id: int
    error_code: int
    reason: str


class ConnectionTerminated(msgspec.Struct, frozen=True, gc=False):
    """A rule or limit was broken. GOAWAY is in `data_to_send()`, and further bytes are ignored."""

    error_code: int
    reason: str


Event = (
    RequestReceived
    | ResponseReceived
    | HeadersReceived
    | DataReceived
    | StreamReset
    | StreamDrained
    | WindowGrown
    | PingReceived
    | PingAcknowledged
    | GoAwayReceived
    | ConnectionTerminated
)
