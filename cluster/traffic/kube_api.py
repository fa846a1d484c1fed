"""The proxy's side for kube-apiserver: turns requests of Kubernetes' API into calls.

The API server gets the service's own headers, with its token, and the service gets the server's
bytes. The proxy adds no credential.
"""

from __future__ import annotations

import asyncio
from typing import Final

import h11

from conclave.cluster.model.trace import KUBERNETES
from conclave.cluster.traffic.call import BROKEN, Line, Message, Method, Origin
from conclave.cluster.traffic.chain.stages import Chain
from conclave.cluster.traffic.http_connection import HttpConnection, Receiver
from conclave.cluster.traffic.kube_call import KubeCall
from conclave.cluster.traffic.kube_ends import ServerEnd, ServiceEnd
from conclave.cluster.traffic.kube_websocket import SocketServerEnd, SocketServiceEnd
from conclave.cluster.traffic.kubernetes.request import understand
from conclave.cluster.traffic.kubernetes.status import SWITCHING_PROTOCOLS
from conclave.transport.http1 import REASONS, Headers, Limits, Request, Responder

LIMITS: Final = Limits(body_bytes_max=64 << 20, head_bytes_max=1 << 20, query_fields_max=10_000)
"""Each argument of `kubectl exec` is a field of the query."""
METHOD: Final = Method(KUBERNETES)


class KubeConnection(HttpConnection):
    """The connection of a service, with its own connection to the API server."""

    def __init__(
        self, origin: Origin, chain: Chain, member: asyncio.Transport, host: str, line: Line
    ) -> None:
        super().__init__(self._on_request, LIMITS, member, host, line)
        self._origin = origin
        self._chain = chain
        self._watch: SocketServerEnd | None = None
        """Set when the API server has upgraded a watch to a WebSocket."""

    def data_received(self, data: bytes) -> None:
        """The frames of a WebSocket pass unchanged, and may end its watch."""
        super().data_received(data)
        if self._watch is not None:
            self._watch.service.take_frames(data)

    def member_sent(self, data: bytes) -> None:
        """Read the response, or the frames of a WebSocket."""
        if self._watch is None:
            super().member_sent(data)
        else:
            self._watch.take_frames(data)

    def member_lost(self, reason: str) -> None:
        """After a close frame, the service's socket stays open for the events that are held."""
        if self._watch is None:
            super().member_lost(reason)
        else:
            self._watch.end(BROKEN, reason)

    def _on_event(self, call: Receiver, event: object) -> None:
        if (
            isinstance(call, SocketServerEnd)
            and isinstance(event, h11.InformationalResponse)
            and event.status_code == SWITCHING_PROTOCOLS
        ):
            self._call, self._watch = None, call
            raw = event.headers.raw_items()
            call.take_handshake([(name.decode(), text.decode("latin-1")) for name, text in raw])
            call.take_frames(self._client.trailing_data[0])
        else:
            super()._on_event(call, event)

    def _switch(self, headers: Headers) -> None:
        """Upgrade the service's connection, and read the frames that it has sent too early."""
        status, pairs = (
            SWITCHING_PROTOCOLS,
            [(name.encode(), it.encode("latin-1")) for name, it in headers],
        )
        head = h11.InformationalResponse(status_code=status, headers=pairs, reason=REASONS[status])
        if not self._transport.is_closing():
            self._transport.write(self._parser.send(head))
        self._tunnel = self._watch is not None
        if self._tunnel and (early := self._parser.trailing_data[0]):
            self.data_received(early)

    def _drop_member(self) -> None:
        """The API server keeps a connection open after it has ended a watch, and so does the proxy.
        A client may already be sending its next request."""
        self._member = None
        self.line.redial()

    def _on_request(self, request: Request, responder: Responder) -> None:
        pause = self.line.pause_member
        call = KubeCall(
            self._origin, METHOD, request=understand(request), pause=pause, seen=self._chain.seen
        )
        call.head = None if call.request.is_stream or "upgrade" in request.headers else request
        service: ServiceEnd
        server: ServerEnd
        if call.request.is_socket_watch:
            service = SocketServiceEnd(call, responder, self._switch)
            server = SocketServerEnd(call, self, self._chain.versions, service)
        else:
            service = ServiceEnd(call, responder)
            server = ServerEnd(call, self, self._chain.versions)
        self._chain.begin(call, service, server)
        responder.on_disconnect, responder.may_wait = service.cancel, True
        service.request(Message(request.body))
