"""The file of a cluster's incidents, with one JSON document per line.

An incident is written again whenever more is known, and its last line counts. At its size limit, a
new file begins and one predecessor is kept. Nothing is synced.
"""

from __future__ import annotations

import os
from contextlib import suppress
from pathlib import Path
from typing import Final

import msgspec

from conclave.cluster.host.event import predecessor
from conclave.cluster.model.diagnosis import Incident

FILE_BYTES_MAX: Final = 2 << 20


def append_incident(path: Path, incident: Incident) -> bool:
    """Add a line; False = the disk is full, or the directory is gone."""
    try:
        with suppress(FileNotFoundError):
            if path.stat().st_size >= FILE_BYTES_MAX:
                os.replace(path, predecessor(path))
        file = os.open(path, os.O_RDWR | os.O_CREAT | os.O_APPEND, 0o600)
        try:
            size = os.fstat(file).st_size
            is_torn = size > 0 and os.pread(file, 1, size - 1) != b"\n"
            line = b"\n" * is_torn + msgspec.json.encode(incident) + b"\n"
            return os.write(file, line) == len(line)
        finally:
            os.close(file)
    except OSError:
        return False


def read_incidents(path: Path) -> list[Incident]:
    """The incidents on disk, oldest first. Corrupt lines and unreadable files are skipped."""
    found: dict[str, Incident] = {}
    decoder = msgspec.json.Decoder(Incident)
    for file in (predecessor(path), path):
        with suppress(OSError), open(file, "rb") as stream:
            for line in stream.read(2 * FILE_BYTES_MAX).splitlines():
                with suppress(msgspec.MsgspecError, ValueError, RecursionError):
                    incident = decoder.decode(line)
                    found[incident["began"]] = incident
    return sorted(found.values(), key=lambda each: each["began"])
