"""The proxy's side for etcd's HTTP/1.1: turns requests of the gateway, and of pages, into calls.

The member gets the bytes that the service has sent, and the service those of the member, unless a
stage has replaced a message. A target gets only what the stages have seen: its requests are encoded
again, and other paths than the API and `PAGES` are refused.

The body of a watch or a keep-alive is *open*: it passes as it arrives. So does a very large body.
"""

from __future__ import annotations

import asyncio
import time
from contextlib import suppress
from functools import partial
from typing import Any, Final

import msgspec

from conclave.cluster.traffic.call import (
    BROKEN,
    DECODED_REQUEST_BYTES_MAX,
    METHODS,
    Call,
    Line,
    Message,
    Method,
    Origin,
    Stage,
)
from conclave.cluster.traffic.chain.stages import Chain
from conclave.cluster.traffic.http_connection import OF_CONNECTION, HttpConnection, Receiver
from conclave.cluster.traffic.json_body import OpenBody
from conclave.node.api.errors import GrpcError
from conclave.node.api.gateway import NOT_FOUND, route_of
from conclave.node.api.http import HEAD_BYTES_MAX, LINGER_SECONDS
from conclave.node.api.json_message import BadRequest, documents, encode, fill
from conclave.node.api.json_response import error_line, refuse, refuse_stream
from conclave.transport.grpc import Status
from conclave.transport.http1 import Headers, Limits, Request, Responder

PAGES: Final = frozenset({"health", "livez", "readyz", "metrics", "version"})
"""The first segments of the read-only paths."""
FOR_TARGET: Final = ("accept", "authorization", "content-type", "grpc-")
"""Prefixes of the names of the headers that a target gets."""
LIMITS: Final = Limits(
    body_bytes_max=64 << 20, head_bytes_max=HEAD_BYTES_MAX, linger_s=LINGER_SECONDS
)
STREAMED: Final = frozenset({"Watch/Watch", "Lease/LeaseKeepAlive"})
"""The methods that take a stream of requests."""
VALUES_MAX: Final = 10_000
"""A request with more commas and braces passes undecoded, because decoding would stall others."""
DECODED_BYTES_MAX: Final = 256 << 10
"""A larger response is passed on without a look, which would take more than 20 ms."""
HALF_CLOSE_S: Final = 0.2
LINE_BYTES_MAX: Final = 256 << 20
"""Up to this size, a message of a stream stays one chunk: etcd3gw parses each chunk as JSON."""


class JsonConnection(HttpConnection):
    """The connection of a service, with its own connection to the member.

    Args:
        host: the member's address.
        api_only: refuse other paths than the API and `PAGES`.
    """

    def __init__(
        self,
        origin: Origin,
        chain: Chain,
        member: asyncio.Transport,
        host: str,
        line: Line,
        *,
        api_only: bool,
    ) -> None:
        super().__init__(self._on_request, LIMITS, member, host, line)
        self._origin = origin
        self._chain = chain
        self._api_only = api_only
        self._asked_at = 0.0

    def eof_received(self) -> bool:
        """A client such as `nc` closes its sending side at once, and gets a short response, as from
        a member. A client that closes it later has stopped waiting."""
        return time.monotonic() - self._asked_at < HALF_CLOSE_S and super().eof_received()

    def headers_for_member(self, request: Request) -> Headers:
        """Return the headers of a request that the member gets."""
        headers = {
            name: text for name, text in request.headers.items() if name not in OF_CONNECTION
        }
        if self._chain.guard is not None:
            headers = {name: text for name, text in headers.items() if name.startswith(FOR_TARGET)}
        if self._api_only or headers.get("upgrade", "").lower() != "websocket":
            headers.pop("upgrade", None)
        return list(headers.items())

    def has_open_body(self, request: Request) -> bool:
        """A target gets no body that the stages have not seen."""
        method, size = _method_of(request), int(request.headers.get("content-length", 0))
        passes_unread = size > DECODED_REQUEST_BYTES_MAX and self._chain.guard is None
        return passes_unread or (method is not None and method.name in STREAMED)

    def _on_request(self, request: Request, responder: Responder) -> None:
        is_page = request.method == "GET" and request.path[1:].partition("/")[0] in PAGES
        method = _method_of(request)
        if method is None and self._api_only and not is_page:
            refuse(responder, NOT_FOUND)
            return
        method = method or Method("/" + request.path.removeprefix("/"))
        guarded = self._chain.guard is not None
        if self.has_open_body(request):
            service = self._begin(method, request, responder, OpenMemberEnd(self, method, request))
            kind = method.request_type if method.name in STREAMED else None
            on_error = service.refuse_message if guarded else None
            OpenBody(responder, service, kind, self.is_congested, on_error).begin()
            return
        try:
            message = _message_in(request.body, method, guarded=guarded)
        except BadRequest as error:
            refuse(responder, error.grpc_error)
            return
        self._begin(method, request, responder, MemberEnd(self, method, request)).request(message)

    def _begin(
        self, method: Method, request: Request, responder: Responder, member: MemberEnd
    ) -> ServiceEnd:
        service = ServiceEnd(responder, method, member)
        call = Call(self._origin, method)
        call.requires_leader = request.headers.get("grpc-metadata-hasleader") == "true"
        call.upgrades = request.headers.get("upgrade", "").lower() == "websocket"
        call.head = request if method.unary and not isinstance(member, OpenMemberEnd) else None
        self._chain.begin(call, service, member)
        responder.on_disconnect = service.cancel
        is_stream = method.request_type is not None and not method.unary
        responder.may_wait = is_stream or method.name.startswith(("Lock/", "Election/"))
        self._asked_at = time.monotonic()
        return service


