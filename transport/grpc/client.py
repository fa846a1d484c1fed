"""The client side of gRPC over one HTTP/2 connection, without I/O.

A call begins with `unary` (a complete request) or `start`. It ends with one UnaryReply or
CallEnded, or with ConnectionClosed for all calls. The server receives the timeout, but the caller
must also measure it and call `cancel`.
"""

from __future__ import annotations

from typing import Final

from conclave.transport.grpc.event import (
    CallEnded,
    ClientEvent,
    ConnectionClosed,
    Drained,
    Draining,
    MessageReceived,
    Metadata,
    ResponseStarted,
    UnaryReply,
)
from conclave.transport.grpc.head import (
    OK_TRAILERS,
    encode_timeout,
    parse_response,
    request_headers,
)
from conclave.transport.grpc.message import (
    PREFIX,
    PREFIX_BYTES,
    Compressed,
    MessageReader,
    MessageRefused,
    encode_message,
)
from conclave.transport.grpc.status import Status, status_of_http
from conclave.transport.http2.connection import Http2Connection
from conclave.transport.http2.errors import ErrorCode
from conclave.transport.http2.event import (
    ConnectionTerminated,
    DataReceived,
    Event,
    GoAwayReceived,
    Headers,
    HeadersReceived,
    PingAcknowledged,
    PingReceived,
    RequestReceived,
    ResponseReceived,
    StreamDrained,
    StreamReset,
    WindowGrown,
)
from conclave.transport.http2.limits import Limits

_STATUS_OF_RESET: Final[dict[int, Status]] = {
    ErrorCode.REFUSED_STREAM: Status.UNAVAILABLE,
    ErrorCode.CANCEL: Status.CANCELLED,
    ErrorCode.ENHANCE_YOUR_CALM: Status.RESOURCE_EXHAUSTED,
    ErrorCode.INADEQUATE_SECURITY: Status.PERMISSION_DENIED,
}
MESSAGE_BYTES_MAX: Final = 0x7FFF_FFFF
"""etcd's own client also accepts replies of any size."""


class AnswerState:
    """The state of the answer to an open call."""

    __slots__ = ("http_status", "reader", "started")

    def __init__(self, message_bytes_max: int) -> None:
        self.reader = MessageReader(message_bytes_max)
        self.started = False
        self.http_status = 200


