"""One HTTP/2 connection as a codec without I/O.

    socket ── receive(data, now) ──► events ──► caller ── send_* ──► data_to_send() ── socket

- **Done here:** preface and SETTINGS, acknowledgements, flow control in both directions, header
  compression, the order of frames, and the limits in `Limits`.
- **Not done:** TLS, server push (refused), priorities (ignored), the check of content-length.

A server that has finished its answer does not wait for the rest of the request. It resets the
stream with NO_ERROR (RFC 9113 §8.1). Frames that the peer sent before it received a reset are
ignored.

`receive` never raises. A protocol error ends the stream (StreamReset) or the connection
(ConnectionTerminated). The caller then writes `data_to_send()` and closes the socket.

The caller must stop reading while its socket accepts no bytes, because every received PING and
SETTINGS causes an acknowledgement.
"""

from __future__ import annotations

from conclave.transport.errors import ConnectionLost, StreamsExhausted
from conclave.transport.http2 import frame
from conclave.transport.http2.errors import ConnectionViolation, ErrorCode
from conclave.transport.http2.event import ConnectionTerminated, Event, Headers
from conclave.transport.http2.flow import Stream
from conclave.transport.http2.frame import PREFACE, WINDOW_UPDATE, Setting
from conclave.transport.http2.limits import ANY_STREAMS, Limits
from conclave.transport.http2.receiver import Receiver
from conclave.transport.http2.sender import INITIAL_WINDOW, Sender
from conclave.transport.http2.stream import StreamTable