class ServiceEnd(Stage):
    """The first stage of a call: writes the response to the service."""

    def __init__(self, responder: Responder, method: Method, member: MemberEnd) -> None:
        self._responder = responder
        self._method = method
        self._member = member
        self._started = False
        self._body: bytes | None = None
        """The response of a unary call, which leaves with its status."""

    def response(self, message: Message) -> None:
        """Write a message."""
        if self._method.unary and not self._member.in_pieces:
            self._body = message.encoded(encode)
        else:
            self._write(message.encoded(lambda it: b'{"result":%b}\n' % encode(it)))

    def end(self, status: int, text: str) -> None:
        """An error of the member keeps its bytes."""
        member, responder = self._member, self._responder
        if status == BROKEN:
            responder.on_disconnect = None
        elif (status, text) != member.ending and not self._started:
            if self._method.unary or member.in_pieces:
                refuse(responder, GrpcError(Status(status), text))
            else:
                refuse_stream(responder, status, text)
        elif (status, text) != member.ending and not member.in_pieces:
            self._write(error_line(status, text))
            responder.end()
        elif self._body is not None:
            headers = [row for row in member.headers if row[0].lower() != "content-length"]
            responder.respond(member.status, headers, self._body)
        else:
            self._write(bytes(member.rest))
            responder.end()

    def refuse_message(self, error: BadRequest) -> None:
        """End a stream at a message that the proxy cannot decode."""
        self.cancel()
        if self._started:
            self.end(error.status, str(error))
        else:
            refuse(self._responder, error.grpc_error)

    def flush(self) -> None:
        """All is written at once."""

    def _write(self, data: bytes) -> None:
        if not self._started:
            self._started = True
            self._responder.start(self._member.status, self._member.headers)
        if data:
            self._responder.write(data)


