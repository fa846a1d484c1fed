"""Reads and writes the frames of a watch over a WebSocket.

Each event is one message: JSON as text, or protobuf as binary and without its length. The API
server ignores the client's messages, accepts no extension, and always closes with the code 1000.

Source: k8s.io/apiserver, pkg/endpoints/handlers/watch.go (`HandleWS`); golang.org/x/net/websocket.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final, Literal, NamedTuple

from wsproto import events
from wsproto.connection import CLIENT, SERVER, Connection
from wsproto.frame_protocol import CloseReason
from wsproto.utilities import generate_accept_token

from conclave.cluster.kubernetes.objects import JSON, LENGTH_BYTES, PROTOBUF, READ_BYTES_MAX
from conclave.cluster.traffic.kubernetes.status import SWITCHING_PROTOCOLS, Response
from conclave.transport.http1 import Request

CLOSE: Final = Connection(SERVER).send(events.CloseConnection(CloseReason.NORMAL_CLOSURE))


class Frame(NamedTuple):
    """A frame for the service."""

    kind: Literal["event", "piece", "control", "close", "failure"]
    """A `piece` is part of a message that is too large. A `failure` closes with an error code."""
    wire: bytes
    encoding: str = ""
    event: bytes = b""
    """As in a watch over HTTP."""


class ServerFrames:
    """Joins the fragments of each message. A message beyond `bytes_max` leaves in pieces."""

    def __init__(self, bytes_max: int = READ_BYTES_MAX) -> None:
        self._bytes_max = bytes_max
        self._reader, self._writer = Connection(CLIENT), Connection(SERVER)
        self._payload = bytearray()
        self._in_pieces = False

    def feed(self, data: bytes) -> Iterator[Frame]:
        """Yield the frames that can be passed on. Nothing may follow `close` or `failure`."""
        self._reader.receive_data(data)
        for event in self._reader.events():
            if isinstance(event, events.TextMessage):
                yield from self._add(JSON, event.data.encode(), is_last=event.message_finished)
            elif isinstance(event, events.BytesMessage):
                yield from self._add(PROTOBUF, bytes(event.data), is_last=event.message_finished)
            elif isinstance(event, events.CloseConnection):  # also for a malformed frame
                is_normal = event.code == CloseReason.NORMAL_CLOSURE
                yield Frame("close" if is_normal else "failure", self._writer.send(event))
                return
            else:
                yield Frame("control", self._writer.send(event))

    def _add(self, encoding: str, data: bytes, *, is_last: bool) -> Iterator[Frame]:
        self._payload += data
        is_piece = self._in_pieces or len(self._payload) > self._bytes_max
        if not (is_last or is_piece):
            return
        payload, self._payload, self._in_pieces = bytes(self._payload), bytearray(), not is_last
        wire = self._writer.send(_message(encoding, payload, is_last=is_last))
        if is_piece:
            yield Frame("piece", wire)
        else:
            length = len(payload).to_bytes(LENGTH_BYTES) if encoding == PROTOBUF else b""
            yield Frame("event", wire, encoding, length + payload)


class ClientFrames:
    """Finds the end of the frames that a service sends."""

    def __init__(self) -> None:
        self._reader = Connection(SERVER)

    def closes(self, data: bytes) -> bool:
        """Whether these bytes complete a close frame or a malformed one. Nothing may follow."""
        self._reader.receive_data(data)
        return any(isinstance(each, events.CloseConnection) for each in self._reader.events())


def handshake(request: Request) -> Response:
    """Return the head that accepts a WebSocket. The API server takes a subprotocol that is left
    after its authentication has removed the one with a token."""
    token = generate_accept_token(request.headers.get("sec-websocket-key", "").encode()).decode()
    headers = [("Upgrade", "websocket"), ("Connection", "Upgrade"), ("Sec-WebSocket-Accept", token)]
    offered = map(str.strip, request.headers.get("sec-websocket-protocol", "").split(","))
    if left := [each for each in offered if each and not each.startswith("base64url.bearer.")]:
        headers.append(("Sec-WebSocket-Protocol", left[0]))
    return Response(SWITCHING_PROTOCOLS, headers)


def framed(encoding: str, event: bytes) -> bytes:
    """Return the frame for an event of a watch over HTTP."""
    payload = event[LENGTH_BYTES:] if encoding == PROTOBUF else event
    return Connection(SERVER).send(_message(encoding, payload, is_last=True))


def _message(encoding: str, payload: bytes, *, is_last: bool) -> events.Event:
    if encoding == PROTOBUF:
        return events.BytesMessage(payload, message_finished=is_last)
    return events.TextMessage(payload.decode(), message_finished=is_last)
