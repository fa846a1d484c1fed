"""Keeps a `Timeline` in a file, so that it outlasts the supervisor.

A header and entries of a fixed size are changed in place, without a sync. Each entry is true by
itself, so a file that a crash has left incomplete only covers less time.
"""

from __future__ import annotations

import os
from dataclasses import astuple
from pathlib import Path
from struct import Struct
from typing import Final
from zlib import crc32

from conclave.cluster.operations.keys.timeline import ENTRIES_MAX, Clock, Entry, Position, Timeline

NAME: Final = "revisions.bin"
"""In the cluster's data directory."""
FORMAT: Final = b"revs0001"
HEADER: Final = Struct("<8sQ3Q36s3d")
ENTRY: Final = Struct("<Q3d")
CHECKSUM_BYTES: Final = 4
HEADER_BYTES: Final = HEADER.size + CHECKSUM_BYTES
ENTRY_BYTES: Final = ENTRY.size + CHECKSUM_BYTES


def load(path: Path) -> Timeline:
    """Read the intact part of a file, if there is one."""
    try:
        with open(path, "rb") as file:
            content = file.read(HEADER_BYTES + ENTRIES_MAX * ENTRY_BYTES)
    except OSError:
        return Timeline()
    if not (content.startswith(FORMAT) and _is_intact(content[:HEADER_BYTES], HEADER)):
        return Timeline()
    _, cluster_id, revision, term, applied, boot_id, *clock = HEADER.unpack_from(content)
    timeline = Timeline(
        cluster_id, Clock(boot_id.rstrip(b"\0"), *clock), Position(revision, term, applied)
    )
    entries = timeline.entries
    for offset in range(HEADER_BYTES, len(content), ENTRY_BYTES):
        if not _is_intact(content[offset : offset + ENTRY_BYTES], ENTRY):
            break
        entry = Entry(*ENTRY.unpack_from(content, offset))
        if entry.revision > revision or (entries and entry.first_s < entries[-1].end_s):
            break
        entries.append(entry)
    return timeline


def save(path: Path, timeline: Timeline) -> None:
    """Write the entries that have changed.

    Raises:
        OSError: the next call writes them again.
    """
    header = HEADER.pack(FORMAT, timeline.cluster_id, *timeline.position, *astuple(timeline.clock))
    file = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_NOFOLLOW | os.O_CLOEXEC, 0o600)
    try:
        first = timeline.saved
        if os.fstat(file).st_size < HEADER_BYTES + first * ENTRY_BYTES or not first:
            first = 0
            os.ftruncate(file, 0)
        entries = (
            _sealed(ENTRY.pack(each.revision, each.first_s, each.last_s, each.end_s))
            for each in timeline.entries[first:]
        )
        os.pwrite(file, _sealed(header), 0)
        os.pwrite(file, b"".join(entries), HEADER_BYTES + first * ENTRY_BYTES)
    finally:
        os.close(file)
    timeline.saved = len(timeline.entries)


def _sealed(record: bytes) -> bytes:
    return record + crc32(record).to_bytes(CHECKSUM_BYTES, "little")


def _is_intact(sealed: bytes, layout: Struct) -> bool:
    return len(sealed) > layout.size and _sealed(sealed[: layout.size]) == sealed
