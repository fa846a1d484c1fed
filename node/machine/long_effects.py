"""The effects (records to write) of a very large change, such as the deletion of all keys.

Copying, hashing or freeing millions of records takes longer than an election timeout, and so does
growing one dict to that size. The records are therefore kept in *segments*, dicts of a few thousand
records, and all of that happens segment by segment. See docs/adr/0028.
"""

from __future__ import annotations

from collections.abc import Iterator
from itertools import chain

SEGMENT_RECORDS = 4_096
"""A change with more records is long. It must be the same on all members."""
LONG_BYTES = 16 << 20
"""A change with larger values or a larger response is long too, because both are hashed."""

Segment = dict[bytes, bytes | None]


class LongEffects:
    """Records to write, in order. For equal keys, the later one wins."""

    __slots__ = ("_records", "segments", "size_bytes")

    def __init__(self) -> None:
        self.segments: list[Segment] = []
        self.size_bytes = 0
        """Bytes of all keys and values."""
        self._records = 0

    def __len__(self) -> int:
        return self._records

    def __iter__(self) -> Iterator[tuple[bytes, bytes | None]]:
        return chain.from_iterable(segment.items() for segment in self.segments)

    def add(self, segment: Segment) -> None:
        """Append a segment, which must not change any more."""
        self.segments.append(segment)
        self._records += len(segment)
        self.size_bytes += sum(map(len, segment)) + sum(map(len, filter(None, segment.values())))

    def segment_with(self, key: bytes) -> Segment | None:
        """Return the last segment that writes or deletes `key`."""
        return next((segment for segment in reversed(self.segments) if key in segment), None)