class Http2Connection:
    """One side of one connection.

    Args:
        client: this side opens the streams.
        limits: the limits for the peer.
        acknowledges_pings: False = the caller does, by `ping`.
        reports_windows: each WINDOW_UPDATE of an open stream is an event.
    """

    def __init__(
        self,
        *,
        client: bool,
        limits: Limits | None = None,
        acknowledges_pings: bool = True,
        reports_windows: bool = False,
    ) -> None:
        self._client = client
        self._limits = limits or Limits()
        self._sender = Sender()
        self._streams = StreamTable(client, self._limits, self._sender)
        self._receiver = Receiver(client, self._limits, self._sender, self._streams)
        self._receiver.acknowledges_pings = acknowledges_pings
        self._receiver.reports_windows = reports_windows
        self._closed = False
        self._send_initial_settings()

    def _send_initial_settings(self) -> None:
        limits = self._limits
        values = {
            Setting.INITIAL_WINDOW_SIZE: limits.stream_window_bytes,
            Setting.MAX_FRAME_SIZE: limits.frame_bytes_max,
            Setting.MAX_HEADER_LIST_SIZE: limits.header_list_bytes_max,
        }
        if self._client:
            self._sender.control(PREFACE)
            values[Setting.ENABLE_PUSH] = 0
        elif limits.streams_max < ANY_STREAMS:
            values[Setting.MAX_CONCURRENT_STREAMS] = limits.streams_max
        self._sender.control(frame.encode_settings(values))
        if extra := limits.connection_window_bytes - INITIAL_WINDOW:
            self._sender.control(frame.encode_word(WINDOW_UPDATE, 0, extra))

    @property
    def closed(self) -> bool:
        """True after this side ended the connection by `terminate` or for a protocol error."""
        return self._closed

    @property
    def open_streams(self) -> int:
        """Number of streams that are not closed."""
        return len(self._streams.open)

    @property
    def waiting_bytes(self) -> int:
        """Bytes of all streams that wait for the peer's flow control."""
        return self._sender.waiting_bytes

    @property
    def peer_streams_max(self) -> int | None:
        """Number of concurrent streams that the peer allows; None = it has set no limit."""
        return self._sender.streams_max

    @property
    def peer_initial_window(self) -> int:
        """Bytes that the peer accepts on a new stream."""
        return self._sender.stream_window

    def peer_window(self, stream_id: int) -> int:
        """Bytes that the peer still accepts on a stream, or on the connection for ID 0."""
        if stream_id == 0:
            return self._sender.window
        stream = self._streams.open.get(stream_id)
        return 0 if stream is None else stream.send_window

    def has_sent_headers(self, stream_id: int) -> bool:
        """Whether this side has sent the first header block of an open stream."""
        stream = self._streams.open.get(stream_id)
        return stream is not None and stream.answered

    def pending_bytes(self, stream_id: int) -> int:
        """Bytes of one stream that wait for the peer's flow control."""
        stream = self._streams.open.get(stream_id)
        return stream.outbox.size if stream is not None and stream.outbox is not None else 0

    def is_open(self, stream_id: int) -> bool:
        """Whether data can still be sent on the stream."""
        stream = self._streams.open.get(stream_id)
        return stream is not None and not stream.local_closed

    def receive(self, data: bytes, now: float) -> list[Event]:
        """Process bytes from the peer. `now` is in monotonic seconds."""
        if not self._closed:
            try:
                self._receiver.receive(data, now)
            except ConnectionViolation as violation:
                self._terminate(violation.code, violation.reason)
        return self._receiver.take_events()

    @property
    def has_input(self) -> bool:
        """Whether `receive` has stopped at `Limits.slice_bytes`. Call it again, with b""."""
        return bool(self._receiver.stopped_at) and not self.closed

    def expire(self, now: float) -> bool:
        """End the connection if a header block has been incomplete for too long. Returns whether it
        was. Call this periodically."""
        overdue = not self._closed and self._receiver.is_overdue(now)
        if overdue:
            self._terminate(ErrorCode.ENHANCE_YOUR_CALM, "incomplete header block")
        return overdue

    def data_to_send(self) -> bytes:
        """Return and remove all bytes that can be sent now."""
        return self._sender.take()

    def open_stream(self, headers: Headers, *, end_stream: bool = False) -> int:
        """Client: begin a request and return its stream ID.

        Raises:
            ConnectionLost: the connection is closed or closing, or has no stream IDs left.
            StreamsExhausted: the peer allows no more concurrent streams for now.
        """
        stream = self._new_stream()
        self._sender.headers(stream, headers, end_stream)
        return stream.id

    def open_exchange(self, headers: Headers, data: bytes) -> int:
        """Client: send a complete request and return its stream ID. Raises like `open_stream`."""
        stream = self._new_stream()
        self._sender.headers(stream, headers, end_stream=False)
        self._sender.data(stream, data, end_stream=True)
        return stream.id

    def _new_stream(self) -> Stream:
        stream_id = self._streams.last_stream_id + 2 if self._streams.last_stream_id else 1
        if self._closed or self._receiver.peer_goes_away or stream_id > frame.STREAM_MASK:
            raise ConnectionLost
        streams_max = self._sender.streams_max
        if streams_max is not None and len(self._streams.open) >= streams_max:
            raise StreamsExhausted
        return self._streams.add(stream_id)

    def send_headers(self, stream_id: int, headers: Headers, *, end_stream: bool = False) -> None:
        """Send headers (not trailers). Ignored if the stream is closed, as in all methods below."""
        stream = self._writable(stream_id)
        if stream is not None:
            self._sender.headers(stream, headers, end_stream)
            self._end_if_sent(stream)

    def send_data(self, stream_id: int, data: bytes, *, end_stream: bool = False) -> None:
        """Send bytes, or queue them until the peer's flow control allows them.

        If more than `send_buffer_bytes_max` wait, the connection ends.
        """
        stream = self._writable(stream_id)
        if stream is not None and self._buffer_allows():
            self._sender.data(stream, data, end_stream)
            self._end_if_sent(stream)

    def send_trailers(self, stream_id: int, trailers: Headers) -> None:
        """End the stream with trailers, after everything sent before."""
        stream = self._writable(stream_id)
        if stream is not None:
            self._sender.trailers(stream, trailers)
            self._end_if_sent(stream)

    def send_exchange(
        self, stream_id: int, headers: Headers, data: bytes, trailers: Headers
    ) -> None:
        """Send a complete answer: headers, data, trailers."""
        stream = self._writable(stream_id)
        if stream is None:
            return
        if self._sender.exchange(stream, headers, data, trailers):
            if stream.remote_closed:
                del self._streams.open[stream_id]
            else:
                self._end_if_sent(stream)
        elif self._buffer_allows():
            self._sender.headers(stream, headers, end_stream=False)
            self._sender.data(stream, data, end_stream=False)
            self._sender.trailers(stream, trailers)
            self._end_if_sent(stream)

    def reset(self, stream_id: int, code: int = ErrorCode.CANCEL) -> None:
        """Close a stream at once and drop its queued bytes. No event follows."""
        if stream_id in self._streams.open:
            self._streams.reset(stream_id, code)

    def hold(self, stream_id: int, *, held: bool) -> None:
        """Stop refilling the receive window of a stream, or go on."""
        stream = self._streams.open.get(stream_id)
        if stream is not None:
            stream.held = held
            self._streams.use_window(stream, 0, refill=not stream.remote_closed)

    def grant(self, stream_id: int, size: int) -> None:
        """Raise the receive window of a stream, or of the connection for ID 0, to `size` bytes."""
        increment = 0
        if stream_id == 0:
            increment = self._receiver.window.raise_to(size)
        elif (stream := self._streams.open.get(stream_id)) is not None:
            increment = max(size - stream.receive_window, 0)
            stream.receive_window += increment
        if increment:
            self._sender.control(frame.encode_word(WINDOW_UPDATE, stream_id, increment))

    def announce_initial_window(self, size: int) -> None:
        """Set the receive window of new streams. Open streams gain or lose the difference."""
        if change := size - self._streams.initial_window:
            self._streams.initial_window = size
            for stream in self._streams.open.values():
                stream.receive_window += change
            self._sender.control(frame.encode_settings({Setting.INITIAL_WINDOW_SIZE: size}))

    def announce_streams_max(self, streams_max: int) -> None:
        """Ask the peer for fewer concurrent streams than `Limits` allows. This is not enforced."""
        self._sender.control(frame.encode_settings({Setting.MAX_CONCURRENT_STREAMS: streams_max}))

    def ping(self, payload: bytes, *, acknowledges: bool = False) -> None:
        """Send a PING with eight bytes, or the acknowledgement of one."""
        self._sender.control(frame.encode(frame.PING, frame.ACK if acknowledges else 0, 0, payload))

    def goaway(self, code: int = ErrorCode.NO_ERROR, reason: str = "") -> None:
        """Accept no further streams. Open ones continue. The caller closes the connection when none
        is left."""
        last = 0 if self._client else self._streams.last_stream_id
        self._streams.goes_away = True
        self._sender.control(frame.encode_goaway(last, code, reason))

    def terminate(self, code: ErrorCode, reason: str) -> None:
        """End the connection at once with GOAWAY, and close all streams. No event follows."""
        self._closed = True
        self.goaway(code, reason)
        for stream in list(self._streams.open.values()):
            self._streams.drop(stream)

    def _terminate(self, code: ErrorCode, reason: str) -> None:
        self.terminate(code, reason)
        self._receiver.add_event(ConnectionTerminated(code, reason))

    def _writable(self, stream_id: int) -> Stream | None:
        stream = self._streams.open.get(stream_id)
        return None if stream is None or stream.local_closed else stream

    def _buffer_allows(self) -> bool:
        if self._sender.waiting_bytes <= self._limits.send_buffer_bytes_max:
            return True
        reason = "the peer sends requests but does not read the responses"
        self._terminate(ErrorCode.ENHANCE_YOUR_CALM, reason)
        return False

    def _end_if_sent(self, stream: Stream) -> None:
        if stream.local_closed and stream.outbox is None:
            self._streams.end_local(stream)
