"""The proxy's gRPC side: turns one HTTP/2 connection into calls, and sends them to the member.

The service has to notice a paused or cut-off member as it would without the proxy. So the proxy
sends nothing before the member has greeted it, and the member acknowledges the service's pings.

Flow control is per stream: while one side does not read a stream, the other gets no new window for
it. The member gets the service's windows (`Windows`). Clients size their windows by the bytes
that arrive, so a response passes frame by frame unless a stage may hold or change it.
"""

from __future__ import annotations

import asyncio
import time
from functools import partial
from typing import Any, Final, cast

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
    name_of,
)
from conclave.cluster.traffic.chain.record import Recorder
from conclave.cluster.traffic.chain.stages import Chain
from conclave.node.api.call import requires_leader
from conclave.node.api.connection import HEADER_FRAMES_MAX, HEADERS_BYTES_MAX
from conclave.transport.errors import TransportError
from conclave.transport.grpc import (
    CallCancelled,
    CallEnded,
    CallStarted,
    ClientEvent,
    Drained,
    Draining,
    GrpcClient,
    GrpcServer,
    HalfClosed,
    MessageReceived,
    PingAcknowledged,
    PingReceived,
    ServerEvent,
    Status,
    UnaryCall,
    UnaryReply,
)
from conclave.transport.grpc.message import Compressed, inflate
from conclave.transport.http2.connection import Http2Connection
from conclave.transport.http2.event import DataReceived, StreamReset, WindowGrown
from conclave.transport.http2.frame import WINDOW_MAX
from conclave.transport.http2.limits import ANY_STREAMS, Limits
from conclave.transport.http2.sender import INITIAL_WINDOW

REQUEST_BYTES_MAX: Final = 64 << 20
"""Far above etcd's usual limit, so that the member is the one to refuse a large request."""
UNARY: Final = frozenset(path for path, method in METHODS.items() if method.unary)
TOKENS: Final = (b"token", b"authorization")
FROM_SERVICE: Final = Limits(
    streams_max=ANY_STREAMS,
    header_list_bytes_max=HEADERS_BYTES_MAX,
    header_block_bytes_max=4 * HEADERS_BYTES_MAX,
    header_frames_max=HEADER_FRAMES_MAX,
    send_buffer_bytes_max=1 << 30,
)
FROM_MEMBER: Final = Limits(
    stream_window_bytes=INITIAL_WINDOW,
    connection_window_bytes=INITIAL_WINDOW,
    refills_windows=False,
)
CONNECTION: Final = 0
STREAM_WINDOW_MAX: Final = WINDOW_MAX // 2
"""A new initial window adds to the windows of open streams, and the sum must not overflow."""


class Windows:
    """Gives one connection to the member the HTTP/2 receive windows of the service.

    Link faults lie between the proxy and the member, so these windows limit the bytes per round
    trip. Each is raised to what the service still accepts. Bytes that the proxy keeps or drops do
    not use the service's windows, so the member gets that room back.
    """

    def __init__(self, service: Http2Connection, member: Http2Connection) -> None:
        self._service = service
        self._member = member
        self._changed: dict[int, tuple[int, int]] = {}
        """The arguments of `note` since the last `update`, by the member's stream ID."""
        self._extra: dict[int, int] = {}
        """Bytes that are granted beyond the service's windows, by the member's stream ID."""

    def note(self, member_id: int, service_id: int, missing_bytes: int) -> None:
        """Include a stream in the next `update`. The proxy needs `missing_bytes` of it before it
        can pass anything on."""
        self._changed[member_id] = service_id, missing_bytes

    def forget(self, member_id: int) -> None:
        """Remove a stream that has ended."""
        self._changed.pop(member_id, None)
        self._extra.pop(member_id, None)

    def update(self) -> None:
        """Grant what the service accepts now. A stream with queued bytes gets nothing."""
        service, member = self._service, self._member
        member.announce_initial_window(min(service.peer_initial_window, STREAM_WINDOW_MAX))
        sizes: dict[int, int] = {}
        for member_id, (service_id, missing_bytes) in self._changed.items():
            self._extra.pop(member_id, None)
            if service.pending_bytes(service_id):
                continue
            if missing_bytes:
                self._extra[member_id] = missing_bytes
            sizes[member_id] = service.peer_window(service_id) + missing_bytes
        self._changed.clear()
        size = service.peer_window(CONNECTION) + sum(self._extra.values())
        # The connection comes first, as with clients. The order decides where etcd splits frames.
        member.grant(CONNECTION, min(size, WINDOW_MAX))
        for member_id, size in sizes.items():
            member.grant(member_id, min(size, STREAM_WINDOW_MAX))


