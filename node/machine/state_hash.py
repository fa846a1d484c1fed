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
from itertools import chain, islice
from zlib import crc32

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
from conclave.node.machine.view import View

SLICE_RECORDS = 128
SLICE_BYTES = 64 * 1024
"""Limits of one step, which takes about 0.1 ms unless the disk is slow."""
_ONES = 0xFFFF_FFFF


class StateHash:
    """A checksum of the records that existed when it was created."""

    __slots__ = ("_crc", "_key_filter", "_records", "bytes", "finished", "records")

    def __init__(self, view: View, compact_revision: int, key_filter: KeyFilter) -> None:
        """Start the scans. The physical compaction to `compact_revision` must be finished."""
        self._key_filter = None if key_filter.complete else key_filter
        dead = (
            (key, record)
            for key, record in view.scan(DEAD, table_end(DEAD))
            if main_of(record) >= compact_revision
        )
        self._records: Iterator[tuple[bytes, bytes]] = chain(
            view.scan(ALARM, DEAD),
            dead,
            view.scan(table_end(DEAD), COMPACT_PROGRESS),
            view.scan(COMPACT_PROGRESS + b"\0", table_end(REVISION)),
        )
        self._crc = 0
        self.records = 0
        """Number of records read so far."""
        self.bytes = 0
        """Bytes of their keys and values."""
        self.finished = False

    @property
    def crc(self) -> int:
        """The checksum of the records read so far. It covers all of them once `finished` is
        true."""
        return self._crc

    def step(self, records_max: int = SLICE_RECORDS, bytes_max: int = SLICE_BYTES) -> bool:
        """Read the next records. Returns True if the checksum is complete."""
        crc, seen, room, key_filter = self._crc, 0, bytes_max, self._key_filter
        for key, record in islice(self._records, records_max):
            is_current = key[:1] == CURRENT
            checksum = _crc_if_inline if is_current and has_summary(record) else crc32
            crc = checksum(record, crc32(key, crc))
            seen += 1
            if is_current and key_filter is not None:
                key_filter.add(key)
            room -= len(key) + len(record)
            if room <= 0:
                break
        else:
            self.finished = seen < records_max
            if self.finished and key_filter is not None:
                key_filter.complete = True
        self._crc = crc
        self.records += seen
        self.bytes += bytes_max - room
        return self.finished


def _crc_if_inline(reference: bytes, crc: int, /) -> int:
    """Continue `crc` as if a reference with a summary had its KeyValue, without reading that.

    A CRC is linear: the checksum of A and B is that of B, xor that of A shifted by B's length. The
    shift is the checksum of as many zeros, without zlib's inversions before and after.
    """
    end = reference[0]
    length, key_value_crc = SUMMARY.unpack_from(reference, end)
    crc = crc32(reference[:1] + b"\0" + reference[2:end], crc)
    return int(crc32(bytes(length), crc ^ _ONES) ^ _ONES ^ key_value_crc)
