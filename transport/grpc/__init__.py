"""gRPC over HTTP/2 as a codec without I/O, for clients and servers.

client    the client side of gRPC over one HTTP/2 connection, without I/O
event     the events of the gRPC codec
head      converts between the headers of HTTP/2 and the fields of a gRPC call
message   reads and writes the length-prefixed messages in the DATA of a stream
ping      limits how often a client may send pings
server    the server side of gRPC over one HTTP/2 connection, without I/O
status    gRPC status codes, and the encoding of status texts in trailers
"""

from __future__ import annotations

from conclave.transport.grpc.client import GrpcClient
from conclave.transport.grpc.event import (
    CallCancelled,
    CallEnded,
    CallStarted,
    ClientEvent,
    ConnectionClosed,
    Drained,
    Draining,
    HalfClosed,
    MessageReceived,
    Metadata,
    ResponseStarted,
    ServerEvent,
    UnaryCall,
    UnaryReply,
)
from conclave.transport.grpc.server import GrpcServer
from conclave.transport.grpc.status import Status
from conclave.transport.http2.event import PingAcknowledged, PingReceived

__all__ = [
    "CallCancelled",
    "CallEnded",
    "CallStarted",
    "ClientEvent",
    "ConnectionClosed",
    "Drained",
    "Draining",
    "GrpcClient",
    "GrpcServer",
    "HalfClosed",
    "MessageReceived",
    "Metadata",
    "PingAcknowledged",
    "PingReceived",
    "ResponseStarted",
    "ServerEvent",
    "Status",
    "UnaryCall",
    "UnaryReply",
]