class GrpcConnection(asyncio.Protocol):
    """The connection of a service, with its own connection to the member."""

    def __init__(
        self,
        origin: Origin,
        chain: Chain,
        member: asyncio.Transport,
        client: GrpcClient,
        line: Line,
    ) -> None:
        self._origin = origin
        self._chain = chain
        self._member = member
        self._line = line
        self.client = client
        self.server = GrpcServer(
            unary=UNARY,
            message_bytes_max=REQUEST_BYTES_MAX,
            limits=FROM_SERVICE,
            acknowledges_pings=False,
            inflates_unary=chain.guard is not None,  # a target gets only what the stages have seen
            reports_windows=True,
        )
        self.windows = Windows(self.server.http2, client.http2)
        self.of_service: dict[int, ServiceEnd] = {}
        """The open calls, by their ID on the service's connection."""
        self.of_member: dict[int, MemberEnd] = {}
        self._greeted = False
        self._service_has_sent = False
        """Until then, its TLS handshake may still go on."""
        self._member_has_sent = False
        """The member has sent data or a status since the last ping."""
        self._closing = False

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Keep the service's transport."""
        self._service = cast(asyncio.Transport, transport)

    def connection_lost(self, exc: Exception | None) -> None:
        """Cancel all calls."""
        for call in list(self.of_service.values()):
            call.cancel()

    def data_received(self, data: bytes) -> None:
        """Pass requests on."""
        self._service_has_sent = True
        for event in self.server.receive(data, time.monotonic()):
            self._on_request(event)
        self.flush()

    def member_sent(self, data: bytes) -> None:
        """Pass responses on."""
        for event in self.client.receive(data, time.monotonic()):
            if isinstance(event, (DataReceived, StreamReset)):
                self._on_frame(event)
            else:
                self._on_response(event)
        if not self._greeted and self.client.streams_max is not None:
            self.server.announce_streams_max(self.client.streams_max)
        self._greeted = True
        self.flush()

    def member_lost(self, reason: str) -> None:
        """Close the connection. If no call is open, the service may read its responses first."""
        self._closing = True
        broken = list(self.of_member.values())
        for call in broken:
            call.end(BROKEN, reason)
        if self.server.buffered_total:
            self.server.goaway(reason)
        self.flush()
        if broken:
            self._service.close()

    def _on_request(self, event: ServerEvent) -> None:
        if type(event) is UnaryCall:
            new = self._begin(event)
            new.take(event.message)
            new.half_close()
            return
        call = self.of_service.get(getattr(event, "call_id", 0))
        match event:
            case CallStarted():
                self._begin(event)
            case MessageReceived() if call:
                call.take(event.message)
            case HalfClosed() if call:
                call.half_close()
            case CallCancelled() if call:
                call.cancel()
            case Drained() if call:
                call.other.note_window()
            case WindowGrown(stream_id) if stream_id in self.of_service:
                self.of_service[stream_id].other.note_window()
            case PingReceived():
                self._on_ping(event)

    def _on_ping(self, ping: PingReceived) -> None:
        """Clients ping after data, to measure the bandwidth. If the data came from the proxy's own
        buffer, the member would count the ping as one too many."""
        if ping.provoked and not self._member_has_sent:
            self.server.acknowledge(ping.payload)
        else:
            self._member_has_sent = False
            self.windows.update()  # the data that this releases counts towards the measurement
            self.client.ping(ping.payload)

    def _begin(self, head: UnaryCall | CallStarted) -> ServiceEnd:
        method = METHODS.get(head.path) or Method(name_of(head.path).lstrip("/"))
        call = Call(self._origin, method, any(name in head.metadata for name in TOKENS))
        call.requires_leader = requires_leader(head.metadata)
        call.head = head if method.unary else None
        member = MemberEnd(self, method, head)
        service = self.of_service[head.call_id] = ServiceEnd(self, method, head.call_id, member)
        self._chain.begin(call, service, member)
        member.buffers = not _only_records(service, member)
        if not method.unary:  # safe before the stages have seen a request: etcd acts on messages
            member.start()
        return service

    def _on_frame(self, frame: DataReceived | StreamReset) -> None:
        if (call := self.of_member.get(frame.stream_id)) is None:
            return
        if isinstance(frame, DataReceived):
            self._member_has_sent = True
            call.take_data(frame.data)
        elif call.has_forwarded:  # a status must not follow a part of a message
            self.server.reset(call.service_id, frame.error_code)

    def _on_response(self, event: ClientEvent) -> None:
        call = self.of_member.get(getattr(event, "call_id", 0))
        match event:
            case UnaryReply() if call:
                self._member_has_sent = True
                call.take(event.message)
                call.end(Status.OK, "")
            case MessageReceived() if call:
                call.take(event.message)
            case CallEnded() if call:
                self._member_has_sent = True
                if event.unprocessed:
                    self.server.refuse(call.service_id)
                call.end(event.status, event.text)
            case Drained() if call:
                self.server.hold(call.service_id, held=False)
            case PingAcknowledged():
                self.server.acknowledge(event.payload)
            case Draining():
                self._line.check_member()
                self.server.goaway(event.reason, event.error_code)

    def flush(self) -> None:
        """Write what waits for either side."""
        self.windows.update()
        if (data := self.client.data_to_send()) and not self._member.is_closing():
            self._member.write(data)
        ended = self.server.closed or self.client.closed
        may_write = self._service_has_sent and (self._greeted or ended)
        if may_write and not self._service.is_closing():
            self._service.write(self.server.data_to_send())
        if ended or (self._closing and not self.server.buffered_total):
            self._service.close()


