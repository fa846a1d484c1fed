"""The server side of gRPC over one HTTP/2 connection, without I/O.

A unary call that arrives in one piece takes a fast path: one HTTP/2 event, one UnaryCall, and one
`reply` from cached header blocks. All other calls collect their bytes in a `Call`.

A call ends by `reply` or `finish`, when the client cancels it, or when it is refused here (too
large, not gRPC). For a refused call that was already reported, CallCancelled follows.

Deadlines are the caller's task: end a call with DEADLINE_EXCEEDED after its `timeout`.
"""

from __future__ import annotations

from typing import Final

from conclave.transport.grpc.event import (
    CallCancelled,
    CallStarted,
    ConnectionClosed,
    Drained,
    HalfClosed,
    MessageReceived,
    ServerEvent,
    UnaryCall,
)
from conclave.transport.grpc.head import (
    OK_TRAILERS,
    RESPONSE_HEADERS,
    Head,
    is_head,
    parse_head,
    split_timeout,
    status_trailers,
    with_timeout,
)
from conclave.transport.grpc.message import (
    PREFIX,
    PREFIX_BYTES,
    Compressed,
    MessageReader,
    MessageRefused,
    encode_message,
    inflate,
)
from conclave.transport.grpc.ping import SECONDS_MIN, PingLimiter
from conclave.transport.grpc.status import Status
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

BANDWIDTH_PING: Final = bytes((2, 4, 16, 16, 9, 14, 7, 7))
"""The payload of the pings with which grpc-go measures the bandwidth. They have no timeout.
Source: grpc-go internal/transport/bdp_estimator.go."""
POSTPONED_BYTES_MAX: Final = 32 << 10
"""Bytes that are sent before a postponed ping is acknowledged. grpc-go enlarges its windows after
an acknowledgement, if two thirds of their initial 64 KiB have arrived since the ping."""
PROMPT_PINGS: Final = 4
"""Pings that are acknowledged at once after these bytes, so that the client measures the true round
trip of large responses."""
_HEADS_MAX: Final = 64
_COPIED_BYTES_MAX: Final = 1 << 20
"""A larger message of a stream is not joined with its prefix. It can have hundreds of MiB."""


class Call:
    """A call whose request is incomplete, or whose answer has begun."""

    __slots__ = ("answering", "head", "message", "reader")

    def __init__(self, head: Head, message_bytes_max: int) -> None:
        self.head = head
        self.reader = MessageReader(message_bytes_max, gzip=head.gzip)
        self.message: bytes | None = None
        """The message of a unary request."""
        self.answering = False
        """The initial headers were sent."""


