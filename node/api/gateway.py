"""The JSON gateway: etcd's API as JSON over HTTP/1.1, for curl and clients without gRPC.

    POST /v3/kv/put ──JSON──► message ──► handler of the gRPC method ──► message ──JSON──► answer

Handlers cannot tell a gateway call from a gRPC call. A stream answers in chunks, one `{"result":
…}` per line, until the call ends or the client disconnects. Its requests are JSON objects in the
body, one after the other. Each is handled as it arrives, so the body may stay open.

`node.api.dispatch` has the rules that both protocols share. `node.api.json_body` reads the
requests, and `node.api.json_response` writes the responses.

Source: etcd server/embed/serve.go.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from typing import Final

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
from conclave.node.api.json_body import JsonBody
from conclave.node.api.json_events import JsonEvents
from conclave.node.api.json_message import BadRequest, TooLarge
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
        self._events = JsonEvents()
        self._open_routes = {
            (method.service, method.name)
            for method in port.services.methods()
            if method.kind is Kind.BIDI_STREAM
        }

    def serves(self, path: str) -> bool:
        """Whether the path belongs to the gateway, even if no method has it."""
        return path.startswith((PREFIX, OLD_PREFIX))

    def has_open_body(self, request: Request) -> bool:
        """Whether the body of a request is a stream of messages."""
        return request.method == "POST" and route_of(request) in self._open_routes

    def handle(self, request: Request, responder: Responder) -> None:
        """Answer a request, now or when its call ends."""
        route = route_of(request)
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
        if path not in self._services.unary and path not in self._services.streams:
            refuse(responder, self._services.unserved(path))
            return
        deadline = 0.0 if timeout is None else self._member.now() + timeout
        responder.may_wait = service in (LOCK, ELECTION) or path in self._services.streams
        response = JsonResponse(
            responder, response_type, self._port, self._member.now, self._events
        )
        connection = GatewayConnection(self._port, responder, response, metadata, deadline)
        if route in self._open_routes:
            connection.start_bidi_stream(*self._services.streams[path], request_type)
            return
        if path in self._services.unary:
            start = partial(connection.start_unary, *self._services.unary[path])
        else:
            start = partial(connection.start_server_stream, *self._services.streams[path])
        body = JsonBody(self._port, responder, request_type, connection.refuse_request)
        body.read_first(request.body, start)


class GatewayConnection:
    """Presents one HTTP request to a handler as a gRPC connection, and sends the answers as
    JSON."""

    def __init__(
        self,
        port: Port,
        responder: Responder,
        response: JsonResponse,
        metadata: Metadata,
        deadline: float,
    ) -> None:
        """`deadline` is that of the call; 0.0 = none."""
        self.member = port.member
        self.intake = port.intake
        self.common_name = ""
        """Always empty. etcd's gateway connects to gRPC with its own certificate, so only a token
        can identify its users."""
        self.unwritten = 0
        self._port = port
        self._responder = responder
        self._response = response
        self._metadata = metadata
        self._deadline = deadline
        self._is_stream = False
        self._open_body: JsonBody | None = None

    @property
    def grpc(self) -> GatewayConnection:
        """The `ResponseSender`, which is this object."""
        return self

    @property
    def buffered_total(self) -> int:
        """HTTP/1.1 has no flow control of its own."""
        return 0

    @property
    def transport(self) -> asyncio.Transport | None:
        """The connection to the client; None = it has disconnected."""
        return self._responder.transport

    def start_unary(self, method: Method, handler: UnaryHandler, message: bytes) -> None:
        """Run a unary call."""
        method.started += 1
        method.bytes_received += len(message)
        call = self._port.services.new_call(self, _CALL_ID, method)
        self._track(call)
        grpc_error = availability_error(self.member, method, self._metadata)
        if grpc_error is not None:
            call.fail(grpc_error)
        elif self.member.machine.auth.enabled:
            admit(call, self._metadata, partial(run_handler, handler, call, message))
        else:
            run_handler(handler, call, message)

    def start_server_stream(self, method: Method, handler: StreamHandler, message: bytes) -> None:
        """Open a stream and pass it its only request."""
        call = self._open_stream(method, handler)
        receive(call, message)
        _half_close(call)

    def start_bidi_stream(
        self, method: Method, handler: StreamHandler, request_type: type[Message]
    ) -> None:
        """Open a stream and pass it each request as it arrives."""
        call = self._open_stream(method, handler)
        if call.over:
            return
        refuse_message = partial(self._refuse_message, call)
        self._open_body = JsonBody(self._port, self._responder, request_type, refuse_message)
        self._open_body.read_each(
            partial(receive, call),
            partial(_half_close, call),
            lambda: call.congested or self._response.congested,
        )

    def refuse_request(self, error: BadRequest) -> None:
        """Respond to a request whose first message is malformed or too large."""
        refuse(self._responder, error.grpc_error)

    def _refuse_message(self, call: StreamCall, error: BadRequest) -> None:
        if not call.asked:
            call.abandon(error.status)
            self._response.discard()
            self.refuse_request(error)
        elif isinstance(error, TooLarge):
            call.fail(error.grpc_error)
        else:
            _half_close(call)  # as in etcd

    def _open_stream(self, method: Method, handler: StreamHandler) -> StreamCall:
        call = self._port.services.new_stream(self, _CALL_ID, method, self._metadata)
        self._is_stream = True
        self._track(call)
        self._response.on_room = partial(call.set_paused, paused=False)
        self._port.streams.open(call, handler)
        return call

    def _track(self, call: Call | StreamCall) -> None:
        """End the call at its deadline, or when its client disconnects."""
        self._responder.on_disconnect = partial(self._on_disconnect, call)
        if self._deadline:
            call.deadline = self._deadline
            self._port.timed.add(call)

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
        if self._open_body is not None:
            self._open_body.discard()
            self._open_body = None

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


def route_of(request: Request) -> tuple[str, str] | None:
    """Return the gRPC service and method at the path of a request."""
    return ROUTES.get(request.path.removeprefix(PREFIX).removeprefix(OLD_PREFIX))


def _half_close(call: StreamCall) -> None:
    if call.stream is not None:
        call.stream.half_closed()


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
