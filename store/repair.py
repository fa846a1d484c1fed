"""Makes a copy of a damaged database readable, for a recovery. A member never repairs its own.

Each repair leaves a state that the database once had, or one that `store.log` rejects. LevelDB's
own repair does not: it drops records from the middle. So a corrupt table stays unreadable.

Write-ahead logs and manifests have blocks of 32 KiB. A record is one fragment, or continues in the
next blocks. A record of a write-ahead log is a batch.

    fragment   masked CRC-32C u32 │ length u16 │ type u8 │ data
    batch      sequence number u64 │ operations u32 │ …

Source: LevelDB doc/log_format.md, db/log_reader.cc, db/write_batch.cc, util/crc32c.h.
"""

import os
from collections.abc import Iterator
from pathlib import Path
from struct import Struct
from typing import BinaryIO, Final

from fastcrc.crc32 import iscsi as crc32c

_BLOCK_BYTES: Final = 32 << 10
_HEADER: Final = Struct("<IHB")
_BATCH: Final = Struct("<QI")
_MASK_DELTA: Final = 0xA282EAD8
_FULL, _FIRST, _MIDDLE, _LAST = range(1, 5)


class _Corrupt(Exception):
    """The bytes after the last complete record are not the beginning of another one."""


def repair_copy(copy: Path) -> str:
    """Repair the files, and describe the damage; "" = there was none of these kinds."""
    repairs = (_name_manifest(copy), _cut_manifest(copy), _cut_logs(copy))
    return ", and ".join(filter(None, repairs))


def _name_manifest(copy: Path) -> str:
    manifests, current = _by_number(copy, "MANIFEST-*"), copy / "CURRENT"
    valid = [f"{path.name}\n".encode() for path in manifests]
    if not valid or (current.exists() and current.read_bytes() in valid):
        return ""
    current.write_bytes(valid[-1])
    return "its file CURRENT is missing or corrupt"


def _cut_manifest(copy: Path) -> str:
    """Drop the first corrupt record, and all later ones. LevelDB deletes files only after it has
    synced the record that replaces them. So a torn last record loses nothing."""
    if not any(copy.glob("MANIFEST-*")):
        return ""
    manifest = copy / (copy / "CURRENT").read_text().strip()
    offset = _first_corrupt(manifest, has_batches=False)
    return _cut(manifest, offset) if offset else ""  # without a record, LevelDB names the damage


def _cut_logs(copy: Path) -> str:
    """Drop the first corrupt record, and all later ones."""
    logs = _by_number(copy, "[0-9]*.log")
    for place, log in enumerate(logs):
        if (offset := _first_corrupt(log, has_batches=True)) is not None:
            for later in logs[place + 1 :]:
                later.unlink()
            return _cut(log, offset)
    return ""


def _cut(path: Path, offset: int) -> str:
    os.truncate(path, offset)
    return f"{path.name} is corrupt from byte {offset} on"


def _first_corrupt(path: Path, *, has_batches: bool) -> int | None:
    """The offset of the first corrupt record; None = there is none.

    A block of a deleted log can reappear after a power cut. Its checksums are right, but its
    batches do not continue the sequence numbers.
    """
    intact, expected = 0, None
    with open(path, "rb") as file:
        try:
            for start, end in _records(file):
                if has_batches:
                    if len(start) < _BATCH.size:
                        return intact
                    sequence, operations = _BATCH.unpack(start)
                    if expected not in (None, sequence):
                        return intact
                    expected = sequence + operations
                intact = end
        except _Corrupt:
            return intact
    return None


def _records(file: BinaryIO) -> Iterator[tuple[bytes, int]]:
    """Yield the first bytes of each complete record, and the offset of its end.

    LevelDB accepts two endings after a crash: an incomplete record, and zeros between records.

    Raises:
        _Corrupt: the file has another ending.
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
                    raise _Corrupt
                return
            if kind not in ((_MIDDLE, _LAST) if is_inside else (_FULL, _FIRST)):
                raise _Corrupt
            start += block[data_at : min(end, data_at + _BATCH.size - len(start))]
            at, is_inside = end, kind in (_FIRST, _MIDDLE)
            if not is_inside:
                yield start, file.tell() - len(block) + end
                start = b""


def _masked_crc(data: bytes) -> int:
    crc = crc32c(data)
    return ((crc >> 15 | crc << 17) + _MASK_DELTA) & 0xFFFF_FFFF


def _by_number(copy: Path, pattern: str) -> list[Path]:
    return sorted(copy.glob(pattern), key=lambda path: (len(path.name), path))
