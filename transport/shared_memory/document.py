"""A document in shared memory: one process replaces it, others notice the change.

Readers check for a new document as often as once per message. The check costs one read from memory.
The writer writes to the older of two slots, then marks it as the newest. So a reader always finds a
complete document, even if the writer was stopped in the middle or has died.

    newest u64 │ slot 0: number u64, length u32, crc u32, bytes … │ slot 1: the same

Document n goes to slot n mod 2. Number, length and checksum show a reader that its copy was not
overwritten by a later document.
"""

from __future__ import annotations

from struct import Struct as Layout
from typing import Final
from zlib import crc32

from conclave.transport.errors import check
from conclave.transport.shared_memory.region import map_region, reserve

REGION_BYTES: Final = 256 << 10
READ_ATTEMPTS: Final = 8
"""An attempt fails only if the writer writes twice while the reader copies once."""

_NEWEST: Final = Layout("<Q")
_HEAD: Final = Layout("<QII")
_SLOT_BYTES: Final = (REGION_BYTES - _NEWEST.size) // 2
DOCUMENT_BYTES_MAX: Final = _SLOT_BYTES - _HEAD.size


def create_document(file: str | int) -> None:
    """Make a new file or memfd a region without a document.

    Raises:
        OSError: not enough memory.
    """
    reserve(file, REGION_BYTES)


class DocumentWriter:
    """The only writer of the document."""

    def __init__(self, path: str) -> None:
        """Map the region.

        Raises:
            RegionUnusable: there is none.
        """
        self._map = map_region(path, REGION_BYTES, writable=True)
        self._number: int = _NEWEST.unpack_from(self._map)[0]

    def post(self, document: bytes) -> None:
        """Replace the document. It has at most `DOCUMENT_BYTES_MAX` bytes."""
        check(len(document) <= DOCUMENT_BYTES_MAX, "the document must fit in its region")
        self._number += 1
        place = _slot_offset(self._number)
        start = place + _HEAD.size
        self._map[start : start + len(document)] = document
        _HEAD.pack_into(self._map, place, self._number, len(document), crc32(document))
        _NEWEST.pack_into(self._map, 0, self._number)

    def close(self) -> None:
        """Unmap the region. The document stays readable."""
        self._map.close()


class DocumentReader:
    """Reads a document that another process writes. It may start later or have ended."""

    def __init__(self, path: str) -> None:
        """Map the region for reading.

        Raises:
            RegionUnusable: there is none.
        """
        self._map = map_region(path, REGION_BYTES, writable=False)
        self._newest = memoryview(self._map)[: _NEWEST.size].cast("Q")
        self._seen = 0

    def changed(self) -> bool:
        """Return whether there is a newer document than the last `read`. Takes tens of
        nanoseconds."""
        return self._newest[0] != self._seen

    def read(self) -> bytes | None:
        """Return the newest document. None if there is none, or if it is being replaced; then
        `changed` stays true."""
        for _ in range(READ_ATTEMPTS):
            number = self._newest[0]
            place = _slot_offset(number)
            found, length, crc = _HEAD.unpack_from(self._map, place)
            start = place + _HEAD.size
            document = self._map[start : start + min(length, DOCUMENT_BYTES_MAX)]
            if number and found == number and crc32(document) == crc:
                self._seen = number
                return document
        return None

    def close(self) -> None:
        """Unmap the region."""
        self._newest.release()
        self._map.close()


def _slot_offset(number: int) -> int:
    return _NEWEST.size + (number & 1) * _SLOT_BYTES
