"""Makes a copy of a damaged database readable, for a recovery. A member never repairs its own.

Each repair leaves a state that the database once had. LevelDB's own repair does not: it drops
records from the middle. So a corrupt table or manifest stays unreadable.

A write-ahead log has blocks of 32 KiB with records: masked CRC-32C u32, length u16, type u8, data.
Source: LevelDB doc/log_format.md, util/crc32c.h.
"""

import os
from pathlib import Path
from struct import Struct
from typing import Final

from fastcrc.crc32 import iscsi as crc32c

_BLOCK_BYTES: Final = 32 << 10
_HEADER: Final = Struct("<IHB")
_MASK_DELTA: Final = 0xA282EAD8


def repair_copy(copy: Path) -> str:
    """Repair the files, and describe the damage; "" = there was none of these kinds."""
    return ", and ".join(filter(None, (_name_manifest(copy), _cut_logs(copy))))


def _name_manifest(copy: Path) -> str:
    manifests, current = _by_number(copy, "MANIFEST-*"), copy / "CURRENT"
    valid = [f"{path.name}\n".encode() for path in manifests]
    if not valid or (current.exists() and current.read_bytes() in valid):
        return ""
    current.write_bytes(valid[-1])
    return "its file CURRENT is missing or corrupt"


def _cut_logs(copy: Path) -> str:
    """Drop the first corrupt record, and all later ones."""
    logs = _by_number(copy, "[0-9]*.log")
    for place, log in enumerate(logs):
        if (offset := _first_corrupt(log)) is not None:
            os.truncate(log, offset)
            for later in logs[place + 1 :]:
                later.unlink()
            return f"{log.name} is corrupt from byte {offset} on"
    return ""


def _first_corrupt(log: Path) -> int | None:
    """The offset of the first corrupt record. An incomplete last one is normal after a crash."""
    with open(log, "rb") as file:
        while block := file.read(_BLOCK_BYTES):
            at = 0
            while at + _HEADER.size <= len(block):
                stored, length, _ = _HEADER.unpack_from(block, at)
                end = at + _HEADER.size + length
                if len(block) < end <= _BLOCK_BYTES:
                    return None
                crc = crc32c(block[at + _HEADER.size - 1 : end])
                if stored != ((crc >> 15 | crc << 17) + _MASK_DELTA) & 0xFFFF_FFFF:
                    offset = file.tell() - len(block) + at
                    return offset if any(block[at:]) or any(file.read()) else None
                at = end
    return None


def _by_number(copy: Path, pattern: str) -> list[Path]:
    return sorted(copy.glob(pattern), key=lambda path: (len(path.name), path))
