"""Reads and writes the records of LevelDB's write-ahead logs and manifests.

These files have blocks of 32 KiB. A record is one fragment, or continues in the next blocks.

    fragment   masked CRC-32C u32 │ length u16 │ type u8 │ data

Source: LevelDB doc/log_format.md, db/log_reader.cc, util/crc32c.h.
"""

import sys
from collections.abc import Iterator
from struct import Struct
from typing import BinaryIO, Final

from fastcrc.crc32 import iscsi as crc32c

_BLOCK_BYTES: Final = 32 << 10
_HEADER: Final = Struct("<IHB")
_MASK_DELTA: Final = 0xA282EAD8
_FULL, _FIRST, _MIDDLE, _LAST = range(1, 5)


class CorruptRecord(Exception):
    """The bytes after the last complete record are not the beginning of another one."""


def read_records(file: BinaryIO, bytes_max: int = sys.maxsize) -> Iterator[tuple[bytes, int]]:
    """Yield the first bytes of each complete record, and the offset of its end.

    LevelDB accepts two endings after a crash: an incomplete record, and zeros between records.

    Raises:
        CorruptRecord: the file has another ending.
    """
    start, is_inside = b"", False
    while block := file.read(_BLOCK_BYTES):
        at = 0
        while at + _HEADER.size <= len(block):
            stored, length, kind = _HEADER.unpack_from(block, at)
            data_at = at + _HEADER.size
            end = data_at + length
            if len(block) < end <= _BLOCK_BYTES:
                return
            if stored != _masked_crc(block[data_at - 1 : end]):
                if is_inside or any(block[at:]) or any(file.read()):
                    raise CorruptRecord
                return
            if kind not in ((_MIDDLE, _LAST) if is_inside else (_FULL, _FIRST)):
                raise CorruptRecord
            start += block[data_at : min(end, data_at + bytes_max - len(start))]
            at, is_inside = end, kind in (_FIRST, _MIDDLE)
            if not is_inside:
                yield start, file.tell() - len(block) + end
                start = b""


def file_with(record: bytes) -> bytes:
    """The content of a file that has only this record."""
    room = _BLOCK_BYTES - _HEADER.size
    pieces = [record[at : at + room] for at in range(0, len(record), room)]
    kinds = [_FULL] if len(pieces) == 1 else [_FIRST, *[_MIDDLE] * (len(pieces) - 2), _LAST]
    return b"".join(
        _HEADER.pack(_masked_crc(bytes((kind,)) + piece), len(piece), kind) + piece
        for kind, piece in zip(kinds, pieces, strict=True)
    )


def _masked_crc(data: bytes) -> int:
    crc = crc32c(data)
    return ((crc >> 15 | crc << 17) + _MASK_DELTA) & 0xFFFF_FFFF
