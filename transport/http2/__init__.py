"""HTTP/2 (RFC 9113) for one connection as a codec without I/O, for clients and servers.

connection   one HTTP/2 connection as a codec without I/O
errors       HTTP/2 error codes, and the exceptions for protocol errors of the peer
event        the events of the HTTP/2 codec, in the order of arrival
flow         flow control: queued bytes of a stream, and how much the peer may still send
frame        encodes and decodes HTTP/2 frames
header       compresses and decompresses header blocks (HPACK), with a cache for repeated blocks
huffman      decodes the Huffman strings of a long header block while its frames arrive
limits       the limits of one HTTP/2 connection, and the token bucket that enforces rates
receiver     the receiving half of a connection
sender       the sending half of a connection
stream       the streams of a connection, from their first frame until both sides have ended
             them
"""

from __future__ import annotations

from conclave.transport.http2.connection import Http2Connection
from conclave.transport.http2.errors import ErrorCode
from conclave.transport.http2.event import (
    ConnectionTerminated,
    DataReceived,
    Event,
    GoAwayReceived,
    Headers,
    HeadersReceived,
    PingReceived,
    RequestReceived,
    ResponseReceived,
    StreamDrained,
    StreamReset,
)
from conclave.transport.http2.limits import Limits

__all__ = [
    "ConnectionTerminated",
    "DataReceived",
    "ErrorCode",
    "Event",
    "GoAwayReceived",
    "Headers",
    "HeadersReceived",
    "Http2Connection",
    "Limits",
    "PingReceived",
    "RequestReceived",
    "ResponseReceived",
    "StreamDrained",
    "StreamReset",
]
