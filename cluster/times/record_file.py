"""Keeps a `Record` in a file, so that it outlasts the supervisor, and the recorder can copy it.

A header and entries of a fixed size are changed in place, without a sync. Each entry is true by
itself, so a file that a crash has left incomplete only covers less time.
"""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import astuple
from pathlib import Path
from struct import Struct
from typing import Final
from zlib import crc32

from conclave.cluster.times.clock import Clock
from conclave.cluster.times.entry import Entry
from conclave.cluster.times.record import ENTRIES_MAX, Record
from conclave.cluster.times.witness import Position

NAME: Final = "revisions.bin"
"""In the cluster's data directory."""
FORMAT: Final = b"revs0002"
FIRST_FORMAT: Final = b"revs0001"
"""Its entries end with another number than the skew. Its header ends with the time of the last
step of the wall clock, or 0."""
HEADER: Final = Struct("<8sQ3Q36s3d")
ENTRY: Final = Struct("<Q3d")
CHECKSUM_BYTES: Final = 4
HEADER_BYTES: Final = HEADER.size + CHECKSUM_BYTES
ENTRY_BYTES: Final = ENTRY.size + CHECKSUM_BYTES


def load(path: Path, entries_max: int = ENTRIES_MAX) -> Record:
    """Read the intact part of a file, if there is one. Only the last `entries_max` are read."""
    with suppress(OSError), open(path, "rb") as file:
        header = file.read(HEADER_BYTES)
        count = (file.seek(0, os.SEEK_END) - HEADER_BYTES) // ENTRY_BYTES
        file.seek(HEADER_BYTES + max(0, count - entries_max) * ENTRY_BYTES)
        if header.startswith((FORMAT, FIRST_FORMAT)) and _is_intact(header, HEADER):
            return _record_of(header, file.read(entries_max * ENTRY_BYTES))
    return Record()


def _record_of(header: bytes, content: bytes) -> Record:
    form, cluster_id, *position, boot_id, base_s, skew_s, stepped_s = HEADER.unpack_from(header)
    record = Record(cluster_id, Clock(boot_id.rstrip(b"\0"), base_s, skew_s), Position(*position))
    entries = record.entries
    for entry in _entries_in(content):
        is_ordered = not entries or entry.seen_s >= entries[-1].seen_s
        if entry.revision > record.position.revision or not is_ordered:
            break
        entries.append(entry)
    if form == FIRST_FORMAT:
        record.entries = [] if stepped_s else [each._replace(skew_s=skew_s) for each in entries]
    return record


def _entries_in(content: bytes) -> Iterator[Entry]:
    for offset in range(0, len(content), ENTRY_BYTES):
        if not _is_intact(content[offset : offset + ENTRY_BYTES], ENTRY):
            return
        yield Entry(*ENTRY.unpack_from(content, offset))


def save(path: Path, record: Record) -> None:
    """Write the entries that have changed.

    Raises:
        OSError: the next call writes them again.
    """
    header = HEADER.pack(FORMAT, record.cluster_id, *record.position, *astuple(record.clock), 0)
    file = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_NOFOLLOW | os.O_CLOEXEC, 0o600)
    try:
        first = record.saved
        if os.fstat(file).st_size < HEADER_BYTES + first * ENTRY_BYTES or not first:
            first = 0
            os.ftruncate(file, 0)
        entries = b"".join(_sealed(ENTRY.pack(*each)) for each in record.entries[first:])
        os.pwrite(file, _sealed(header), 0)
        os.pwrite(file, entries, HEADER_BYTES + first * ENTRY_BYTES)
    finally:
        os.close(file)
    record.saved = len(record.entries)


def _sealed(record: bytes) -> bytes:
    return record + crc32(record).to_bytes(CHECKSUM_BYTES, "little")


def _is_intact(sealed: bytes, layout: Struct) -> bool:
    return len(sealed) > layout.size and _sealed(sealed[: layout.size]) == sealed
