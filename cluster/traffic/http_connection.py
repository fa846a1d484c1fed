"""Forwards HTTP/1.1: the part that etcd's JSON gateway and Kubernetes' API have in common.

One request is open at a time. After an upgrade, to WebSocket or SPDY, the bytes pass unread.
"""

from __future__ import annotations

import asyncio
from typing import Final

import h11

from conclave.cluster.traffic.call import BROKEN, Line, Stage
from conclave.transport.http1 import Handle, Headers, Http1Protocol, Limits, Request

OF_CONNECTION: Final = frozenset(
    {"connection", "expect", "keep-alive", "transfer-encoding", "trailer"}
)
"""Headers that the proxy does not pass on."""
OF_RESPONSE: Final = OF_CONNECTION | {"date"}
"""The proxy writes its own date."""
PASS_BYTES_MAX: Final = 32 << 10
"""After a larger read, other connections have their turn. uvloop reads up to 8 MB in a row."""
UNSENT_BYTES_MAX: Final = 1 << 20
"""An open body pauses while more than this waits for the member."""


class Receiver(Stage):
    """The last stage of a call, which gets the member's response."""

    def take_head(self, status: int, headers: Headers) -> None:
        """The response begins."""

    def take_data(self, data: bytes) -> None:
        """A part of its body has arrived."""

    def take_end(self) -> None:
        """It is complete."""

    def take_upgrade(self) -> None:
        """The member has switched the protocol, and the service knows that. Nothing follows."""


