"""The receiving half of a connection: turns frames into events and enforces rules and limits.

There is one method per kind of frame. For an error of the peer, it raises ConnectionViolation,
which ends `receive`, or StreamViolation, which becomes RST_STREAM here.

`_unary_fast_path` is the fast path for unary calls. It turns headers that are directly followed by
the rest of a request into one event, and also those of a response if they were seen before.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from conclave.transport.http2 import frame
from conclave.transport.http2.errors import ConnectionViolation, ErrorCode, StreamViolation
from conclave.transport.http2.event import (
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
from conclave.transport.http2.flow import ReceiveWindow, Stream
from conclave.transport.http2.frame import (
    ACK,
    CONTINUATION,
    DATA,
    END_HEADERS,
    END_STREAM,
    GOAWAY,
    HEADER,
    HEADER_BYTES,
    HEADERS,
    PING,
    PREFACE,
    PRIORITY,
    PUSH_PROMISE,
    RST_STREAM,
    SETTINGS,
    STREAM_MASK,
    WINDOW_UPDATE,
)
from conclave.transport.http2.header import (
    Block,
    HeaderDecoder,
    request_error,
    response_error,
    trailers_error,
)
from conclave.transport.http2.limits import Limits, TokenBucket
from conclave.transport.http2.sender import Sender
from conclave.transport.http2.stream import StreamTable

LIST_TOO_LARGE: Final = "header list too large"
LASTING_S: Final = 1.0
"""A stream that was open for this long can be reset without limit: a client that ends cancels all
its watches at once. Floods of resets use short streams."""
BLOCK_S: Final = 5.0
"""Time limit for the frames of one header block. No other frames may come between them."""


class Receiver:
    """The state of received frames. Shares `sender` and `streams` with its connection."""

    def __init__(self, client: bool, limits: Limits, sender: Sender, streams: StreamTable) -> None:
        self.peer_goes_away = False
        self.acknowledges_pings = True
        self.reports_windows = False
        self._client = client
        self._limits = limits
        self._sender = sender
        self._streams = streams
        self._decoder = HeaderDecoder(limits.header_list_bytes_max)
        self._buffer = b""
        self.stopped_at = 0
        """Where the last slice ended in the buffer; 0 = all complete frames are processed."""
        self._events: list[Event] = []
        self._block: Block | None = None
        self._block_since = 0.0
        self._preface_left = b"" if client else PREFACE
        self._settings_seen = False
        self.window = ReceiveWindow(limits.connection_window_bytes, refills=limits.refills_windows)
        self._now = 0.0
        self._resets = TokenBucket(limits.resets_burst, limits.resets_per_second)
        self._settings = TokenBucket(limits.settings_burst, limits.settings_per_second)
        self._pings = TokenBucket(limits.pings_burst, limits.pings_per_second)
        self._idle = TokenBucket(limits.idle_frames_burst, limits.idle_frames_per_second)

    def take_events(self) -> list[Event]:
        """Return and remove the collected events."""
        events, self._events = self._events, []
        return events

    def add_event(self, event: Event) -> None:
        """Add an event caused by a method call. The next `receive` returns it."""
        self._events.append(event)

    def receive(self, data: bytes, now: float) -> None:
        """Process bytes, and turn all complete frames into events.

        Raises:
            ConnectionViolation: the connection must end.
        """
        self._now = now
        buffer = self._buffer + data if self._buffer else data
        if self._preface_left:
            buffer = self._take_preface(buffer)
        position, end, self.stopped_at = self.stopped_at, len(buffer), 0
        slice_end = position + self._limits.slice_bytes
        frame_bytes_max = self._limits.frame_bytes_max
        unpack = HEADER.unpack_from
        while end - position >= HEADER_BYTES:
            if position >= slice_end:
                self._buffer, self.stopped_at = buffer, position
                return
            word, flags, stream_id = unpack(buffer, position)
            size = word >> 8
            if size > frame_bytes_max:
                raise ConnectionViolation(ErrorCode.FRAME_SIZE_ERROR, "frame too large")
            start = position + HEADER_BYTES
            stop = start + size
            if stop > end:
                break
            payload = buffer[start:stop]
            kind = word & 0xFF
            position = stop
            try:
                if kind == HEADERS and flags == END_HEADERS:
                    position = self._unary_fast_path(buffer, stop, stream_id, payload) or stop
                if position == stop:
                    self._dispatch(kind, flags, stream_id & STREAM_MASK, payload)
            except StreamViolation as violation:
                self._fail_stream(violation)
        self._buffer = buffer[position:] if position < end else b""

    def is_overdue(self, now: float) -> bool:
        """Whether a header block has been incomplete for too long."""
        return self._block is not None and now - self._block_since > BLOCK_S

    def _take_preface(self, buffer: bytes) -> bytes:
        """Compare the client's preface, which may arrive in parts."""
        expected = self._preface_left
        size = min(len(expected), len(buffer))
        if buffer[:size] != expected[:size]:
            raise ConnectionViolation(ErrorCode.PROTOCOL_ERROR, "invalid HTTP/2 connection preface")
        self._preface_left = expected[size:]
        return buffer[size:]

    def _unary_fast_path(self, buffer: bytes, position: int, stream_id: int, block: bytes) -> int:
        """Process the frames that complete a unary call. Returns the position after them.

        Returns 0 if the frames have another form or something is unusual. Then nothing was changed,
        and the frames are processed one by one. A malformed head raises here, too.
        """
        start = position + HEADER_BYTES
        if start > len(buffer):
            return 0
        word, flags, data_stream_id = HEADER.unpack_from(buffer, position)
        stop: int = start + (word >> 8)
        if word & 0xFF != DATA or data_stream_id != stream_id or stop > len(buffer):
            return 0
        if self._block is not None or stop - start > self._limits.frame_bytes_max:
            return 0
        if self._client:
            if flags:
                return 0
            return self._response_fast_path(buffer, start, stop, stream_id, block)
        if flags != END_STREAM or not self._streams.may_add(stream_id) or not self._settings_seen:
            return 0
        stream = self._streams.add(stream_id)
        stream.opened_at = self._now
        headers = self._decoder.heads.get(block)
        if headers is None:
            headers = self._decode(stream_id, block)
            self._take_head(stream, block, headers)
        stream.head_seen = stream.remote_closed = True
        self._use_window(stop - start)
        self._events.append(RequestReceived(stream_id, headers, buffer[start:stop]))
        return stop

    def _response_fast_path(
        self, buffer: bytes, start: int, stop: int, stream_id: int, block: bytes
    ) -> int:
        stream = self._streams.open.get(stream_id)
        headers = self._decoder.heads.get(block)
        begin = stop + HEADER_BYTES
        if headers is None or stream is None or stream.head_seen or begin > len(buffer):
            return 0
        word, flags, tail_stream_id = HEADER.unpack_from(buffer, stop)
        end: int = begin + (word >> 8)
        if word & 0xFF != HEADERS or tail_stream_id != stream_id or end > len(buffer):
            return 0
        trailers = self._decoder.tails.get(buffer[begin:end])
        if trailers is None or flags != END_HEADERS | END_STREAM or not stream.local_closed:
            return 0
        if stream.outbox is not None or stop - start > stream.receive_window:
            return 0
        del self._streams.open[stream_id]
        self._use_window(stop - start)
        self._events.append(ResponseReceived(stream_id, headers, buffer[start:stop], trailers))
        return end

    def _dispatch(self, kind: int, flags: int, stream_id: int, payload: bytes) -> None:
        block = self._block
        if block is not None and (kind != CONTINUATION or stream_id != block.stream_id):
            raise ConnectionViolation(ErrorCode.PROTOCOL_ERROR, "incomplete header block")
        if not self._settings_seen and (kind != SETTINGS or flags & ACK):
            raise ConnectionViolation(ErrorCode.PROTOCOL_ERROR, "the first frame is not SETTINGS")
        handler = _HANDLERS.get(kind)
        if handler is None:
            self._limit_rate(self._idle, "too many frames of unknown type")
        else:
            handler(self, flags, stream_id, payload)

    def _limit_rate(self, bucket: TokenBucket, reason: str) -> None:
        if not bucket.take(self._now):
            raise ConnectionViolation(ErrorCode.ENHANCE_YOUR_CALM, reason)

    # Headers.

    def _on_headers(self, flags: int, stream_id: int, payload: bytes) -> None:
        self._require_stream(stream_id)
        self._block = Block(stream_id, bool(flags & END_STREAM))
        self._block_since = self._now
        piece = frame.strip_padding(payload, flags, priority=True)
        self._add_to_block(self._block, flags, piece)

    def _on_continuation(self, flags: int, stream_id: int, payload: bytes) -> None:
        if self._block is None:
            raise ConnectionViolation(ErrorCode.PROTOCOL_ERROR, "CONTINUATION without HEADERS")
        self._add_to_block(self._block, flags, payload)

    def _add_to_block(self, block: Block, flags: int, piece: bytes) -> None:
        limits = self._limits
        block.add(
            piece,
            limits.header_block_bytes_max,
            limits.header_frames_max,
            self._decoder.string_bytes_max,
        )
        if flags & END_HEADERS:
            self._block = None
            self._end_block(block, block.whole())

    def _end_block(self, block: Block, compressed: bytes) -> None:
        """Decode a complete block, then check it. Every block is decoded, to keep the table
        correct."""
        headers = self._decoder.decode(compressed, block.strings)
        stream = self._streams.open.get(block.stream_id)
        if stream is None:
            stream = self._streams.add_by_peer(block.stream_id)
            if stream is None:
                self._limit_rate(self._idle, "too many frames on closed streams")
                return
            stream.opened_at = self._now
        if headers is None:
            raise StreamViolation(stream.id, ErrorCode.FRAME_SIZE_ERROR, LIST_TOO_LARGE)
        if stream.remote_closed:
            raise StreamViolation(
                stream.id, ErrorCode.STREAM_CLOSED, "HEADERS after the end of the stream"
            )
        if stream.head_seen:
            self._take_trailers(stream, block.end_stream, compressed, headers)
        else:
            self._take_head(stream, compressed, headers)
        self._events.append(HeadersReceived(stream.id, headers, block.end_stream))
        if block.end_stream:
            self._streams.end_remote(stream)

    def _decode(self, stream_id: int, block: bytes) -> Headers:
        headers = self._decoder.decode(block)
        if headers is None:
            raise StreamViolation(stream_id, ErrorCode.FRAME_SIZE_ERROR, LIST_TOO_LARGE)
        return headers

    def _take_head(self, stream: Stream, raw: bytes, headers: Headers) -> None:
        fault = response_error(headers) if self._client else request_error(headers)
        if fault:
            raise StreamViolation(stream.id, ErrorCode.PROTOCOL_ERROR, fault)
        if self._client and headers[0][1].startswith(b"1"):
            return  # an interim response: the head is still to come
        stream.head_seen = True
        self._decoder.admit_head(raw)

    def _take_trailers(
        self, stream: Stream, end_stream: bool, raw: bytes, headers: Headers
    ) -> None:
        fault = trailers_error(headers)
        if fault or not end_stream:
            reason = fault or "trailers without END_STREAM"
            raise StreamViolation(stream.id, ErrorCode.PROTOCOL_ERROR, reason)
        self._decoder.admit_tail(raw)

    # Data and windows.

    def _on_data(self, flags: int, stream_id: int, payload: bytes) -> None:
        self._streams.require_known(stream_id)
        self._use_window(len(payload))
        stream = self._streams.open.get(stream_id)
        if stream is None:
            self._limit_rate(self._idle, "too many frames on closed streams")
            return
        if stream.remote_closed or not stream.head_seen:
            raise StreamViolation(
                stream_id, ErrorCode.STREAM_CLOSED, "DATA outside the message body"
            )
        data = frame.strip_padding(payload, flags) if flags & frame.PADDED else payload
        end_stream = bool(flags & END_STREAM)
        if not data and not end_stream:
            self._limit_rate(self._idle, "too many empty frames")
        self._streams.use_window(stream, len(payload), refill=not end_stream)
        self._events.append(DataReceived(stream_id, data, end_stream))
        if end_stream:
            self._streams.end_remote(stream)

    def _use_window(self, size: int) -> None:
        increment = self.window.use(size)
        if increment:
            self._sender.control(frame.encode_word(WINDOW_UPDATE, 0, increment))

    def _on_window_update(self, flags: int, stream_id: int, payload: bytes) -> None:
        increment = frame.decode_word(payload, "WINDOW_UPDATE") & STREAM_MASK
        if stream_id == 0:
            self._report_drained(self._sender.grow_window(increment))
            return
        self._streams.require_known(stream_id)
        stream = self._streams.open.get(stream_id)
        if stream is None:
            self._limit_rate(self._idle, "too many frames on closed streams")
        else:
            self._report_drained(self._sender.grow_stream_window(stream, increment))
            if self.reports_windows:
                self._events.append(WindowGrown(stream_id))

    def _report_drained(self, streams: list[Stream]) -> None:
        for stream in streams:
            self._events.append(StreamDrained(stream.id))
            if stream.local_closed:
                self._streams.end_local(stream)

    # Connection.

    def _on_settings(self, flags: int, stream_id: int, payload: bytes) -> None:
        self._require_connection(stream_id)
        if flags & ACK:
            frame.require_size(not payload, "SETTINGS acknowledgement")
            return
        self._limit_rate(self._settings, "too many SETTINGS frames")
        values = frame.decode_settings(payload)
        self._settings_seen = True
        # Acknowledge first: until then, grpcio counts DATA against the old window.
        self._sender.control(frame.encode(SETTINGS, ACK, 0))
        self._report_drained(self._sender.apply_settings(values, self._streams.open))

    def _on_ping(self, flags: int, stream_id: int, payload: bytes) -> None:
        self._require_connection(stream_id)
        frame.require_size(len(payload) == 8, "PING")
        if flags & ACK:
            self._events.append(PingAcknowledged(payload))
            return
        provoked, self._sender.sent_since_ping = self._sender.sent_since_ping, False
        if not provoked:
            self._limit_rate(self._pings, "too many PING frames")
        if self.acknowledges_pings:
            self._sender.control(frame.encode(PING, ACK, 0, payload))
        self._events.append(PingReceived(payload, provoked))

    def _on_goaway(self, flags: int, stream_id: int, payload: bytes) -> None:
        self._require_connection(stream_id)
        last_stream_id, code, reason = frame.decode_goaway(payload)
        self.peer_goes_away = True
        self._events.append(GoAwayReceived(last_stream_id, code, reason))
        if self._client:
            for stream in [one for one in self._streams.open.values() if one.id > last_stream_id]:
                self._streams.drop(stream)
                event = StreamReset(
                    stream.id, ErrorCode.REFUSED_STREAM, "the server is shutting down"
                )
                self._events.append(event)

    def _on_priority(self, flags: int, stream_id: int, payload: bytes) -> None:
        self._require_stream(stream_id)
        frame.require_size(len(payload) == 5, "PRIORITY")
        self._limit_rate(self._idle, "too many PRIORITY frames")

    def _on_push_promise(self, flags: int, stream_id: int, payload: bytes) -> None:
        raise ConnectionViolation(ErrorCode.PROTOCOL_ERROR, "PUSH_PROMISE is disabled")

    # Ends.

    def _on_rst_stream(self, flags: int, stream_id: int, payload: bytes) -> None:
        code = frame.decode_word(payload, "RST_STREAM")
        self._streams.require_known(stream_id)
        stream = self._streams.open.get(stream_id)
        if stream is None:
            self._limit_rate(self._idle, "too many frames on closed streams")
            return
        if not self._client and self._now - stream.opened_at < LASTING_S:
            # Resetting an answered stream is normal: clientv3 does it after each KeepAliveOnce.
            bucket = self._idle if stream.answered else self._resets
            self._limit_rate(bucket, "too many stream resets")
        self._streams.drop(stream)
        self._events.append(StreamReset(stream_id, code, "reset by the peer"))

    def _fail_stream(self, violation: StreamViolation) -> None:
        """Reset a stream after a protocol error. Too many of them end the connection."""
        self._limit_rate(self._resets, "too many stream errors")
        stream_id = violation.stream_id
        stream = self._streams.open.get(stream_id)
        self._streams.reset(stream_id, violation.code)
        if stream is not None and (self._client or stream.head_seen):
            self._events.append(StreamReset(stream_id, violation.code, violation.reason))

    # Checks of the stream ID of a frame.

    def _require_connection(self, stream_id: int) -> None:
        if stream_id != 0:
            raise ConnectionViolation(
                ErrorCode.PROTOCOL_ERROR, "connection-level frame with a nonzero stream ID"
            )

    def _require_stream(self, stream_id: int) -> None:
        if stream_id == 0:
            raise ConnectionViolation(
                ErrorCode.PROTOCOL_ERROR, "stream-level frame with stream ID 0"
            )


_HANDLERS: Final[dict[int, Callable[[Receiver, int, int, bytes], None]]] = {
    DATA: Receiver._on_data,
    HEADERS: Receiver._on_headers,
    PRIORITY: Receiver._on_priority,
    RST_STREAM: Receiver._on_rst_stream,
    SETTINGS: Receiver._on_settings,
    PUSH_PROMISE: Receiver._on_push_promise,
    PING: Receiver._on_ping,
    GOAWAY: Receiver._on_goaway,
    WINDOW_UPDATE: Receiver._on_window_update,
    CONTINUATION: Receiver._on_continuation,
}
"""Unbound functions. Bound methods would form reference cycles that only the collector frees."""