class GrpcServer:
    """One client connection: turns received bytes into events, and answers into bytes.

    Args:
        unary: paths ("/package.Service/Method") whose calls are reported as one UnaryCall. Calls of
            all other paths, known or not, are reported as CallStarted and its messages.
        message_bytes_max: larger requests are refused with RESOURCE_EXHAUSTED.
        ping_seconds_min: minimum time between pings of a client with open calls.
        acknowledges_pings: False = each ping is an event, for a caller that passes it on. The
            caller then calls `acknowledge`, and `ping_seconds_min` does not apply.
        postpones_pings: the acknowledgement of a `BANDWIDTH_PING` after a response waits until
            much data was sent, or until the caller calls `acknowledge_postponed`. grpc-go sends
            one after each response, but only one at a time.
        inflates_unary: False = the message of a UnaryCall may be `Compressed`, for the same caller.
        reports_windows: WindowGrown is an event, for the same caller.
    """

    def __init__(
        self,
        *,
        unary: frozenset[str],
        message_bytes_max: int,
        limits: Limits | None = None,
        ping_seconds_min: float = SECONDS_MIN,
        acknowledges_pings: bool = True,
        postpones_pings: bool = False,
        inflates_unary: bool = True,
        reports_windows: bool = False,
    ) -> None:
        self._limits = limits or Limits()
        self._unary = unary
        self._message_bytes_max = message_bytes_max
        self._connection = Http2Connection(
            client=False,
            limits=self._limits,
            acknowledges_pings=acknowledges_pings and not postpones_pings,
            reports_windows=reports_windows,
        )
        self._acknowledges_pings = acknowledges_pings
        self._postpones_pings = postpones_pings
        self.postponed_ping: bytes | None = None
        """The payload of a ping that is not acknowledged yet."""
        self._sent_bytes = 0
        """Bytes sent since they last reached `POSTPONED_BYTES_MAX`."""
        self._prompt_pings = 0
        """This many of the next pings are not postponed."""
        self._inflates_unary = inflates_unary
        self._calls: dict[int, Call] = {}
        self._heads: dict[Headers, Head] = {}
        self._last_headers: Headers = ()
        self._last_head = Head("", {}, None, unary=False)
        self._pings = PingLimiter(ping_seconds_min)
        self._partial_bytes = 0
        """Bytes held for incomplete requests, in all calls."""
        self._inflated_bytes = 0
        """Decompressed bytes in the current `receive`."""
        self._events: list[ServerEvent] = []

    def receive(self, data: bytes, now: float) -> list[ServerEvent]:
        """Process bytes from the socket. `now` is in monotonic seconds, for the limits on pings and
        floods."""
        events = self._events = []
        self._inflated_bytes = 0
        for event in self._connection.receive(data, now):
            if type(event) is RequestReceived:
                self._on_request(event)
            else:
                self._on_event(event, now)
        return events

    @property
    def has_input(self) -> bool:
        """Whether `receive` has stopped at `Limits.slice_bytes`. Call it again, with b""."""
        return self._connection.has_input

    def expire(self, now: float) -> bool:
        """End the connection if the client stopped in the middle of a call's headers. Returns
        whether it did. Call this periodically."""
        overdue = self._connection.expire(now)
        if overdue:
            self._calls.clear()
        return overdue

    def data_to_send(self) -> bytes:
        """Return and remove all bytes that can be sent now. Call it once per turn; b"" = none."""
        data = self._connection.data_to_send()
        self._sent_bytes += len(data)
        if self._sent_bytes >= POSTPONED_BYTES_MAX:
            self._sent_bytes, self._prompt_pings = 0, PROMPT_PINGS
            self.acknowledge_postponed()
            data += self._connection.data_to_send()
        return data

    @property
    def http2(self) -> Http2Connection:
        """The connection below, for a caller that passes flow control on."""
        return self._connection

    @property
    def open_calls(self) -> int:
        """Number of calls that have not ended."""
        return self._connection.open_streams

    @property
    def buffered_total(self) -> int:
        """Bytes of all calls that wait for the client's flow control."""
        return self._connection.waiting_bytes

    @property
    def closed(self) -> bool:
        """True if the connection must end: write `data_to_send()`, then close the socket.

        Check it after each turn, too: `reply` or `send` ends the connection of a client that sends
        requests but never reads.
        """
        return self._connection.closed

    def buffered(self, call_id: int) -> int:
        """Bytes of this call that wait for the client's flow control. Drained follows when it
        reaches 0."""
        return self._connection.pending_bytes(call_id)

    def awaits(self, call_id: int) -> bool:
        """Whether the client still waits for this call, so it is neither finished nor cancelled."""
        return self._connection.is_open(call_id)

    def reply(self, call_id: int, message: bytes) -> None:
        """Answer a unary call with status OK. Ignored if the call has ended, as in all methods
        below."""
        self._connection.send_exchange(
            call_id, RESPONSE_HEADERS, PREFIX.pack(0, len(message)) + message, OK_TRAILERS
        )

    def begin_reply(self, call_id: int, size: int) -> None:
        """Begin to answer a unary call with a message of `size` bytes. `send_part` sends them, then
        `end_reply` ends the call."""
        self._connection.send_headers(call_id, RESPONSE_HEADERS)
        self._connection.send_data(call_id, PREFIX.pack(0, size))

    def send_part(self, call_id: int, part: bytes) -> None:
        """Send the next bytes of the message. Wait while much is `buffered`."""
        self._connection.send_data(call_id, part)

    def end_reply(self, call_id: int) -> None:
        """End the call with status OK."""
        self._connection.send_trailers(call_id, OK_TRAILERS)

    def send(self, call_id: int, message: bytes) -> None:
        """Send one message of a streamed answer."""
        call = self._calls.get(call_id)
        if call is None:
            return
        if not call.answering:
            call.answering = True
            self._connection.send_headers(call_id, RESPONSE_HEADERS)
        if len(message) < _COPIED_BYTES_MAX:
            self._connection.send_data(call_id, encode_message(message))
        else:
            self._connection.send_data(call_id, PREFIX.pack(0, len(message)))
            self._connection.send_data(call_id, message)

    def forward(self, call_id: int, data: bytes) -> None:
        """Send bytes of another server's response, with their prefixes. `finish` ends the call."""
        if not self._connection.has_sent_headers(call_id):
            self._connection.send_headers(call_id, RESPONSE_HEADERS)
        self._connection.send_data(call_id, data)

    def finish(self, call_id: int, status: int = Status.OK, text: str = "") -> None:
        """End the call after the messages sent before."""
        trailers = status_trailers(status, text)
        self._forget(call_id)
        if self._connection.has_sent_headers(call_id):
            self._connection.send_trailers(call_id, trailers)
        else:
            self._connection.send_headers(call_id, RESPONSE_HEADERS + trailers, end_stream=True)

    def refuse(self, call_id: int) -> None:
        """End a call that was not processed. Clients send it again, on any connection."""
        self.reset(call_id, ErrorCode.REFUSED_STREAM)

    def reset(self, call_id: int, code: int) -> None:
        """End a call with an error code of HTTP/2 instead of a status."""
        self._forget(call_id)
        self._connection.reset(call_id, code)

    def hold(self, call_id: int, *, held: bool) -> None:
        """Stop giving the client room for more requests of a call, or go on."""
        self._connection.hold(call_id, held=held)

    def announce_streams_max(self, streams_max: int) -> None:
        """Ask the client for at most this many concurrent calls."""
        self._connection.announce_streams_max(streams_max)

    def acknowledge(self, payload: bytes) -> None:
        """Acknowledge a ping."""
        self._connection.ping(payload, acknowledges=True)

    def acknowledge_postponed(self) -> None:
        """Acknowledge the postponed ping, if there is one."""
        payload, self.postponed_ping = self.postponed_ping, None
        if payload is not None and not self.closed:
            self.acknowledge(payload)

    def ping(self) -> None:
        """Send a PING to a silent client. Anything that it sends next shows that it is alive."""
        self._connection.ping(bytes(8))

    def goaway(self, reason: str = "", code: int = ErrorCode.NO_ERROR) -> None:
        """Accept no more calls. Open ones may end. Close the socket once `open_calls` is 0."""
        self._connection.goaway(code, reason)

    def _on_request(self, event: RequestReceived) -> None:
        """Handle a complete request, with a fast path for one uncompressed message of a unary
        method."""
        head = self._head_of(event.headers)
        data = event.data
        size = len(data) - PREFIX_BYTES
        if (
            size >= 0
            and head.unary
            and PREFIX.unpack_from(data) == (0, size)
            and size <= self._message_bytes_max
        ):
            self._events.append(
                UnaryCall(event.stream_id, head.path, head.metadata, head.timeout, data[5:])
            )
        elif self._start(event.stream_id, head):
            self._take_data(event.stream_id, data)
            self._half_close(event.stream_id)

    def _on_event(self, event: Event, now: float) -> None:
        match event:
            case HeadersReceived(stream_id, headers, end_stream):
                # Trailers may follow a call that has already ended here. Ignore them.
                if is_head(headers) and not self._start(stream_id, self._head_of(headers)):
                    return
                if end_stream:
                    self._half_close(stream_id)
            case DataReceived(stream_id, data, end_stream):
                self._take_data(stream_id, data)
                if end_stream:
                    self._half_close(stream_id)
            case StreamReset(stream_id):
                self._forget(stream_id)
                self._events.append(CallCancelled(stream_id))
            case StreamDrained(stream_id):
                self._events.append(Drained(stream_id))
            case PingReceived(payload, provoked) if self._acknowledges_pings:
                self._on_ping(payload, now, provoked)
            case PingReceived() | WindowGrown():
                self._events.append(event)
            case ConnectionTerminated(_, reason):
                self._calls.clear()
                self._events.append(ConnectionClosed(reason))
            case RequestReceived() | ResponseReceived() | GoAwayReceived() | PingAcknowledged():
                pass  # the first is handled in `receive`, and the others need no action

    def _head_of(self, headers: Headers) -> Head:
        """Parse headers. The same tuple as last time is the common case."""
        if headers is self._last_headers:
            return self._last_head
        plain, timeout = split_timeout(headers)
        head = self._heads.get(plain)
        if head is None:
            if len(self._heads) >= _HEADS_MAX:
                self._heads.clear()
            head = self._heads[plain] = parse_head(plain, self._unary)
        if timeout is not None:
            head = with_timeout(head, timeout)
        self._last_headers, self._last_head = headers, head
        return head

    def _start(self, call_id: int, head: Head) -> bool:
        if head.http_refusal:
            status = (b":status", b"%d" % head.http_refusal)
            self._connection.send_headers(call_id, (status,), end_stream=True)
            return False
        if head.refusal is not None:
            self.finish(call_id, *head.refusal)
            return False
        self._calls[call_id] = Call(head, self._message_bytes_max)
        if not head.unary:
            self._events.append(CallStarted(call_id, head.path, head.metadata, head.timeout))
        return True

    def _take_data(self, call_id: int, data: bytes) -> None:
        call = self._calls.get(call_id)
        if call is None:
            return
        try:
            for message in self._split_messages(call.reader, data):
                self._take_message(call_id, call, message)
        except MessageRefused as refused:
            self._refuse(call_id, call, refused)

    def _split_messages(self, reader: MessageReader, data: bytes) -> list[bytes]:
        held = reader.held
        try:
            messages = reader.add(data)
        except MessageRefused:
            self._partial_bytes += reader.held - held
            raise
        self._count_partial_bytes(reader.held - held)
        return messages

    def _count_partial_bytes(self, size: int) -> None:
        self._partial_bytes += size
        if self._partial_bytes > self._limits.partial_bytes_max:
            text = "too many bytes in incomplete requests"
            raise MessageRefused(Status.RESOURCE_EXHAUSTED, text)

    def _take_message(self, call_id: int, call: Call, message: bytes) -> None:
        if type(message) is Compressed and (self._inflates_unary or not call.head.unary):
            message = self._inflate(message)
        if not call.head.unary:
            self._events.append(MessageReceived(call_id, message))
        elif call.message is None:
            call.message = message
            self._count_partial_bytes(len(message))  # counts until the client ends the request
        else:
            raise MessageRefused(Status.INTERNAL, "unary request has more than one message")

    def _inflate(self, message: Compressed) -> bytes:
        """Decompress a message. The total per `receive` is limited, since a few bytes can expand to
        many."""
        if self._inflated_bytes > self._limits.partial_bytes_max:
            raise MessageRefused(Status.RESOURCE_EXHAUSTED, "too many compressed messages at once")
        plain = inflate(message, self._message_bytes_max)
        self._inflated_bytes += len(plain)
        return plain

    def _refuse(self, call_id: int, call: Call, refused: MessageRefused) -> None:
        self.finish(call_id, refused.status, refused.text)
        if not call.head.unary:
            self._events.append(CallCancelled(call_id))

    def _half_close(self, call_id: int) -> None:
        call = self._calls.get(call_id)
        if call is None:
            return
        if call.reader.held:
            self._refuse(call_id, call, MessageRefused(Status.INTERNAL, "incomplete message"))
        elif not call.head.unary:
            self._events.append(HalfClosed(call_id))
        elif call.message is None:
            text = "unary request has no message"
            self._refuse(call_id, call, MessageRefused(Status.INTERNAL, text))
        else:
            head = call.head
            self._forget(call_id)
            self._events.append(
                UnaryCall(call_id, head.path, head.metadata, head.timeout, call.message)
            )

    def _forget(self, call_id: int) -> None:
        call = self._calls.pop(call_id, None)
        if call is not None:
            self._partial_bytes -= call.reader.held + len(call.message or b"")

    def _on_ping(self, payload: bytes, now: float, provoked: bool) -> None:
        if self._postpones_pings:
            self.acknowledge_postponed()
            self.postponed_ping = payload
            if payload != BANDWIDTH_PING or not provoked or self._prompt_pings:
                self._prompt_pings = max(0, self._prompt_pings - 1)
                self.acknowledge_postponed()
        if not self._pings.allows(now, self.open_calls, provoked=provoked):
            self._connection.terminate(ErrorCode.ENHANCE_YOUR_CALM, "too_many_pings")
            self._calls.clear()
            self._events.append(ConnectionClosed("too_many_pings"))
