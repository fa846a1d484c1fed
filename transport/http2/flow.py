"""Flow control: queued bytes of a stream, and how much the peer may still send.

- **Sending:** every stream and the connection have a window. DATA reduces it, WINDOW_UPDATE
  increases it. Bytes that do not fit wait in the stream's outbox, in order, with the trailers after
  them.
- **Receiving:** a window is refilled as soon as half of it is used, even if the caller has not
  processed the bytes. To slow down the peer, the caller stops reading from the socket, or holds
  one stream. A proxy turns the refills off, and grants each window itself.

Source: RFC 9113 §5.2, §6.9.
"""

from __future__ import annotations

from collections import deque

from conclave.transport.http2.errors import ConnectionViolation, ErrorCode
from conclave.transport.http2.event import Headers


class Outbox:
    """Bytes of one stream that wait for flow control, followed by its trailers or its end."""

    __slots__ = ("_chunks", "end_stream", "size", "trailers")

    def __init__(self) -> None:
        self._chunks: deque[memoryview] = deque()
        self.size = 0
        self.trailers: Headers | None = None
        """Sent after the last byte. They end the stream."""
        self.end_stream = False
        """The last byte ends the stream, without trailers."""

    def add(self, data: bytes) -> None:
        """Queue bytes after the existing ones."""
        if data:
            self._chunks.append(memoryview(data))
            self.size += len(data)

    def take(self, bytes_max: int) -> memoryview:
        """Remove the next bytes: at most `bytes_max`, and from one `add` only."""
        chunk = self._chunks[0]
        if len(chunk) <= bytes_max:
            self._chunks.popleft()
        else:
            self._chunks[0] = chunk[bytes_max:]
            chunk = chunk[:bytes_max]
        self.size -= len(chunk)
        return chunk


class ReceiveWindow:
    """The number of bytes that the peer may still send on the connection."""

    __slots__ = ("_full", "_left", "_refills")

    def __init__(self, bytes_max: int, *, refills: bool = True) -> None:
        self._refills = refills
        self._full = bytes_max
        self._left = bytes_max

    def use(self, size: int) -> int:
        """Count received bytes. Returns the increment to announce once half is used, 0 before.

        Raises:
            ConnectionViolation: the peer sent more than allowed.
        """
        left = self._left - size
        if left > self._full // 2 or not self._refills:
            self._left = left
            return 0
        if left < 0:
            raise ConnectionViolation(ErrorCode.FLOW_CONTROL_ERROR, "connection window exceeded")
        self._left = self._full
        return self._full - left

    def raise_to(self, size: int) -> int:
        """Allow at least `size` more bytes. Returns the increment to announce, which may be 0."""
        increment = max(size - self._left, 0)
        self._left += increment
        return increment


class Stream:
    """A stream that is open or half closed."""

    __slots__ = (
        "answered",
        "head_seen",
        "held",
        "id",
        "local_closed",
        "opened_at",
        "outbox",
        "receive_window",
        "remote_closed",
        "send_window",
    )

    def __init__(self, stream_id: int, send_window: int, receive_window: int) -> None:
        self.id = stream_id
        self.send_window = send_window
        """May be negative, because the peer can reduce its initial window (RFC 9113 §6.9.2)."""
        self.receive_window = receive_window
        self.opened_at = 0.0
        """Time at which the peer opened the stream; 0.0 if this side opened it."""
        self.answered = False
        """The first header block of this side was sent."""
        self.head_seen = False
        """The first header block of the peer arrived. The next one contains trailers."""
        self.held = False
        """The receive window is not refilled."""
        self.remote_closed = False
        self.local_closed = False
        """The end of this side was sent or is in the outbox. Nothing may be added."""
        self.outbox: Outbox | None = None
        """None if no bytes wait."""
