"""The two ends of a watch that asks for a WebSocket. The stages see it as any other watch.

Until the upgrade, and if it is refused, they are the ends of an ordinary call. Pings and pongs
bypass the stages, because the API server also responds to them while an event is late.
"""

from __future__ import annotations

from collections.abc import Callable

from conclave.cluster.traffic.call import BROKEN, Message
from conclave.cluster.traffic.http_connection import HttpConnection
from conclave.cluster.traffic.kube_call import SUCCESS, UNREAD, KubeCall
from conclave.cluster.traffic.kube_ends import ServerEnd, ServiceEnd
from conclave.cluster.traffic.kubernetes.status import SWITCHING_PROTOCOLS, Response
from conclave.cluster.traffic.kubernetes.websocket import CLOSE, ClientFrames, ServerFrames
from conclave.cluster.traffic.writes.versions import Versions
from conclave.transport.http1 import Headers, Responder


class SocketServiceEnd(ServiceEnd):
    """Writes frames to the service. `switch` sends the head that upgrades its connection."""

    def __init__(
        self, call: KubeCall, responder: Responder, switch: Callable[[Headers], None]
    ) -> None:
        super().__init__(call, responder)
        self._switch = switch
        self._frames = ClientFrames()
        self.is_open = False
        """The service has got the head, and no close frame."""
        self.close_frame = CLOSE

    def take_frames(self, data: bytes) -> None:
        """Cancel the watch if the service closes its WebSocket."""
        if self.is_open and self._frames.closes(data):
            self.cancel()
            self._close(CLOSE)

    def response(self, message: Message) -> None:
        """Write the head or a frame."""
        if self._call.response.status != SWITCHING_PROTOCOLS:
            super().response(message)
        elif self._started:
            self.write(message.encoded())
        else:
            self._started = self.is_open = True
            self._switch(self._call.response.headers)

    def end(self, status: int, text: str) -> None:
        """The connection ends with the watch."""
        if self._call.response.status != SWITCHING_PROTOCOLS:
            super().end(status, text)
        else:
            self._close(b"" if status == BROKEN else self.close_frame)

    def write(self, frame: bytes) -> None:
        """Write a frame if the WebSocket is open."""
        transport = self._responder.transport
        if self.is_open and transport is not None and not transport.is_closing():
            transport.write(frame)

    def _close(self, frame: bytes) -> None:
        self.write(frame)
        self.is_open, self._responder.on_disconnect = False, None
        if self._responder.transport is not None:
            self._responder.transport.close()


class SocketServerEnd(ServerEnd):
    """Turns the API server's frames into messages."""

    def __init__(
        self,
        call: KubeCall,
        connection: HttpConnection,
        versions: Versions,
        service: SocketServiceEnd,
    ) -> None:
        super().__init__(call, connection, versions)
        self.service = service
        self._socket_frames = ServerFrames()
        self._ended = False

    def cancel(self) -> None:
        """After an upgrade, the socket to the API server closes with that of the service."""
        self._ended = True
        super().cancel()

    def end(self, status: int, text: str) -> None:
        """End the call, unless it has ended."""
        if not self._ended:
            self._ended = True
            self.outer.end(status, text)

    def take_handshake(self, headers: Headers) -> None:
        """The API server has accepted the WebSocket."""
        self._call.response = Response(SWITCHING_PROTOCOLS, headers)
        self._pass_piece(b"")

    def take_frames(self, data: bytes) -> None:
        """Pass on the events that are complete."""
        frames = self._socket_frames.feed(data)
        while not self._ended and (frame := next(frames, None)):
            if frame.kind == "event":
                self._call.encoding = frame.encoding
                self.outer.response(Message.of(self._event_in(frame.event), frame.wire))
            elif frame.kind == "piece":
                self.outer.response(Message.of(UNREAD, frame.wire))
            elif frame.kind == "control" and self.service.is_open:
                self.service.write(frame.wire)
            elif frame.kind == "control":
                self.outer.response(Message(frame.wire))
            else:
                if frame.kind == "failure":
                    self.outer.response(Message.of(UNREAD, b""))
                self.service.close_frame = frame.wire
                self.end(SUCCESS, "")
