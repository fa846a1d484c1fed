"""The sending half of a connection: puts frames in order and respects the peer's windows.

A stream with queued bytes and an open window of its own is in `_ready`, where streams take turns
for the connection's window, frame by frame. A stream with a closed window is in no queue until its
next WINDOW_UPDATE. So the cost per frame does not depend on the number of waiting streams.
"""

from __future__ import annotations

from typing import Final

from conclave.transport.http2 import frame
from conclave.transport.http2.errors import ConnectionViolation, ErrorCode, StreamViolation
from conclave.transport.http2.event import Headers
from conclave.transport.http2.flow import Outbox, Stream
from conclave.transport.http2.frame import (
    DATA,
    END_HEADERS,
    END_STREAM,
    HEADER,
    HEADERS,
    WINDOW_MAX,
    Setting,
)
from conclave.transport.http2.header import HeaderEncoder

INITIAL_WINDOW: Final = 65_535
"""Bytes that each window allows until the peer changes it. Source: RFC 9113 §6.9.2."""
_FRAME_BYTES_MAX: Final = 65_536
"""Largest frame sent, even if the peer accepts larger ones, so that other streams get their
turn."""


class Sender:
    """Collects frames until `take` returns them."""

    def __init__(self) -> None:
        self.window = INITIAL_WINDOW
        """Bytes that the peer accepts on the connection."""
        self.stream_window = INITIAL_WINDOW
        """Initial window of a new stream."""
        self.frame_bytes_max = 16_384
        self.streams_max: int | None = None
        """Number of streams that the peer allows; None if it set no limit."""
        self.waiting_bytes = 0
        """Bytes in all outboxes."""
        self.sent_since_ping = False
        """Headers or data were sent since the last PING of the peer. Reset by the receiver."""
        self._encoder = HeaderEncoder()
        self._out: list[bytes | memoryview] = []
        self._ready: dict[int, Stream] = {}

    def take(self) -> bytes:
        """Return and remove all collected frames."""
        if not self._out:
            return b""
        data = b"".join(self._out)
        self._out.clear()
        return data

    def control(self, encoded: bytes) -> None:
        """Append a frame that is not subject to flow control."""
        self._out.append(encoded)

    def headers(self, stream: Stream, headers: Headers, end_stream: bool) -> None:
        """Append a header block. For trailers, use `trailers`: queued bytes must go first."""
        flags = END_STREAM if end_stream else 0
        self.sent_since_ping = True
        block = self._encoder.encode(headers)
        self._out.append(frame.encode_block(stream.id, block, flags, self.frame_bytes_max))
        stream.answered = True
        stream.local_closed = end_stream

    def data(self, stream: Stream, data: bytes, end_stream: bool) -> None:
        """Append DATA as far as the windows allow. The rest waits in the stream's outbox."""
        size = len(data)
        stream.local_closed = end_stream
        if stream.outbox is None and self._fits(stream, size):
            self.sent_since_ping = True
            self.window -= size
            stream.send_window -= size
            flags = END_STREAM if end_stream else 0
            self._out.append(HEADER.pack(size << 8 | DATA, flags, stream.id))
            self._out.append(data)
            return
        outbox = stream.outbox or Outbox()
        stream.outbox = outbox
        outbox.add(data)
        outbox.end_stream = end_stream
        self.waiting_bytes += size
        self._advance(stream)

    def trailers(self, stream: Stream, trailers: Headers) -> None:
        """End the stream with trailers, after its queued bytes."""
        if stream.outbox is None:
            self.headers(stream, trailers, end_stream=True)
        else:
            stream.outbox.trailers = trailers
            stream.local_closed = True

    def exchange(self, stream: Stream, headers: Headers, data: bytes, trailers: Headers) -> bool:
        """Append a complete short answer; False = it does not fit, and nothing was done.

        Optimised for speed: headers, DATA and trailers of a unary answer are appended at once, from
        cached blocks.
        """
        size = len(data)
        if stream.outbox is not None or not self._fits(stream, size):
            return False
        head = self._encoder.encode(headers)
        tail = self._encoder.encode(trailers)
        stream_id = stream.id
        pack = HEADER.pack
        self.sent_since_ping = True
        self.window -= size
        stream.local_closed = True
        self._out += (
            pack(len(head) << 8 | HEADERS, END_HEADERS, stream_id),
            head,
            pack(size << 8 | DATA, 0, stream_id),
            data,
            pack(len(tail) << 8 | HEADERS, END_HEADERS | END_STREAM, stream_id),
            tail,
        )
        return True

    def _fits(self, stream: Stream, size: int) -> bool:
        return size <= self.window and size <= stream.send_window and size <= self.frame_bytes_max

    def forget(self, stream: Stream) -> None:
        """Drop the queued bytes of a stream that was reset."""
        self._ready.pop(stream.id, None)
        if stream.outbox is not None:
            self.waiting_bytes -= stream.outbox.size
            stream.outbox = None

    def apply_settings(self, values: dict[int, int], streams: dict[int, Stream]) -> list[Stream]:
        """Apply the peer's SETTINGS. Returns the streams that have no more queued bytes.

        Raises:
            ConnectionViolation: the new initial window overflows a stream's window.
        """
        if (table := values.get(Setting.HEADER_TABLE_SIZE)) is not None:
            self._encoder.resize(table)
        if (size := values.get(Setting.MAX_FRAME_SIZE)) is not None:
            self.frame_bytes_max = min(size, _FRAME_BYTES_MAX)
        if (streams_max := values.get(Setting.MAX_CONCURRENT_STREAMS)) is not None:
            self.streams_max = streams_max
        window = values.get(Setting.INITIAL_WINDOW_SIZE, self.stream_window)
        change, self.stream_window = window - self.stream_window, window
        if change == 0:
            return []
        for stream in streams.values():
            stream.send_window += change
            if stream.send_window > WINDOW_MAX:
                raise ConnectionViolation(ErrorCode.FLOW_CONTROL_ERROR, "stream window overflow")
            self._enqueue(stream)
        return self._send_ready_streams()

    def grow_window(self, increment: int) -> list[Stream]:
        """Apply a WINDOW_UPDATE of the connection. Returns the streams that have no more queued
        bytes.

        Raises:
            ConnectionViolation: the increment is zero or the window overflows.
        """
        if increment == 0:
            raise ConnectionViolation(ErrorCode.PROTOCOL_ERROR, "window increment of zero")
        self.window += increment
        if self.window > WINDOW_MAX:
            raise ConnectionViolation(ErrorCode.FLOW_CONTROL_ERROR, "connection window overflow")
        return self._send_ready_streams()

    def grow_stream_window(self, stream: Stream, increment: int) -> list[Stream]:
        """Apply a WINDOW_UPDATE of one stream. Returns the streams that have no more queued bytes.

        Raises:
            StreamViolation: the increment is zero or the window overflows.
        """
        if increment == 0:
            raise StreamViolation(stream.id, ErrorCode.PROTOCOL_ERROR, "window increment of zero")
        stream.send_window += increment
        if stream.send_window > WINDOW_MAX:
            code = ErrorCode.FLOW_CONTROL_ERROR
            raise StreamViolation(stream.id, code, "stream window overflow")
        return self._advance(stream)

    def _advance(self, stream: Stream) -> list[Stream]:
        self._enqueue(stream)
        return self._send_ready_streams()

    def _enqueue(self, stream: Stream) -> None:
        outbox = stream.outbox
        if outbox is not None and (stream.send_window > 0 or outbox.size == 0):
            self._ready[stream.id] = stream

    def _send_ready_streams(self) -> list[Stream]:
        """Send from the ready streams in turn until the connection's window is used up."""
        drained: list[Stream] = []
        ready = self._ready
        while ready:
            stream_id = next(iter(ready))
            stream = ready[stream_id]
            outbox = stream.outbox
            if outbox is not None and outbox.size and self.window <= 0:
                break
            del ready[stream_id]
            if outbox is None or (outbox.size and stream.send_window <= 0):
                continue  # reset, or its window was reduced since it was queued
            self._send_next_frame(stream, outbox)
            if outbox.size == 0:
                self._close_outbox(stream, outbox)
                drained.append(stream)
            elif stream.send_window > 0:
                ready[stream_id] = stream
        return drained

    def _send_next_frame(self, stream: Stream, outbox: Outbox) -> None:
        room = min(self.window, stream.send_window, self.frame_bytes_max)
        chunk = outbox.take(room) if outbox.size else memoryview(b"")
        size = len(chunk)
        self.sent_since_ping = True
        self.window -= size
        stream.send_window -= size
        self.waiting_bytes -= size
        last = outbox.end_stream and outbox.size == 0
        if size or last:
            flags = END_STREAM if last else 0
            self._out.append(HEADER.pack(size << 8 | DATA, flags, stream.id))
            self._out.append(chunk)

    def _close_outbox(self, stream: Stream, outbox: Outbox) -> None:
        stream.outbox = None
        if outbox.trailers is not None:
            self.headers(stream, outbox.trailers, end_stream=True)