class GrpcClient:
    """One connection to a server: turns calls into bytes, and received bytes into events."""

    def __init__(
        self,
        authority: str,
        *,
        user_agent: str = "conclave",
        message_bytes_max: int = MESSAGE_BYTES_MAX,
        limits: Limits | None = None,
        secure: bool = False,
        metadata: Headers = (),
        reports_frames: bool = False,
    ) -> None:
        """`metadata` is sent with every call. With `reports_frames`, DataReceived and StreamReset
        precede the events that they cause, except for a UnaryReply."""
        self._reports_frames = reports_frames
        self._authority = authority
        self._metadata = metadata
        self._scheme = "https" if secure else "http"
        self._user_agent = user_agent
        self._message_bytes_max = message_bytes_max
        self._connection = Http2Connection(client=True, limits=limits)
        self._heads: dict[str, Headers] = {}
        self._answers: dict[int, AnswerState] = {}
        self._events: list[ClientEvent] = []
        self._pings = 0
        """Pings that wait for their acknowledgement."""

    def unary(
        self,
        path: str,
        message: bytes,
        metadata: Headers = (),
        timeout: float | None = None,
        bytes_max: int = 0,
    ) -> int:
        """Send a complete request with one message, which may be `Compressed`. Returns the call ID.

        A response above `bytes_max` is not collected, and the call ends with RESOURCE_EXHAUSTED.
        0 = the limit of the connection.

        Raises:
            ConnectionLost: the connection is closed or closing.
            StreamsExhausted: the server allows no further call for now.
        """
        head = self._head(path, metadata, timeout)
        if compressed := type(message) is Compressed:
            head += ((b"grpc-encoding", b"gzip"),)
        data = PREFIX.pack(compressed, len(message)) + message
        call_id = self._connection.open_exchange(head, data)
        self._answers[call_id] = AnswerState(bytes_max or self._message_bytes_max)
        return call_id

    def start(
        self, path: str, metadata: Headers = (), timeout: float | None = None, bytes_max: int = 0
    ) -> int:
        """Open a call whose messages follow by `send`. Otherwise like `unary`."""
        call_id = self._connection.open_stream(self._head(path, metadata, timeout))
        self._answers[call_id] = AnswerState(bytes_max or self._message_bytes_max)
        return call_id

    def send(self, call_id: int, message: bytes) -> None:
        """Send one message. Ignored if the call has ended, as in all methods below."""
        self._connection.send_data(call_id, encode_message(message))

    def half_close(self, call_id: int) -> None:
        """End the request: no further messages follow on this call."""
        self._connection.send_data(call_id, b"", end_stream=True)

    def cancel(self, call_id: int) -> None:
        """Cancel a call. No event follows for it."""
        if self._answers.pop(call_id, None) is not None:
            self._connection.reset(call_id, ErrorCode.CANCEL)

    def hold(self, call_id: int, *, held: bool) -> None:
        """Stop giving the server room for more responses of a call, or go on."""
        self._connection.hold(call_id, held=held)

    def ping(self, payload: bytes) -> None:
        """Send a PING with eight bytes. PingAcknowledged follows."""
        self._pings += 1
        self._connection.ping(payload)

    def receive(self, data: bytes, now: float) -> list[ClientEvent]:
        """Process bytes from the socket. `now` is in monotonic seconds."""
        events = self._events = []
        for event in self._connection.receive(data, now):
            if type(event) is ResponseReceived:
                self._on_response(event)
            else:
                self._on_event(event)
        return events

    def data_to_send(self) -> bytes:
        """Return and remove all bytes that can be sent now."""
        return self._connection.data_to_send()

    @property
    def http2(self) -> Http2Connection:
        """The connection below, for a caller that passes flow control on."""
        return self._connection

    @property
    def streams_max(self) -> int | None:
        """Number of concurrent calls that the server allows; None = it has set no limit."""
        return self._connection.peer_streams_max

    @property
    def closed(self) -> bool:
        """True after ConnectionClosed."""
        return self._connection.closed

    def buffered(self, call_id: int) -> int:
        """Bytes of this call that wait for the server's flow control."""
        return self._connection.pending_bytes(call_id)

    def missing(self, call_id: int) -> int:
        """Bytes that the server still has to send of this call's current message."""
        answer = self._answers.get(call_id)
        return 0 if answer is None else answer.reader.missing

    def _head(self, path: str, metadata: Headers, timeout: float | None) -> Headers:
        head = self._heads.get(path)
        if head is None:
            head = request_headers(path, self._authority, self._user_agent, self._scheme)
            head = self._heads[path] = head + self._metadata
        if metadata:
            head += metadata
        if timeout is not None:
            head += ((b"grpc-timeout", encode_timeout(timeout)),)
        return head

    def _on_response(self, event: ResponseReceived) -> None:
        """Fast path for a complete reply with one uncompressed message and status OK."""
        data = event.data
        size = len(data) - PREFIX_BYTES
        if (
            event.trailers == OK_TRAILERS
            and event.headers[0][1] == b"200"
            and 0 <= size <= self._message_bytes_max
            and PREFIX.unpack_from(data) == (0, size)
        ):
            del self._answers[event.stream_id]
            self._events.append(UnaryReply(event.stream_id, data[PREFIX_BYTES:]))
            return
        self._on_headers(event.stream_id, event.headers, end_stream=False)
        self._on_data(event.stream_id, data, end_stream=False)
        self._on_headers(event.stream_id, event.trailers, end_stream=True)

    def _on_event(self, event: Event) -> None:
        match event:
            case HeadersReceived(stream_id, headers, end_stream):
                self._on_headers(stream_id, headers, end_stream)
            case DataReceived(stream_id, data, end_stream):
                self._on_data(stream_id, data, end_stream)
            case StreamReset(stream_id, code, reason):
                if self._reports_frames:
                    self._events.append(event)
                status = _STATUS_OF_RESET.get(code, Status.INTERNAL)
                self._end(stream_id, status, reason, unprocessed=code == ErrorCode.REFUSED_STREAM)
            case StreamDrained(stream_id):
                self._events.append(Drained(stream_id))
            case GoAwayReceived(_, code, reason):
                self._events.append(Draining(reason, code))
            case PingAcknowledged() if self._pings:
                self._pings -= 1
                self._events.append(event)
            case ConnectionTerminated(_, reason):
                self._answers.clear()
                self._events.append(ConnectionClosed(reason))
            case (
                PingReceived()
                | PingAcknowledged()
                | RequestReceived()
                | ResponseReceived()
                | WindowGrown()
            ):
                pass

    def _on_headers(self, call_id: int, headers: Headers, end_stream: bool) -> None:
        answer = self._answers.get(call_id)
        if answer is None:
            return
        http_status, status, text, metadata = parse_response(headers)
        if not answer.started and 100 <= http_status < 200:
            return
        if not answer.started:
            answer.started = True
            answer.http_status = http_status
            if not end_stream:
                self._events.append(ResponseStarted(call_id, metadata))
        if end_stream:
            self._end_by_trailers(call_id, answer, status, text, metadata)

    def _end_by_trailers(
        self, call_id: int, answer: AnswerState, status: int | None, text: str, metadata: Metadata
    ) -> None:
        if status is None:
            status = status_of_http(answer.http_status)
            text = f"no grpc-status; HTTP status {answer.http_status}"
        elif answer.reader.held and status == Status.OK:
            status, text = Status.INTERNAL, "incomplete message"
        self._end(call_id, status, text, metadata)

    def _on_data(self, call_id: int, data: bytes, end_stream: bool) -> None:
        answer = self._answers.get(call_id)
        if answer is None:
            return
        try:
            messages = answer.reader.add(data)
        except MessageRefused as refused:
            self._end(call_id, refused.status, refused.text)
            self._connection.reset(call_id, ErrorCode.CANCEL)
            return
        if self._reports_frames:
            self._events.append(DataReceived(call_id, data, end_stream))
        for message in messages:
            self._events.append(MessageReceived(call_id, message))
        if end_stream:
            self._end(call_id, Status.INTERNAL, "the response ended without trailers")

    def _end(
        self,
        call_id: int,
        status: int,
        text: str,
        metadata: Metadata | None = None,
        *,
        unprocessed: bool = False,
    ) -> None:
        if self._answers.pop(call_id, None) is not None:
            self._events.append(CallEnded(call_id, status, text, metadata or {}, unprocessed))
