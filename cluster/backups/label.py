"""The label of a scheduled backup: its facts, in the header of its gzip file.

So a backup is one file, which one rename completes, and a list needs only its first and last bytes.
Other programs skip the label. Source: RFC 1952, 2.3.1.1 (extra field).

The host cannot read that header in an encrypted backup. Such a backup has an `Envelope` beside it,
which is written first and deleted last.
"""

from __future__ import annotations

import re
import struct
from collections.abc import Mapping
from typing import Final, NamedTuple

import msgspec

from conclave.cluster.backups.changes.layout import (
    RECORDING,
    ChangeFile,
    began_ms_of,
    ms_of,
    recording_prefix,
)
from conclave.cluster.backups.destination import encryption
from conclave.cluster.backups.destination.interface import Destination
from conclave.cluster.model.names import NAME

SUFFIX: Final = ".db.gz"
SUFFIXES: Final = (SUFFIX, SUFFIX + encryption.SUFFIX)
BACKUP_NAME: Final = re.compile(r"(.+)-(\d{6,18})-(\d{8}T\d{6}Z)-([0-9a-f]{6})\.db\.gz(\.age)?")
"""The cluster, the sequence number, the time and the writer."""
ENVELOPE_SUFFIX: Final = ".json"
PLAIN_HEADER: Final = b"\x1f\x8b\x08\x00\x00\x00\x00\x00\x00\x03"
"""Deflate, no flags, no time, Unix."""
LABELLED_HEADER: Final = PLAIN_HEADER[:3] + b"\x04" + PLAIN_HEADER[4:]
FIELD: Final = struct.Struct("<H2sH")
"""The size of all extra fields, and the ID and the size of the only one."""
FIELD_ID: Final = b"Cv"
HEADER_BYTES_MAX: Final = 4096


class SnapshotName(NamedTuple):
    """The facts in the name of a snapshot, for when its label cannot be read."""

    sequence: int
    name: str
    cluster: str
    time_ms: int
    """Rounded down to a second."""
    writer: str
    """The first digits of `Label.writer`."""

    @classmethod
    def of(cls, name: str) -> SnapshotName | None:
        """None = no schedule gives such a name."""
        if parts := BACKUP_NAME.fullmatch(name):
            return cls(int(parts[2]), name, parts[1], ms_of(parts[3]), parts[4])
        return None

    @property
    def latest_ms(self) -> int:
        """The snapshot was taken by this time."""
        return self.time_ms + 1000

    def may_be_in(self, recording: str) -> bool:
        """Whether that may be its `Label.recording`."""
        is_own = recording.startswith(recording_prefix(self.cluster, self.writer))
        return is_own and began_ms_of(recording) <= self.time_ms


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
    """When the snapshot had arrived. It has no later write."""
    revision: int
    compacted: int
    keys: int
    size_bytes: int
    sha256: str
    """Like the size, without compression."""
    quorum: bool
    recording: str = ""
    """The one that was running when the snapshot was taken; "" = none."""
    batches: int = 0
    """The number of that recording's batches which were saved before the snapshot began."""
    before_compaction: bool = False
    """A repair has taken it. It may be the only copy of the history that was then compacted."""

    cluster_id: int | None = None
    """Of a connected cluster, which several supervisors may record; 0 = it is a local one."""
    parent: str | None = None
    """The `history_id` whose data the history began with; None = none is known."""
    found: dict[str, tuple[int, int]] | None = None
    """The histories that the destination had when this one began, each with its last revision and
    the time of its last file in milliseconds. None = it began before 0.12.0."""

    @property
    def history_id(self) -> str:
        """The name of its history for users."""
        return f"{self.writer[:6]}-{self.history}"

    def has(self, file: ChangeFile) -> bool:
        """Whether a file of its recording adds nothing to the snapshot."""
        return self.quorum and file.number <= self.batches and file.last <= self.revision

    def header(self) -> bytes:
        """The beginning of the gzip file."""
        content = msgspec.json.encode(self)
        return LABELLED_HEADER + FIELD.pack(len(content) + 4, FIELD_ID, len(content)) + content


class Envelope(msgspec.Struct, frozen=True):
    """The content of NAME.db.gz.age.json."""

    label: Label
    file_bytes: int
    file_sha256: str
    """Both are of the encrypted file."""


class Backup(NamedTuple):
    """A file with a label."""

    path: str
    label: Label
    file_bytes: int
    is_damaged: bool = False
    """As far as is known without reading all of it."""
    file_sha256: str = ""
    """Empty unless it is encrypted."""
    is_readable: bool = True
    """False = the label is from its envelope, or from the cluster's record."""

    @property
    def is_usable(self) -> bool:
        """Whether it counts as a backup."""
        return self.is_readable and not self.is_damaged

    @property
    def names(self) -> list[str]:
        """Its files, in the order in which they are deleted."""
        name = self.label.name
        return [name, name + ENVELOPE_SUFFIX] if self.file_sha256 else [name]


def read_backup(destination: Destination, name: str, sizes: Mapping[str, int]) -> Backup | None:
    """None = the file is not a scheduled backup. `sizes` are of all files. Raises `OSError`."""
    path, size = f"{destination.location}/{name}", sizes[name]

    def start_of(name: str) -> bytes:
        """An object store refuses any range of an empty object."""
        return b"" if sizes.get(name) == 0 else destination.read(name, 0, HEADER_BYTES_MAX)

    try:
        if name.endswith(encryption.SUFFIX):
            envelope = msgspec.json.decode(start_of(name + ENVELOPE_SUFFIX), type=Envelope)
            is_damaged = envelope.file_bytes != size
            backup = Backup(path, envelope.label, size, is_damaged, envelope.file_sha256)
        else:
            label = _label_in(start_of(name))
            plain_size = int.from_bytes(destination.read(name, size - 4, 4), "little")
            backup = Backup(path, label, size, plain_size != label.size_bytes % (1 << 32))
    except (FileNotFoundError, ValueError, struct.error, msgspec.DecodeError, RecursionError):
        return None
    label = backup.label
    is_valid = NAME.fullmatch(label.cluster) and (
        not label.recording or RECORDING.fullmatch(label.recording)
    )
    return backup if label.name == name and is_valid else None


def _label_in(start: bytes) -> Label:
    _, field, length = FIELD.unpack_from(start, len(LABELLED_HEADER))
    if not start.startswith(LABELLED_HEADER) or field != FIELD_ID:
        raise ValueError("it has no label")
    return msgspec.json.decode(start[len(LABELLED_HEADER) + FIELD.size :][:length], type=Label)
