"""A checksum of all stored records, computed in steps, to detect damage on a single member.

`node.machine.digest` covers the history that clients can read. This checksum covers every record
that a read may use, with two exceptions: tombstones below the compact revision in the table of dead
keys, and the progress of this member's compaction.

Members of different versions may store a key in different forms. The checksum is the same.

Members remove compacted versions at their own pace. So a member can be compared only when its
compaction is finished.

The scans start at once and show the records of that moment, even if records change later. They also
make the database verify its own checksums, and fill `node.machine.key_filter` with all keys.
"""

from __future__ import annotations

from collections.abc import Iterator
from itertools import chain

from fastcrc.crc32 import iso_hdlc as crc32  # zlib's checksum, but faster

from conclave.chunks import Chunk, key_of, value_of
from conclave.node.machine.key_filter import KeyFilter
from conclave.node.machine.record import (
    ALARM,
    COMPACT_PROGRESS,
    CURRENT,
    DEAD,
    REVISION,
    SUMMARY,
    has_summary,
    main_of,
    table_end,
)
from conclave.node.machine.view import StoredView

_RANGES = (
    (ALARM, CURRENT),
    (CURRENT, DEAD),
    (DEAD, table_end(DEAD)),
    (table_end(DEAD), COMPACT_PROGRESS),
    (COMPACT_PROGRESS + b"\0", table_end(REVISION)),
)
"""The tables of current and of dead keys have their own rules, and so their own chunks."""
_ONES = 0xFFFF_FFFF


class StateHash:
    """A checksum of the records that existed when it was created."""

    __slots__ = ("_chunks", "_compact_revision", "_key_filter", "bytes", "crc", "records")

    def __init__(self, view: StoredView, compact_revision: int, key_filter: KeyFilter) -> None:
        """Start the scans. The physical compaction to `compact_revision` must be finished."""
        self._compact_revision = compact_revision
        self._key_filter = key_filter
        self._chunks: Iterator[Chunk] = chain(*(view.chunks(lo, hi) for lo, hi in _RANGES))
        self.crc = 0
        """The checksum of the records read so far."""
        self.records = 0
        """Their number."""
        self.bytes = 0
        """Bytes of their keys and values."""

    def step(self) -> bool:
        """Read the next chunk. Returns True if the checksum is complete."""
        chunk = next(self._chunks, None)
        if chunk is None:
            self._key_filter.complete = True
            return True
        table = chunk[0][0][:1]
        if table == DEAD:
            chunk = [each for each in chunk if main_of(each[1]) >= self._compact_revision]
        elif table == CURRENT and not self._key_filter.complete:
            self._key_filter.add_all(list(map(key_of, chunk)))
        joined = b"".join(chain.from_iterable(chunk))
        if table == CURRENT and any(map(has_summary, map(value_of, chunk))):
            for key, record in chunk:
                checksum = _crc_if_inline if has_summary(record) else crc32
                self.crc = checksum(record, crc32(key, self.crc))
        else:
            self.crc = crc32(joined, self.crc)
        self.records += len(chunk)
        self.bytes += len(joined)
        return False


def _crc_if_inline(reference: bytes, crc: int, /) -> int:
    """Continue `crc` as if a reference with a summary had its KeyValue, without reading that.

    A CRC is linear: the checksum of A and B is that of B, xor that of A shifted by B's length. The
    shift is the checksum of as many zeros, without zlib's inversions before and after.
    """
    end = reference[0]
    length, key_value_crc = SUMMARY.unpack_from(reference, end)
    crc = crc32(reference[:1] + b"\0" + reference[2:end], crc)
    return int(crc32(bytes(length), crc ^ _ONES) ^ _ONES ^ key_value_crc)