class HttpConnection(Http1Protocol):
    """The connection of a service, with its own connection to the member.

    Args:
        host: the member's address.
    """

    def __init__(
        self, handle: Handle, limits: Limits, member: asyncio.Transport, host: str, line: Line
    ) -> None:
        super().__init__(handle, limits, has_open_body=self.has_open_body)
        self._member: asyncio.Transport | None = member
        """None = the next socket is not connected yet."""
        self._unsent = b""
        """The request that waits for that socket."""
        self._host = host
        self.line = line
        self._client = self._new_client()
        self._call: Receiver | None = None
        self._read_bytes = 0
        """The size of the last read, until other connections have had their turn."""
        self._tunnel = False
        """The connection is upgraded."""

    def has_open_body(self, request: Request) -> bool:
        """Whether the body of a request is passed on as it arrives."""
        return False

    def is_congested(self) -> bool:
        """Whether the member is far behind with reading."""
        member = self._member
        return (
            member is None
            or member.is_closing()
            or member.get_write_buffer_size() > UNSENT_BYTES_MAX
        )

    def data_received(self, data: bytes) -> None:
        """Read requests."""
        if self._tunnel:
            _write(self._member, data)
        else:
            self._read_bytes = len(data)
            super().data_received(data)

    def has_time(self, events: int) -> bool:
        """A large body must not stall other services."""
        if self._read_bytes > PASS_BYTES_MAX:
            self._read_bytes = 0
            return False
        return super().has_time(events)

    def eof_received(self) -> bool:
        """An upgraded connection ends with either direction."""
        return not self._tunnel and super().eof_received()

    def member_replaced(self, member: asyncio.Transport) -> None:
        """Go on with another socket."""
        unsent, self._unsent, self._member = self._unsent, b"", member
        if unsent:
            _write(member, unsent)

    def member_sent(self, data: bytes) -> None:
        """Read the response. b"" = the member has closed the connection."""
        if self._tunnel:
            _write(self._transport, data)
            return
        self._client.receive_data(data)
        try:
            while self._call is not None:
                event = self._client.next_event()
                if event is h11.NEED_DATA or isinstance(event, h11.ConnectionClosed):
                    return
                self._on_event(self._call, event)
        except h11.RemoteProtocolError:
            self._close_member()

    def member_lost(self, reason: str) -> None:
        """Close the connection. That also ends a response that has no length."""
        self.member_sent(b"")
        if self._call is not None:
            self._call.outer.end(BROKEN, reason)
        self._finishing = True
        if self._linger_timer is None:
            self._transport.close()

    def send(self, call: Receiver, request: Request, headers: Headers, body: bytes) -> None:
        """Send a request to the member. The names in `headers` are in lower case."""
        lines = [row for row in headers if row[0] != "content-length"]
        if body or "content-length" in request.headers:
            lines.append(("content-length", str(len(body))))
        self._call = call
        self._send(self._head_of(request, lines), h11.Data(data=body), h11.EndOfMessage())

    def send_open(self, call: Receiver, request: Request, headers: Headers) -> None:
        """Send the head of a request whose body follows by `send_part`.

        Two headers of the connection pass too. Only with one of them does Go's server respond
        before the body has ended (net/http, chunkWriter.writeHeader).
        """
        lines = list(headers)
        lines += [row for row in request.headers.items() if row[0] in ("expect", "connection")]
        if "content-length" not in dict(lines) or "transfer-encoding" in request.headers:
            lines.append(("transfer-encoding", "chunked"))
        self._call = call
        self._send(self._head_of(request, lines))

    def send_part(self, call: Receiver, data: bytes | None) -> None:
        """Send a part of an open body, unless its call has ended. None = the end of the body."""
        if self._call is call and data != b"":
            self._send(h11.EndOfMessage() if data is None else h11.Data(data=data))

    def _head_of(self, request: Request, lines: list[tuple[str, str]]) -> h11.Request:
        names = {name for name, _ in lines}
        if "host" not in names:
            lines.append(("host", self._host))
        if "upgrade" in names:
            lines.append(("connection", "Upgrade"))
        pairs = [(name.encode(), text.encode("latin-1")) for name, text in lines]
        return h11.Request(method=request.method, target=request.target, headers=pairs)

    def _send(self, *events: h11.Event) -> None:
        if self._member is not None and self._member.is_closing():
            return  # `member_lost` ends the call
        wire = b"".join(self._client.send(event) or b"" for event in events)
        if self._member is None:
            self._unsent += wire
        else:
            _write(self._member, wire)

    def abandon(self, call: Receiver) -> None:
        """End a call before its response is complete. HTTP/1.1 can only close the connection."""
        if self._call is call:
            self._call, self._client, self._unsent = None, self._new_client(), b""
            self._drop_member()

    def _drop_member(self) -> None:
        """Give up the member's socket, and the service's with it."""
        self._close_member()

    def _close_member(self) -> None:
        if self._member is not None:
            self._member.close()

    def _new_client(self) -> h11.Connection:
        return h11.Connection(h11.CLIENT, max_incomplete_event_size=self._limits.head_bytes_max)

    def _on_event(self, call: Receiver, event: object) -> None:
        match event:
            case h11.InformationalResponse(status_code=101):
                self._begin_tunnel(event)
                call.take_upgrade()
            case h11.Response():
                raw = event.headers.raw_items()
                pairs = ((name.decode(), text.decode("latin-1")) for name, text in raw)
                headers = [row for row in pairs if row[0].lower() not in OF_RESPONSE]
                call.take_head(event.status_code, headers)
            case h11.Data():
                call.take_data(bytes(event.data))
            case h11.EndOfMessage():
                self._call = None
                if self._client.states == {h11.CLIENT: h11.DONE, h11.SERVER: h11.DONE}:
                    self._client.start_next_cycle()
                else:
                    self._close_after_response()
                call.take_end()

    def _close_after_response(self) -> None:
        """The member takes no further request. If it has responded early, the service first sends
        the rest of its body: many clients read nothing before that."""
        if self._parser.their_state is not h11.MUST_CLOSE:  # else the service has asked for it
            self.line.check_member()
        if self._responder is None or self._parser.their_state is not h11.SEND_BODY:
            self.finish()
        else:
            self._responder.always = (("Connection", "close"),)
            self._close_member()

    def _begin_tunnel(self, head: h11.InformationalResponse) -> None:
        """Pass on the head, and what both sides have sent after the request and the head."""
        self._call, self._tunnel = None, True
        _write(self._transport, self._parser.send(head) + self._client.trailing_data[0])
        _write(self._member, self._parser.trailing_data[0])


def _write(transport: asyncio.Transport | None, data: bytes) -> None:
    if transport is not None and not transport.is_closing():
        transport.write(data)
