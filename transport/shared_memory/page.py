"""Numbers in shared memory: one process writes them, others read them without a request.

A page consists of sections with a fixed number of unsigned 64-bit fields. A reader always gets a
consistent copy of a section, even if the writer was stopped or killed in the middle of an update.
An update overwrites the older of two copies, with a new sequence number and a checksum. The reader
takes the newest copy with a correct checksum.

    section  ──┬── copy 0: sequence u64 | field … | crc u64
               └── copy 1: sequence u64 | field … | crc u64          update n writes copy n mod 2

A sequence lock would need only one copy, but it cannot be read while the writer is stopped during
an update. Python also has no memory fences, so a sequence number alone does not prove that the
fields are written. The checksum does.

The numbers are for status and metrics. Correctness must not depend on them.
"""

from __future__ import annotations

from collections.abc import Sequence
from mmap import mmap
from struct import Struct as Layout
from typing import Final
from zlib import crc32

import msgspec

from conclave.transport.shared_memory.region import map_region, reserve

WORD: Final = 8
READ_ATTEMPTS: Final = 8
"""An attempt fails only if the writer updates twice while the reader copies once."""

_WORD: Final = Layout("<Q")


class Shape(msgspec.Struct, frozen=True):
    """The layout of a page: the number of fields of each section, in order."""

    sections: tuple[int, ...]

    def size(self) -> int:
        """Return the size of the page in bytes."""
        return sum(2 * _copy_bytes(fields) for fields in self.sections)

    def offset(self, section: int) -> int:
        """Return the offset of a section."""
        return sum(2 * _copy_bytes(fields) for fields in self.sections[:section])


class Image(msgspec.Struct, frozen=True):
    """A consistent copy of one section."""

    sequence: int
    """Number of updates of the section, from 1, by all writers of the page."""
    fields: tuple[int, ...]
    torn: bool
    """A newer update was begun but is not finished."""


def create_page(file: str | int, shape: Shape) -> None:
    """Make a new file or memfd an empty page.

    Raises:
        OSError: not enough memory.
    """
    reserve(file, shape.size())


class PageWriter:
    """The only writer of a page. Values of an earlier writer stay until they are overwritten."""

    def __init__(self, path: str, shape: Shape) -> None:
        """Map the page.

        Raises:
            RegionUnusable: there is no page of this size.
        """
        self._map = map_region(path, shape.size(), writable=True)
        self._section_bounds = _section_bounds(shape)
        self._layouts = [Layout(f"<{fields + 1}Q") for fields in shape.sections]
        self._sequences = [
            _newest(_copies(self._map, bounds))[0] for bounds in self._section_bounds
        ]

    def update(self, section: int, fields: Sequence[int]) -> None:
        """Replace all fields of a section.

        Raises:
            struct.error: wrong number of fields, or a value is not an unsigned 64-bit number.
        """
        sequence = self._sequences[section] + 1
        offset, copy_bytes = self._section_bounds[section]
        start = offset + (sequence & 1) * copy_bytes
        body = self._layouts[section].pack(sequence, *fields)
        self._map[start : start + copy_bytes] = body + _WORD.pack(crc32(body))
        self._sequences[section] = sequence

    def close(self) -> None:
        """Unmap the page. Its numbers stay readable."""
        self._map.close()


class PageReader:
    """Reads a page that another process writes. It may start later or have ended."""

    def __init__(self, path: str, shape: Shape) -> None:
        """Map the page for reading.

        Raises:
            RegionUnusable: there is no page of this size.
        """
        self._map = map_region(path, shape.size(), writable=False)
        self._section_bounds = _section_bounds(shape)
        self._layouts = [Layout(f"<{fields}Q") for fields in shape.sections]
        self._words = memoryview(self._map).cast("Q")

    def read(self, section: int) -> Image | None:
        """Return the newest finished update, or None if there is none."""
        for _ in range(READ_ATTEMPTS):
            copies = _copies(self._map, self._section_bounds[section])
            sequence, body = _newest(copies)
            if body:
                torn = any(not _is_complete(copy) and any(copy) for copy in copies)
                return Image(sequence, self._layouts[section].unpack_from(body, WORD), torn)
        return None

    def is_blank(self, section: int) -> bool:
        """Return whether the first field is 0 in both copies. Much cheaper than `read`."""
        offset, size = self._section_bounds[section]
        return not (self._words[offset // WORD + 1] or self._words[(offset + size) // WORD + 1])

    def close(self) -> None:
        """Unmap the page."""
        self._words.release()
        self._map.close()


def _section_bounds(shape: Shape) -> list[tuple[int, int]]:
    """Return the offset and the size of one copy of each section."""
    return [
        (shape.offset(section), _copy_bytes(fields))
        for section, fields in enumerate(shape.sections)
    ]


def _copy_bytes(fields: int) -> int:
    return (fields + 2) * WORD


def _copies(region: mmap, bounds: tuple[int, int]) -> tuple[bytes, bytes]:
    offset, size = bounds
    return region[offset : offset + size], region[offset + size : offset + 2 * size]


def _is_complete(copy: bytes) -> bool:
    """Return whether this copy is a finished update. The zeros of a new page are not."""
    (sequence,) = _WORD.unpack_from(copy)
    (crc,) = _WORD.unpack_from(copy, len(copy) - WORD)
    return bool(sequence) and bool(crc == crc32(copy[:-WORD]))


def _newest(copies: tuple[bytes, bytes]) -> tuple[int, bytes]:
    """Return the sequence and the bytes of the newest valid copy, or (0, b"")."""
    whole = [(_WORD.unpack_from(copy)[0], copy) for copy in copies if _is_complete(copy)]
    return max(whole, default=(0, b""))
