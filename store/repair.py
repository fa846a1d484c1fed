"""Makes a copy of a damaged database readable, for a recovery. A member never repairs its own.

Each repair leaves a state that the database once had, or one that `store.log` rejects. LevelDB's
own repair does not: it drops records from the middle. So a corrupt table stays unreadable.

A record of a write-ahead log (`store.log_format`) is a batch:

    sequence number u64 │ operations u32 │ …

Source: LevelDB db/write_batch.cc.
"""

import os
from pathlib import Path
from struct import Struct
from typing import Final

from conclave.store.log_format import CorruptRecord, read_records

_BATCH: Final = Struct("<QI")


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
            for start, end in read_records(file, _BATCH.size):
                if has_batches:
                    if len(start) < _BATCH.size:
                        return intact
                    sequence, operations = _BATCH.unpack(start)
                    if expected not in (None, sequence):
                        return intact
                    expected = sequence + operations
                intact = end
        except CorruptRecord:
            return intact
    return None


def _by_number(copy: Path, pattern: str) -> list[Path]:
    return sorted(copy.glob(pattern), key=lambda path: (len(path.name), path))
