"""The streams of a connection, from their first frame until both sides have ended them.

    idle ──HEADERS──► open ──END_STREAM of one side──► half closed ──END_STREAM──► closed
                        └───────────────RST_STREAM of either side───────────────────▲

Closed streams are removed: an ID that is not in the table and not above the highest one is closed.
Streams that *this* side closed early are remembered for a while, because the peer may have sent
more frames before it noticed. These are not an error.

Source: RFC 9113 §5.1.
"""

from __future__ import annotations

from typing import Final

from conclave.transport.http2 import frame
from conclave.transport.http2.errors import ConnectionViolation, ErrorCode, StreamViolation
from conclave.transport.http2.flow import Stream
from conclave.transport.http2.frame import RST_STREAM, STREAM_MASK, WINDOW_UPDATE
from conclave.transport.http2.limits import Limits
from conclave.transport.http2.sender import Sender

_RESET_STREAMS_MAX: Final = 4_096


class StreamTable:
    """All streams that are not closed. Shared by both halves of a connection."""

    def __init__(self, client: bool, limits: Limits, sender: Sender) -> None:
        self.open: dict[int, Stream] = {}
        self.last_stream_id = 0
        """The highest stream ID that the client opened. All above are idle."""
        self.goes_away = False
        """GOAWAY was sent, so new streams of the peer are ignored."""
        self.initial_window = limits.stream_window_bytes
        """Receive window of a new stream."""
        self._client = client
        self._limits = limits
        self._sender = sender
        self._reset_ids: dict[int, None] = {}
        """Streams that this side closed early, as an ordered set, oldest first."""

    def add(self, stream_id: int) -> Stream:
        """Open a stream."""
        self.last_stream_id = stream_id
        stream = Stream(stream_id, self._sender.stream_window, self.initial_window)
        self.open[stream_id] = stream
        return stream

    def may_add(self, stream_id: int) -> bool:
        """Whether the client may open this stream now, without an error or a refusal."""
        return (
            self.last_stream_id < stream_id <= STREAM_MASK
            and stream_id & 1 == 1
            and not self.goes_away
            and len(self.open) < self._limits.streams_max
        )

    def add_by_peer(self, stream_id: int) -> Stream | None:
        """Open the stream named by HEADERS of the peer; None = ignore the frame.

        Raises:
            ConnectionViolation: the peer may not use this ID, or has used it before.
            StreamViolation: too many streams are open.
        """
        if stream_id in self._reset_ids:
            return None
        if self._client or stream_id & 1 == 0:
            raise ConnectionViolation(ErrorCode.PROTOCOL_ERROR, "invalid stream ID for this peer")
        if stream_id <= self.last_stream_id:
            raise ConnectionViolation(ErrorCode.STREAM_CLOSED, "headers on a closed stream")
        self.last_stream_id = stream_id
        if self.goes_away:
            self.remember_reset(stream_id)
            return None
        if len(self.open) >= self._limits.streams_max:
            raise StreamViolation(stream_id, ErrorCode.REFUSED_STREAM, "too many streams")
        return self.add(stream_id)

    def require_known(self, stream_id: int) -> None:
        """Refuse frames on idle streams.

        Raises:
            ConnectionViolation: the ID is zero, belongs to the wrong side, or was not opened yet.
        """
        if stream_id & 1 == 0 or stream_id > self.last_stream_id:
            raise ConnectionViolation(ErrorCode.PROTOCOL_ERROR, "frame on an idle stream")

    def use_window(self, stream: Stream, size: int, *, refill: bool) -> None:
        """Count received DATA against the stream's window. Refill it when half is used.

        Raises:
            StreamViolation: the peer sent more than allowed.
        """
        if not self._limits.refills_windows:
            stream.receive_window -= size
            return
        full = self.initial_window
        left = stream.receive_window - size
        if left < 0:
            code = ErrorCode.FLOW_CONTROL_ERROR
            raise StreamViolation(stream.id, code, "stream window exceeded")
        if left <= full // 2 and refill and not stream.held:
            self._sender.control(frame.encode_word(WINDOW_UPDATE, stream.id, full - left))
            left = full
        stream.receive_window = left

    def end_remote(self, stream: Stream) -> None:
        """Record that the peer has ended its side."""
        stream.remote_closed = True
        if stream.local_closed and stream.outbox is None:
            self.open.pop(stream.id, None)

    def end_local(self, stream: Stream) -> None:
        """Record that this side has ended and no bytes wait."""
        if stream.remote_closed:
            self.open.pop(stream.id, None)
        elif not self._client:
            self.reset(stream.id, ErrorCode.NO_ERROR)

    def reset(self, stream_id: int, code: int) -> None:
        """Send RST_STREAM and remove the stream with its queued bytes."""
        stream = self.open.get(stream_id)
        if stream is not None:
            self.drop(stream)
        self.remember_reset(stream_id)
        self._sender.control(frame.encode_word(RST_STREAM, stream_id, code))

    def drop(self, stream: Stream) -> None:
        """Remove a stream with its queued bytes."""
        self.open.pop(stream.id, None)
        self._sender.forget(stream)

    def remember_reset(self, stream_id: int) -> None:
        """Remember that late frames on this stream are not an error of the peer."""
        self._reset_ids[stream_id] = None
        if len(self._reset_ids) > _RESET_STREAMS_MAX:
            del self._reset_ids[next(iter(self._reset_ids))]
