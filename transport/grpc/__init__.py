"""gRPC over HTTP/2 as a codec without I/O, for clients and servers."""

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
