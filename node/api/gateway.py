"""The JSON gateway: etcd's API as JSON over HTTP/1.1, for curl and clients without gRPC.

    POST /v3/kv/put ──JSON──► message ──► handler of the gRPC method ──► message ──JSON──► answer

Handlers cannot tell a gateway call from a gRPC call. A stream answers in chunks, one `{"result":
…}` per line, until the call ends or the client disconnects. The body contains all requests of the
stream, one JSON object after the other.

Errors have the keys of both generations of etcd's gateway; `error` is the older one.
Source: etcd server/embed/serve.go, grpc-gateway runtime (handler.go, errors.go).
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import partial
from typing import Any, Final

import msgspec
from google.protobuf.message import Message

from conclave.node.api.call import Call, Kind, Method, StreamCall, availability_error
from conclave.node.api.errors import CORRUPT, GrpcError
from conclave.node.api.identity import admit
from conclave.node.api.json_message import (
    BadRequest,
    TooLarge,
    document_of,
    documents,
    encode,
    fill,
)
from conclave.node.api.json_stream import json_pieces
from conclave.node.api.member import Member
from conclave.node.api.route import ROUTES
from conclave.node.api.service import ELECTION, LOCK, Services, messages_of
from conclave.node.api.steps import STEP_SECONDS
from conclave.node.machine.body import Part
from conclave.transport.grpc import Metadata
from conclave.transport.grpc.head import parse_timeout
from conclave.transport.grpc.status import Status
from conclave.transport.http1 import Headers, Request, Responder

PREFIX: Final = "/v3/"
OLD_PREFIX: Final = "/v3beta/"

HTTP_STATUS: Final[dict[int, int]] = {
    Status.OK: 200,
    Status.CANCELLED: 499,
    Status.UNKNOWN: 500,
    Status.INVALID_ARGUMENT: 400,
    Status.DEADLINE_EXCEEDED: 504,
    Status.NOT_FOUND: 404,
    Status.ALREADY_EXISTS: 409,
    Status.PERMISSION_DENIED: 403,
    Status.RESOURCE_EXHAUSTED: 429,
    Status.FAILED_PRECONDITION: 400,
    Status.ABORTED: 409,
    Status.OUT_OF_RANGE: 400,
    Status.UNIMPLEMENTED: 501,
    Status.INTERNAL: 500,
    Status.UNAVAILABLE: 503,
    Status.DATA_LOSS: 500,
    Status.UNAUTHENTICATED: 401,
}

NOT_FOUND = GrpcError(Status.NOT_FOUND, "Not Found")
METHOD_NOT_ALLOWED = GrpcError(Status.UNIMPLEMENTED, "Method Not Allowed")

INLINE_JSON_BYTES: Final = 64 << 10
"""Larger answers are written in pieces."""
CHUNK_BYTES: Final = 256 << 10
PIECES_PER_CLOCK_CHECK: Final = 64

_JSON: Final[Headers] = (("content-type", "application/json"),)
_TIMEOUT: Final = "grpc-timeout"
_METADATA_PREFIX: Final = "grpc-metadata-"
_CALL_ID: Final = 1
"""An HTTP request is one call, which always has this ID."""

Later = Callable[[float, Callable[[], None]], None]
"""Calls a function after a delay in seconds: `ClientPort.later`."""
Schedule = Callable[[Callable[[], None]], None]
"""Calls a function in a later pass of the event loop: `ClientPort.schedule`."""


class Gateway:
    """Answers all requests below /v3/."""

    def __init__(
        self,
        member: Member,
        services: Services,
        later: Later,
        schedule: Schedule,
        timed: set[Call | StreamCall],
    ) -> None:
        """`timed` collects the calls that have a deadline."""
        self._member = member
        self._services = services
        self._later = later
        self._schedule = schedule
        self._timed = timed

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
        connection = GatewayConnection(
            self._member,
            self._services,
            responder,
            response_type,
            self._later,
            self._schedule,
        )
        metadata, timeout = metadata_of(request.headers), timeout_of(request.headers)
        call: Call | StreamCall
        if path in self._services.unary:
            method, handler = self._services.unary[path]
            message = first_message(request_type, request.body)
            self._check_size(message)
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
            call = connection.start_stream(method, open_stream, metadata, messages)
        else:
            refuse(responder, self._services.unserved(path))
            return
        if timeout is not None and not call.over:
            call.deadline = self._member.now() + timeout
            self._timed.add(call)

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

    def __init__(
        self,
        member: Member,
        services: Services,
        responder: Responder,
        response_type: type[Message],
        later: Later,
        schedule: Schedule,
    ) -> None:
        self.member = member
        self.common_name = ""
        """Always empty. etcd's gateway connects to gRPC with its own certificate, so only a token
        can identify its users."""
        self.unwritten = 0
        self.later = later
        self.schedule = schedule
        self._services = services
        self._responder = responder
        self._response_type = response_type
        self._stream: StreamCall | None = None
        self._streaming = False
        self._writable = True

    @property
    def grpc(self) -> GatewayConnection:
        """The `ResponseSender`, which is this object."""
        return self

    @property
    def transport(self) -> asyncio.Transport | None:
        """The connection to the client; None = it has disconnected."""
        return self._responder.transport

    def start_unary(
        self,
        method: Method,
        handler: Callable[[Call, bytes], None],
        metadata: Metadata,
        message: bytes,
    ) -> Call:
        """Run a unary call."""
        method.started += 1
        method.bytes_received += len(message)
        call = self._services.new_call(self, _CALL_ID, method)
        self._responder.on_disconnect = lambda: call.abandon(Status.CANCELLED)
        self._responder.may_wait = method.service in (LOCK, ELECTION)
        grpc_error = availability_error(self.member, method, metadata)
        if grpc_error is not None:
            call.fail(grpc_error)
        elif self.member.machine.auth.enabled:
            admit(call, metadata, lambda: handler(call, message))
        else:
            handler(call, message)
        return call

    def start_stream(
        self,
        method: Method,
        handler: Callable[[StreamCall], Any],
        metadata: Metadata,
        messages: list[bytes],
    ) -> StreamCall:
        """Open a stream and pass it all of its requests."""
        method.started += 1
        call = self._stream = self._services.new_stream(self, _CALL_ID, method, metadata)
        self._responder.on_disconnect = lambda: call.abandon(Status.CANCELLED)
        self._responder.on_drain = self._resume_stream
        self._responder.may_wait = True
        grpc_error = availability_error(self.member, method, metadata)
        if grpc_error is not None:
            call.fail(grpc_error)
            return call
        call.stream = handler(call)
        for message in messages:
            if not call.over:
                method.received += 1
                method.bytes_received += len(message)
                call.stream.received(message)
        if not call.over:
            call.stream.half_closed()
        return call

    # The interfaces `ClientConnection` and `ResponseSender`.

    def when_writable(self, call: Call, callback: Callable[[], None]) -> None:
        """Schedule the read. There is one request at a time, so its answer always has room."""
        self.schedule(callback)

    def awaits(self, call: Call) -> bool:
        """Whether the client is still connected."""
        return self._responder.connected

    def request_flush(self) -> None:
        """Nothing to do: answers are written at once."""

    def apply_backpressure(self, call: StreamCall) -> None:
        """Pause the stream if its client does not read."""
        if not self._writable and not call.paused and call.stream is not None:
            call.paused = True
            call.stream.pause()

    def forget_stream(self, call: StreamCall) -> None:
        """Nothing to do: the stream ends with the HTTP request."""

    def reply(self, call_id: int, message: bytes) -> None:
        """Send the answer of a unary call."""
        if len(message) <= INLINE_JSON_BYTES:
            body = encode(self._response_type.FromString(message))
            self._responder.respond(200, _JSON, body)
        else:
            self._send_pieces([message])

    def send_parts(self, call: Call, parts: Sequence[Part], size: int) -> None:
        """Send a large answer as fast as the client reads it."""
        self._send_pieces(parts)

    def _send_pieces(self, parts: Sequence[Part]) -> None:
        """Write a large answer as JSON, in steps: a hundred thousand keys take a second, which
        would block the event loop."""
        pieces = json_pieces(self._response_type.DESCRIPTOR, parts)
        self._responder.on_drain = lambda: self.schedule(partial(self._write_next_chunk, pieces))
        self._responder.start(200, _JSON, finite=True)
        self._write_next_chunk(pieces)

    def _write_next_chunk(self, pieces: Iterator[bytes]) -> None:
        """Write the next pieces, and continue when the client has read them."""
        if not self._responder.connected:
            return
        chunk: list[bytes] = []
        size, until = 0, self.member.now() + STEP_SECONDS
        for piece in pieces:
            chunk.append(piece)
            size += len(piece)
            if size >= CHUNK_BYTES or (
                not len(chunk) % PIECES_PER_CLOCK_CHECK and self.member.now() > until
            ):
                if self._responder.write(b"".join(chunk)):
                    self.schedule(partial(self._write_next_chunk, pieces))
                return
        self._responder.write(b"".join(chunk))
        self._responder.end()

    def send(self, call_id: int, message: bytes) -> None:
        """Send one message of a stream."""
        stream = self._stream
        if stream is not None and self.member.corrupt and not stream.method.allowed_if_corrupt:
            stream.fail(CORRUPT)
            return
        result = document_of(self._response_type.FromString(message))
        self._write({"result": result}, 200)

    def finish(self, call_id: int, status: int = Status.OK, text: str = "") -> None:
        """End a failed call or a stream."""
        if self._stream is None:
            refuse(self._responder, GrpcError(Status(status), text))
            return
        if status != Status.OK:
            self._write({"error": error_document(status, text)}, HTTP_STATUS[status])
        elif not self._streaming:
            self._send_headers(200)
        self._responder.end()

    def _write(self, document: dict[str, Any], status: int) -> None:
        if not self._streaming:
            self._send_headers(status)
        self._writable = self._responder.write(msgspec.json.encode(document) + b"\n")

    def _send_headers(self, status: int) -> None:
        self._streaming = True
        self._responder.start(status, _JSON)

    def _resume_stream(self) -> None:
        self._writable = True
        call = self._stream
        if call is not None and call.paused and call.stream is not None:
            call.paused = False
            call.stream.resume()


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


def refuse(responder: Responder, grpc_error: GrpcError) -> None:
    """Answer with an error."""
    body = msgspec.json.encode(error_document(grpc_error.status, grpc_error.text))
    responder.respond(HTTP_STATUS[grpc_error.status], _JSON, body)


def error_document(status: int, text: str) -> dict[str, Any]:
    """An error with the keys of old and new gateways."""
    return {"error": text, "code": int(status), "message": text}
