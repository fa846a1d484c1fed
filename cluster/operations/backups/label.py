"""The label of a scheduled backup: its facts, in the header of its gzip file.

So a backup is one file, which one rename completes, and a list needs only its first and last bytes.
Other programs skip the label. Source: RFC 1952, 2.3.1.1 (extra field).
"""

from __future__ import annotations

import os
import struct
from pathlib import Path
from stat import S_ISREG
from typing import Final, NamedTuple

import msgspec

from conclave.cluster.model.names import NAME

SUFFIX: Final = ".db.gz"
PLAIN_HEADER: Final = b"\x1f\x8b\x08\x00\x00\x00\x00\x00\x00\x03"
"""Deflate, no flags, no time, Unix."""
LABELLED_HEADER: Final = PLAIN_HEADER[:3] + b"\x04" + PLAIN_HEADER[4:]
FIELD: Final = struct.Struct("<H2sH")
"""The size of all extra fields, and the ID and the size of the only one."""
FIELD_ID: Final = b"Cv"
HEADER_BYTES_MAX: Final = 4096


class Label(msgspec.Struct, frozen=True, kw_only=True):
    """Later releases may add fields, and never change one."""

    name: str
    """Of the file. A copy with another name belongs to the user."""
    cluster: str
    home: str
    """Identifies the machine and the user. It stays the same after a wipe."""
    writer: str
    """Identifies the data directory. It changes with a wipe."""
    sequence: int
    """Higher than that of every earlier backup in the directory. No order depends on `time`."""
    history: int
    """The `sequence` of the writer's first backup that this one continues (`lineage`)."""
    time: str
    revision: int
    compacted: int
    keys: int
    size_bytes: int
    sha256: str
    """Like the size, without compression."""
    quorum: bool

    def header(self) -> bytes:
        """The beginning of the gzip file."""
        content = msgspec.json.encode(self)
        return LABELLED_HEADER + FIELD.pack(len(content) + 4, FIELD_ID, len(content)) + content


class Backup(NamedTuple):
    """A file with a label."""

    path: Path
    label: Label
    file_bytes: int
    is_damaged: bool = False
    """As far as is known without reading all of it."""


def read_backup(path: Path) -> Backup | None:
    """None = the path is not a scheduled backup, or cannot be read."""
    try:
        if not S_ISREG(path.lstat().st_mode):
            return None
        with open(os.open(path, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK), "rb") as file:
            start = file.read(HEADER_BYTES_MAX)
            size = file.seek(-4, os.SEEK_END) + 4
            plain_size = int.from_bytes(file.read(4), "little")  # modulo 2^32
        _, field, length = FIELD.unpack_from(start, len(LABELLED_HEADER))
        if not start.startswith(LABELLED_HEADER) or field != FIELD_ID:
            return None
        content = start[len(LABELLED_HEADER) + FIELD.size :][:length]
        label = msgspec.json.decode(content, type=Label)
    except (OSError, ValueError, struct.error, msgspec.DecodeError, RecursionError):
        return None
    is_damaged = plain_size != label.size_bytes % (1 << 32)
    return (
        Backup(path, label, size, is_damaged)
        if label.name == path.name and NAME.fullmatch(label.cluster)
        else None
    )
