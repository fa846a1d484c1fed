"""Splits the response of a watch into its events: lines of JSON, or protobuf after its length."""

from __future__ import annotations

from collections.abc import Iterator

from conclave.cluster.kubernetes.objects import LENGTH_BYTES, PROTOBUF, READ_BYTES_MAX


class Frames:
    """The response of one watch. A frame beyond `bytes_max` leaves in pieces, as it arrives."""

    def __init__(self, encoding: str, bytes_max: int = READ_BYTES_MAX) -> None:
        self._has_lengths = encoding == PROTOBUF
        self._bytes_max = bytes_max
        self.rest = bytearray()
        """The beginning of the next frame."""
        self._passed = 0
        """Bytes of that frame that have left as pieces."""
        self._size = 0
        """The size of that frame with its length; 0 = unknown."""
        self._searched = 0
        """`rest` has no line break before this place."""

    def feed(self, data: bytes) -> Iterator[tuple[bytes, bool]]:
        """Yield the bytes that can be passed on, and whether they are a whole frame."""
        self.rest += data
        while end := self._end():
            is_whole, self._passed, self._size = not self._passed, 0, 0
            yield self._take(end), is_whole
        if self.rest and self._passed + len(self.rest) > self._bytes_max:
            self._passed += len(self.rest)
            yield self._take(len(self.rest)), False

    def _end(self) -> int:
        """Return the place in `rest` at which the frame ends; 0 = its end has not arrived."""
        if not self._has_lengths:
            start, self._searched = self._searched, len(self.rest)
            return self.rest.find(b"\n", start) + 1
        if not self._size and len(self.rest) >= LENGTH_BYTES:
            self._size = LENGTH_BYTES + int.from_bytes(self.rest[:LENGTH_BYTES])
        end = self._size - self._passed
        return end if end <= len(self.rest) else 0

    def _take(self, size: int) -> bytes:
        taken, self._searched = bytes(self.rest[:size]), 0
        del self.rest[:size]
        return taken
