"""The two ends of a call to kube-apiserver, which write and read its HTTP messages."""

from __future__ import annotations

from typing import Final

from msgspec.structs import replace

from conclave.cluster.kubernetes.objects import (
    CHANGES,
    ERROR,
    READ_BYTES_MAX,
    Event,
    Summary,
    encoding_of,
    object_of,
    read_body,
    read_event,
    unzipped,
)
from conclave.cluster.model.trace import HTTP, WATCH
from conclave.cluster.traffic.call import BROKEN, Message, Stage
from conclave.cluster.traffic.chain.kube_describe import describe_error
from conclave.cluster.traffic.http_connection import OF_CONNECTION, HttpConnection, Receiver
from conclave.cluster.traffic.kube_call import SUCCESS, UNREAD, KubeCall
from conclave.cluster.traffic.kubernetes.frames import Frames
from conclave.cluster.traffic.kubernetes.status import SWITCHING_PROTOCOLS, Response
from conclave.cluster.traffic.writes.versions import Versions
from conclave.transport.http1 import Headers, Responder

COMPRESSION: Final = frozenset({"accept-encoding", "sec-websocket-extensions"})
"""The headers that offer it."""


class ServiceEnd(Stage):
    """The first stage of a call: writes the response to the service."""

    def __init__(self, call: KubeCall, responder: Responder) -> None:
        self._call = call
        self._responder = responder
        self._started = False
        self._body = b""

    def response(self, message: Message) -> None:
        """Write a piece. A whole body leaves with its status."""
        if not self._call.in_pieces:
            self._body = message.encoded()
            return
        if not self._started:
            self._started = True
            self._responder.start(self._call.response.status, self._call.response.headers)
        if message.wire:
            self._responder.write(message.wire)

    def end(self, status: int, text: str) -> None:
        """Complete the response."""
        response = self._call.response
        if status == BROKEN or response.status == SWITCHING_PROTOCOLS:
            self._responder.on_disconnect = None
            if self._call.injected and status == BROKEN and self._responder.transport is not None:
                self._responder.transport.abort()  # as after a kill: TLS does not end regularly
        elif self._started:
            self._responder.end()
        else:
            headers = [row for row in response.headers if row[0].lower() != "content-length"]
            self._responder.respond(
                response.status, headers, response.body if status else self._body
            )

    def flush(self) -> None:
        """All is written at once."""


class ServerEnd(Receiver):
    """The last stage of a call: sends the request, and splits the response into messages."""

    def __init__(self, call: KubeCall, connection: HttpConnection, versions: Versions) -> None:
        self._call = call
        self._request = request = call.request
        self._connection = connection
        self._versions = versions
        self._scope = call.origin.tap.source
        """A tap that is opened again has another source, so a run inherits no versions."""
        self._body = bytearray()
        self._frames: Frames | None = None
        self._initial = request.has("sendInitialEvents") and request.has("allowWatchBookmarks")
        """The watch still delivers the present state. A bookmark ends that."""

    def request(self, message: Message) -> None:
        """Send the request. A watch is not compressed, so that the proxy can end it at an event."""
        self._call.known = self._versions.before(self._scope, self._request)
        http = self._request.http
        if self._call.target:
            http = replace(http, target=self._call.target)
        left_out = OF_CONNECTION | (COMPRESSION if self._request.verb == WATCH else set())
        lines = ((name.decode(), text.decode("latin-1")) for name, text in http.header_lines)
        self._connection.send(
            self, http, [row for row in lines if row[0] not in left_out], http.body
        )

    def cancel(self) -> None:
        """Cancel the call at the API server."""
        self._connection.abandon(self)

    def take_upgrade(self) -> None:
        """The call is complete, and the connection goes on."""
        self._call.response = Response(SWITCHING_PROTOCOLS)
        self.outer.end(SUCCESS, "")

    def take_head(self, status: int, headers: Headers) -> None:
        """Pass the head on at once, unless the body is an object or an error."""
        request, response = self._request, Response(status, headers)
        self._call.response = response
        self._call.encoding = encoding_of(response.header("content-type"))
        if status >= 400:
            return
        if request.verb == WATCH and self._call.encoding:
            self._frames = Frames(self._call.encoding)
        is_object = self._call.encoding and request.verb != HTTP and request.http.method != "HEAD"
        if request.is_stream or not is_object:
            self._pass_piece(b"")

    def take_data(self, data: bytes) -> None:
        """Pass on the events that are complete, or a piece."""
        if self._frames is not None:
            for wire, is_whole in self._frames.feed(data):
                event = self._event_in(wire) if is_whole else UNREAD
                self.outer.response(Message.of(event, wire))
        elif self._call.in_pieces and self._request.verb == WATCH:
            self.outer.response(Message.of(UNREAD, data))
        elif self._call.in_pieces:
            self._pass_piece(data)
        else:
            self._body += data
            if len(self._body) > READ_BYTES_MAX:
                body, self._body = bytes(self._body), bytearray()
                self._pass_piece(body)

    def take_end(self) -> None:
        """End the call."""
        call, body = self._call, bytes(self._body)
        if call.response.status >= 400:
            call.response = call.response._replace(body=body)
            self.outer.end(call.response.status, describe_error(self._request, call.response))
            return
        if not call.in_pieces:
            self.outer.response(Message(body, self._read))
        elif self._frames is not None and self._frames.rest:
            self.outer.response(Message.of(UNREAD, bytes(self._frames.rest)))
        self.outer.end(SUCCESS, "")

    def _read(self, body: bytes) -> Summary | None:
        call = self._call
        body = unzipped(body) if call.response.header("content-encoding") == "gzip" else body
        found = read_body(call.encoding, body, is_list=self._request.is_for_list)
        if found is not None:
            self._versions.note(self._scope, self._request, found)
            call.seen.note_response(self._scope, self._request, found, call.encoding, body)
        return found

    def _pass_piece(self, piece: bytes) -> None:
        self._call.in_pieces = True
        self.outer.response(Message(piece))

    def _event_in(self, frame: bytes) -> Event | None:
        """Return the change or the error in a frame. Other events only pass."""
        event = read_event(self._call.encoding, frame)
        if event is None:
            return UNREAD
        self._versions.note(self._scope, self._request, event.object)
        if event.type in CHANGES:
            wire = b"" if event.type == "DELETED" else object_of(self._call.encoding, frame)
            self._call.seen.note(self._scope, self._request, event.object, wire)
        self._initial &= event.type == "ADDED"
        is_change = event.type in CHANGES and not self._initial
        return event if is_change or event.type == ERROR else None