class MemberEnd(Receiver):
    """The last stage of a call: sends the request, and splits the response into messages."""

    def __init__(self, connection: JsonConnection, method: Method, request: Request) -> None:
        self._connection = connection
        self._method = method
        self._request = request
        self.status = 0
        self.headers: Headers = ()
        self.rest = bytearray()
        """Bytes of the response that are no message yet. In the end, they are its error."""
        self.in_pieces = method.response_type is None
        """The response is passed on as it arrives."""
        self.ending: tuple[int, str] | None = None
        """The status and the error with which the member has ended the call."""

    def request(self, message: Message) -> None:
        """Send the request."""
        headers = self._connection.headers_for_member(self._request)
        self._connection.send(self, self._request, headers, message.encoded(encode))

    def cancel(self) -> None:
        """Cancel the call at the member."""
        self._connection.abandon(self)

    def take_head(self, status: int, headers: Headers) -> None:
        """Keep the status and the headers."""
        self.status, self.headers = status, headers

    def take_data(self, data: bytes) -> None:
        """Pass on the messages that are complete."""
        self.rest += data
        if self._method.unary or self.status != 200 or self.in_pieces:
            self.in_pieces |= len(self.rest) > DECODED_BYTES_MAX
            if self.in_pieces:
                self._pass_on(len(self.rest))
            return
        while b"\n" in data and (end := self.rest.find(b"\n") + 1):
            if self.rest.startswith(b'{"error"'):
                return
            self._pass_on(end)
        if len(self.rest) > LINE_BYTES_MAX:
            self._pass_on(len(self.rest))

    def take_end(self) -> None:
        """End the call."""
        if self.status == 200 and self._method.unary and not self.in_pieces:
            self._pass_on(len(self.rest))
        failed = self.status >= 400 or self.rest.startswith(b'{"error"')
        self.ending = error_in(bytes(self.rest), self.status) if failed else (Status.OK, "")
        if self.ending[0] == Status.UNAVAILABLE:
            self._connection.line.check_member()
        self.outer.end(*self.ending)

    def _pass_on(self, size: int) -> None:
        wire = bytes(self.rest[:size])
        del self.rest[:size]
        readable = size <= DECODED_BYTES_MAX and not self.in_pieces
        self.outer.response(Message(wire, partial(response_in, self._method) if readable else None))


class OpenMemberEnd(MemberEnd):
    """The last stage of a call with an open body. The head leaves with the first bytes."""

    _has_begun = False

    def request(self, message: Message) -> None:
        """Send a message."""
        self._send(message.encoded(encode))

    def unread(self, data: bytes) -> None:
        """Send the bytes."""
        self._send(data)

    def half_close(self) -> None:
        """End the body."""
        self._send(None)

    def _send(self, part: bytes | None) -> None:
        if not self._has_begun:
            self._has_begun = True
            headers = self._connection.headers_for_member(self._request)
            self._connection.send_open(self, self._request, headers)
        self._connection.send_part(self, part)


def _method_of(request: Request) -> Method | None:
    """Return the method of etcd's API that a request calls."""
    route = route_of(request)
    return METHODS["/{}/{}".format(*route)] if route and request.method == "POST" else None


def _message_in(body: bytes, method: Method, *, guarded: bool) -> Message:
    """Return the message of a complete body.

    Raises:
        BadRequest: it is for a target, and malformed.
    """
    if method.request_type is None:
        return Message(b"" if guarded else body)
    if guarded:
        return Message.of(_request_in(method, body))
    is_cheap = (
        len(body) <= DECODED_REQUEST_BYTES_MAX and body.count(b",") + body.count(b"{") <= VALUES_MAX
    )
    return Message(body, partial(_request_in, method) if is_cheap else None)


def _request_in(method: Method, wire: bytes) -> Any:
    """As in etcd, all but the first message are ignored."""
    return _filled(method.request_type, next(documents(wire), {}))


def response_in(method: Method, wire: bytes) -> Any:
    """Decode one response of the gateway."""
    document: Any = next(documents(wire), {})
    wrapped = not method.unary and isinstance(document, dict)
    return _filled(method.response_type, document.get("result", {}) if wrapped else document)


def _filled(kind: Any, document: Any) -> Any:
    message = kind()
    fill(message, document)
    return message


def error_in(body: bytes, http_status: int) -> tuple[int, str]:
    """Return the gRPC status and the text of an error. That of a stream is nested."""
    with suppress(ValueError, LookupError, TypeError, AttributeError, RecursionError):
        error = msgspec.json.decode(body)
        error = error["error"] if isinstance(error.get("error"), dict) else error
        return max(int(error.get("code") or error["grpc_code"]), 1), str(error["message"])
    return Status.UNKNOWN, f"HTTP status {http_status}"
