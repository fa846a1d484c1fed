"""The JSON gateway: etcd's API as JSON over HTTP/1.1, for curl and clients without gRPC.

    POST /v3/kv/put ──JSON──► message ──► handler of the gRPC method ──► message ──JSON──► answer

Handlers cannot tell a gateway call from a gRPC call. A stream answers in chunks, one `{"result":
…}` per line, until the call ends or the client disconnects. The body contains all requests of the
stream, one JSON object after the other.

`node.api.dispatch` has the rules that both protocols share, and `node.api.json_response` writes the
responses.

Source: etcd server/embed/serve.go.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from typing import Any, Final

from google.protobuf.message import Message

from conclave.node.api.call import (
    Call,
    Kind,
    Method,
    StreamCall,
    StreamHandler,
    UnaryHandler,
    availability_error,
)
from conclave.node.api.dispatch import receive, run_handler
from conclave.node.api.errors import GrpcError
from conclave.node.api.identity import admit
from conclave.node.api.json_message import BadRequest, TooLarge, documents, fill
from conclave.node.api.json_response import JsonResponse, refuse
from conclave.node.api.port import Port
from conclave.node.api.route import ROUTES
from conclave.node.api.service import ELECTION, LOCK, messages_of
from conclave.node.machine.body import Part
from conclave.transport.grpc import Metadata
from conclave.transport.grpc.head import parse_timeout
from conclave.transport.grpc.status import Status
from conclave.transport.http1 import Request, Responder

PREFIX: Final = "/v3/"
OLD_PREFIX: Final = "/v3beta/"

NOT_FOUND = GrpcError(Status.NOT_FOUND, "Not Found")
METHOD_NOT_ALLOWED = GrpcError(Status.UNIMPLEMENTED, "Method Not Allowed")

_TIMEOUT: Final = "grpc-timeout"
_METADATA_PREFIX: Final = "grpc-metadata-"
_CALL_ID: Final = 1
"""An HTTP request is one call, which always has this ID."""


class Gateway:
    """Answers all requests below /v3/."""

    def __init__(self, port: Port) -> None:
        self._port = port
        self._member = port.member
        self._services = port.services

    def serves(self, path: str) -> bool:
        """Whether the path belongs to the gateway, even if no method has it."""
        return path.startswith((PREFIX, OLD_PREFIX))

    def handle(self, request: Request, responder: Responder) -> None:
        """Answer a request, now or when its call ends."""
        route = ROUTES.get(request.path.removeprefix(PREFIX).removeprefix(OLD_PREFIX))
        if route is None:
            refuse(responder, NOT_FOUND)
        elif request.method != "POST":
            refuse(responder, METHOD_NOT_ALLOWED)
        else:
            try:
                self._start(route, request, responder)
            except BadRequest as error:
                refuse(responder, error.grpc_error)

    def _start(self, route: tuple[str, str], request: Request, responder: Responder) -> None:
        service, name = route
        request_type, response_type = messages_of(service, name)
        path = f"/{service}/{name}"
        metadata, timeout = metadata_of(request.headers), timeout_of(request.headers)
        call: Call | StreamCall
        if path in self._services.unary:
            method, handler = self._services.unary[path]
            message = first_message(request_type, request.body)
            self._check_size(message)
            connection = GatewayConnection(self._port, responder, response_type)
            call = connection.start_unary(method, handler, metadata, message)
        elif path in self._services.streams:
            method, open_stream = self._services.streams[path]
            single_request = method.kind is Kind.SERVER_STREAM
            messages = (
                [first_message(request_type, request.body)]
                if single_request
                else all_messages(request_type, request.body)
            )
            for message in messages:
                self._check_size(message)
            connection = GatewayConnection(self._port, responder, response_type)
            call = connection.start_stream(method, open_stream, metadata, messages)
        else:
            refuse(responder, self._services.unserved(path))
            return
        if timeout is not None and not call.over:
            call.deadline = self._member.now() + timeout
            self._port.timed.add(call)

    def _check_size(self, message: bytes) -> None:
        """Apply the size limit of the gRPC server, because etcd's gateway is a client of that
        server.

        Raises:
            TooLarge: the message exceeds it.
        """
        size, limit = len(message), self._member.limits.message_bytes_max
        if size > limit:
            raise TooLarge(f"grpc: received message larger than max ({size} vs. {limit})")


class GatewayConnection:
    """Presents one HTTP request to a handler as a gRPC connection, and sends the answers as
    JSON."""

    def __init__(self, port: Port, responder: Responder, response_type: type[Message]) -> None:
        self.member = port.member
        self.common_name = ""
        """Always empty. etcd's gateway connects to gRPC with its own certificate, so only a token
        can identify its users."""
        self.unwritten = 0
        self._port = port
        self._responder = responder
        self._response = JsonResponse(responder, response_type, port, port.member.now)
        self._is_stream = False

    @property
    def grpc(self) -> GatewayConnection:
        """The `ResponseSender`, which is this object."""
        return self

    @property
    def transport(self) -> asyncio.Transport | None:
        """The connection to the client; None = it has disconnected."""
        return self._responder.transport

    def start_unary(
        self, method: Method, handler: UnaryHandler, metadata: Metadata, message: bytes
    ) -> Call:
        """Run a unary call."""
        method.started += 1
        method.bytes_received += len(message)
        call = self._port.services.new_call(self, _CALL_ID, method)
        self._responder.on_disconnect = partial(self._on_disconnect, call)
        self._responder.may_wait = method.service in (LOCK, ELECTION)
        grpc_error = availability_error(self.member, method, metadata)
        if grpc_error is not None:
            call.fail(grpc_error)
        elif self.member.machine.auth.enabled:
            admit(call, metadata, partial(run_handler, handler, call, message))
        else:
            run_handler(handler, call, message)
        return call

    def start_stream(
        self, method: Method, handler: StreamHandler, metadata: Metadata, messages: list[bytes]
    ) -> StreamCall:
        """Open a stream and pass it all of its requests."""
        call = self._port.services.new_stream(self, _CALL_ID, method, metadata)
        self._is_stream = True
        self._responder.on_disconnect = partial(self._on_disconnect, call)
        self._responder.may_wait = True
        self._response.on_room = partial(call.set_paused, paused=False)
        self._port.streams.open(call, handler)
        for message in messages:
            receive(call, message)
        if call.stream is not None:
            call.stream.half_closed()
        return call

    def _on_disconnect(self, call: Call | StreamCall) -> None:
        self._response.discard()
        call.abandon(Status.CANCELLED)

    # The interfaces `ClientConnection` and `ResponseSender`.

    def when_writable(self, call: Call, callback: Callable[[], None]) -> None:
        """Schedule the read. There is one request at a time, so its answer always has room."""
        self.schedule(callback)

    def awaits(self, call: Call) -> bool:
        """Whether the client is still connected."""
        return self._responder.connected

    def later(self, seconds: float, callback: Callable[[], None]) -> None:
        """Call `callback` after a delay."""
        self._port.later(seconds, callback)

    def schedule(self, callback: Callable[[], None]) -> None:
        """Schedule a step of long work; see `ClientPort.schedule`."""
        self._port.schedule(callback)

    def request_flush(self) -> None:
        """Nothing to do: `JsonResponse` schedules its own writes."""

    def apply_backpressure(self, call: StreamCall) -> None:
        """Pause a stream whose messages pile up. It resumes when all of them have left."""
        if self._response.full:
            call.set_paused(paused=True)

    def forget_stream(self, call: StreamCall) -> None:
        """Forget a stream that is over."""
        self._port.streams.forget(call)

    def reply(self, call_id: int, message: bytes) -> None:
        """Send the response of a unary call."""
        self._response.reply([message], len(message))

    def send_parts(self, call: Call, parts: Sequence[Part], size: int) -> None:
        """Send a large response as fast as the client reads it."""
        self._response.reply(parts, size)

    def send(self, call_id: int, message: bytes) -> None:
        """Send one message of a stream."""
        self._response.send(message)

    def finish(self, call_id: int, status: int = Status.OK, text: str = "") -> None:
        """End a failed call or a stream."""
        if self._is_stream:
            self._response.end(status, text)
        else:
            refuse(self._responder, GrpcError(Status(status), text))


def first_message(request_type: type[Message], body: bytes) -> bytes:
    """The first message in a body, encoded; an empty message if there is none.

    Raises:
        BadRequest: the body is malformed.
    """
    return _to_protobuf(request_type, next(documents(body), {}))


def all_messages(request_type: type[Message], body: bytes) -> list[bytes]:
    """All messages in a body, encoded.

    Raises:
        BadRequest: the body is malformed.
    """
    return [_to_protobuf(request_type, document) for document in documents(body)]


def _to_protobuf(request_type: type[Message], document: Any) -> bytes:
    message = request_type()
    fill(message, document)
    return message.SerializeToString()


def metadata_of(headers: Mapping[str, str]) -> Metadata:
    """gRPC metadata from HTTP headers: `Grpc-Metadata-<name>` and `Authorization`."""
    metadata = {
        name.removeprefix(_METADATA_PREFIX).encode(): value.encode()
        for name, value in headers.items()
        if name.startswith(_METADATA_PREFIX)
    }
    if "authorization" in headers:
        metadata[b"authorization"] = headers["authorization"].encode()
    return metadata


def timeout_of(headers: Mapping[str, str]) -> float | None:
    """Seconds in the header Grpc-Timeout; None = no deadline.

    Raises:
        BadRequest: the header is malformed.
    """
    raw = headers.get(_TIMEOUT)
    if raw is None:
        return None
    timeout = parse_timeout(raw.encode())
    if timeout is None:
        raise BadRequest(f"invalid grpc-timeout: {raw}")
    return timeout
