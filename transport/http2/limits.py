"""The limits of one HTTP/2 connection, and the token bucket that enforces rates.

Counts and sizes are per connection unless a field says otherwise. A peer that exceeds a limit loses
the stream or the connection.
"""

from __future__ import annotations

import sys
from typing import Final

import msgspec

ANY_STREAMS: Final = (1 << 32) - 1
"""Value of `streams_max` for no limit."""


class Limits(msgspec.Struct, frozen=True, kw_only=True):
    """Limits; sizes are in bytes."""

    frame_bytes_max: int = 16_384
    """Largest accepted frame payload. The smallest value that RFC 9113 allows."""
    slice_bytes: int = sys.maxsize
    """One `receive` stops at the first frame after this many bytes; see `has_input`."""
    header_list_bytes_max: int = 64 * 1024
    """Largest decoded header list. A larger one ends its stream."""
    header_block_bytes_max: int = 64 * 1024
    """Largest compressed header block, in all its frames. A larger one ends the connection: it
    cannot be skipped, because the next block depends on it."""
    header_frames_max: int = 16
    """HEADERS and CONTINUATION frames of one block. Empty frames use no memory, but time."""
    streams_max: int = 10_000
    """Concurrent streams that the peer may open. More are refused with REFUSED_STREAM. Announced to
    the peer unless it is `ANY_STREAMS`."""
    stream_window_bytes: int = 4 << 20
    """Receive window of one stream. Large enough for a request of maximum size without
    WINDOW_UPDATE."""
    connection_window_bytes: int = 16 << 20
    refills_windows: bool = True
    """False = receive windows grow only by `Http2Connection.grant`. They are then not enforced,
    because the caller may reduce them while data is in flight."""
    partial_bytes_max: int = 64 << 20
    """Bytes of incomplete messages. The stream that exceeds it is refused."""
    send_buffer_bytes_max: int = 256 << 20
    """Bytes that wait for the peer's flow control. One answer may exceed it. The next one ends the
    connection, because the peer sends requests but does not read."""
    resets_burst: int = 10_000
    resets_per_second: float = 1_000.0
    """Streams that the peer opens and resets before they are answered (CVE-2023-44487). All streams
    of a connection may reach their deadline at once, so the burst is large."""
    settings_burst: int = 100
    settings_per_second: float = 10.0
    pings_burst: int = 1_000
    pings_per_second: float = 100.0
    """PINGs without headers or data sent in between. Others are not limited, because grpc-go sends
    one after nearly every message that it receives."""
    idle_frames_burst: int = 20_000
    idle_frames_per_second: float = 20_000.0
    """Frames without an effect: empty DATA, PRIORITY, unknown kinds, frames on closed streams. Some
    clients send a WINDOW_UPDATE for each answer whose stream has already ended."""


class TokenBucket:
    """A token bucket with `burst` tokens, refilled at `per_second`. The caller passes the time."""

    __slots__ = ("_burst", "_left", "_per_second", "_since")

    def __init__(self, burst: int, per_second: float) -> None:
        self._burst = float(burst)
        self._left = self._burst
        self._per_second = per_second
        self._since = 0.0

    def take(self, now: float) -> bool:
        """Use one token; False = none left. If the clock goes back, nothing is refilled."""
        if now > self._since:
            refill = (now - self._since) * self._per_second
            self._left = min(self._burst, self._left + refill)
            self._since = now
        if self._left < 1.0:
            return False
        self._left -= 1.0
        return True