class ServiceEnd(Stage):
    """The first stage of a call: the stream on the service's connection."""

    def __init__(
        self, connection: GrpcConnection, method: Method, call_id: int, other: MemberEnd
    ) -> None:
        self._connection = connection
        self._method = method
        self._id = call_id
        self.other = other
        self._reply: bytes | None = None

    def take(self, wire: bytes) -> None:
        """Pass on a message of the service."""
        kind = self._method.request_type
        if type(wire) is Compressed:
            self.inner.request(Message(wire, partial(_decode_compressed, kind)))
        else:
            self.inner.request(Message(wire, kind and kind.FromString))

    def half_close(self) -> None:
        """A stage may have ended the call at its request."""
        if self._id in self._connection.of_service:
            self.inner.half_close()

    def cancel(self) -> None:
        """Forget the call."""
        del self._connection.of_service[self._id]
        self.inner.cancel()

    def response(self, message: Message) -> None:
        """The response of a unary call leaves together with its status."""
        if self.other.has_forwarded:
            return
        if self._method.unary:
            self._reply = message.encoded()
        else:
            self._connection.server.send(self._id, message.encoded())

    def end(self, status: int, text: str) -> None:
        """A broken call gets no status, because its connection ends."""
        self._connection.of_service.pop(self._id, None)
        if status == Status.OK and self._reply is not None:
            self._connection.server.reply(self._id, self._reply)
        elif status != BROKEN:
            self._connection.server.finish(self._id, status, text)

    def flush(self) -> None:
        """Write to both sockets."""
        self._connection.flush()


class MemberEnd(Stage):
    """The last stage of a call: the stream on the member's connection."""

    def __init__(
        self, connection: GrpcConnection, method: Method, head: UnaryCall | CallStarted
    ) -> None:
        self._connection = connection
        self._method = method
        self._head = head
        self.service_id = head.call_id
        self.id = 0
        """0 = the stream is not open."""
        self.buffers = True
        """A stage may hold or change a response, so only complete messages pass."""
        self.has_forwarded = False
        """The service has got the bytes of each response before the stages see it."""

    def start(self, request: bytes | None = None) -> None:
        """Open the stream. If the member accepts none now, the service's client tries again."""
        client, head = self._connection.client, self._head
        metadata = tuple(head.metadata.items())
        try:
            if request is None:
                self.id = client.start(head.path, metadata, head.timeout)
            else:
                self.id = client.unary(head.path, request, metadata, head.timeout)
        except TransportError:
            self._connection.server.refuse(self.service_id)
            self.outer.end(Status.UNAVAILABLE, "the member is not accepting new calls")
        else:
            self._connection.of_member[self.id] = self
            self.note_window()  # it may have grown before the request was complete

    def note_window(self) -> None:
        """Have the stream's window updated at the next flush."""
        connection = self._connection
        if self.id in connection.of_member:
            missing_bytes = connection.client.missing(self.id) if self.buffers else 0
            connection.windows.note(self.id, self.service_id, missing_bytes)

    def request(self, message: Message) -> None:
        """Send a message."""
        if self._method.unary:
            self.start(message.encoded())
            return
        client = self._connection.client
        client.send(self.id, message.encoded())
        if client.buffered(self.id):
            self._connection.server.hold(self.service_id, held=True)

    def half_close(self) -> None:
        """A unary request is complete already."""
        if not self._method.unary:
            self._connection.client.half_close(self.id)

    def cancel(self) -> None:
        """Cancel the call at the member."""
        self._connection.of_member.pop(self.id, None)
        self._connection.windows.forget(self.id)
        self._connection.client.cancel(self.id)

    def take_data(self, data: bytes) -> None:
        """Pass on bytes of the member, unless the stages need the complete message first."""
        if not self.buffers:
            self.has_forwarded = True
            self._connection.server.forward(self.service_id, data)
        self.note_window()

    def take(self, wire: bytes) -> None:
        """Pass on a message of the member."""
        kind = self._method.response_type
        self.outer.response(Message(wire, kind and kind.FromString))

    def end(self, status: int, text: str) -> None:
        """A stage may have ended the call at its response."""
        self._connection.windows.forget(self.id)
        if self._connection.of_member.pop(self.id, None) is not None:
            self.outer.end(status, text)


def _only_records(service: ServiceEnd, member: MemberEnd) -> bool:
    first = service.inner
    return (first.inner if isinstance(first, Recorder) else first) is member


def _decode_compressed(kind: Any, wire: bytes) -> Any:
    return kind.FromString(inflate(Compressed(wire), DECODED_REQUEST_BYTES_MAX))
