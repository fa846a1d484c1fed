"""The mark: a small file beside the database with the number of the last batch that was synced.

LevelDB opens without an error if its write-ahead log was truncated or deleted, because it looks
like the log of a crashed writer. Raft would then forget votes and acknowledged entries. So the
writer updates the mark after each sync, before anything is acknowledged. At start, a database that
is behind its mark is not trusted.

    write_seq 0        the database is being created; nothing was ever acknowledged
    write_seq n        batch n is on disk

The file is a shared memory map with two slots, each with a CRC, written in turn. If the process is
killed during an update, the other slot is intact.

Updates are not synced. They survive the process in the page cache. After a power cut, an older mark
only detects less. `store.boot` syncs the mark before anything is acknowledged: if a power cut set
it back to 0, the next start would replace the database.

Source: etcd issues 13509 and 16220 show what happens without such a file.
"""

import mmap
import os
from pathlib import Path
from struct import Struct
from zlib import crc32

from msgspec import Struct as Record

from conclave.atomic_file import replacing, sync_path
from conclave.failpoint import armed, failpoint
from conclave.store.errors import Damaged, check

_MAGIC = b"cnmk"
_SLOT = Struct(">4s16sQQQQQQ")
_CRC = Struct(">I")
_SLOT_BYTES = 128
_FILE_BYTES = 2 * _SLOT_BYTES


class MarkFigures(Record, frozen=True, gc=False):
    """The content of a slot."""

    uuid: bytes
    member_id: int
    write_seq: int
    term: int
    vote: int
    last_index: int
    last_term: int


class Mark:
    """An open mark file. Used by one process, one thread at a time."""

    _slots: mmap.mmap | bytearray
    _figures: MarkFigures
    _slot: int
    """Index of the slot that contains `_figures`."""

    def __init__(self, path: Path) -> None:
        """Map an existing mark.

        Raises:
            FileNotFoundError: there is none.
            Damaged: no slot is intact.
        """
        slots = _map(path)
        try:
            self._load_slots(slots, path.name)
        except Damaged:
            slots.close()
            raise

    @classmethod
    def create(cls, path: Path, uuid: bytes, member_id: int) -> "Mark":
        """Write and sync a mark with sequence 0. Replaces an existing one."""
        with replacing(path) as file:
            file.write(blank_slots(uuid, member_id))
        sync_path(path.parent)
        return cls(path)

    @property
    def figures(self) -> MarkFigures:
        """The newest intact update."""
        return self._figures

    def update(self, figures: MarkFigures) -> None:
        """Record what has just been synced. Survives the process, but not a power cut."""
        if armed:
            failpoint("store.before-mark")
        check(figures.write_seq > self._figures.write_seq, "the mark regressed", figures)
        self._slot ^= 1
        start = self._slot * _SLOT_BYTES
        self._slots[start : start + _SLOT.size + _CRC.size] = _encode(figures)
        self._figures = figures
        if armed:
            failpoint("store.after-mark")

    def sync(self) -> None:
        """Make the last update survive a power cut."""
        if isinstance(self._slots, mmap.mmap):
            self._slots.flush()

    def close(self) -> None:
        """Unmap the file."""
        if isinstance(self._slots, mmap.mmap):
            self._slots.close()

    def _load_slots(self, slots: mmap.mmap | bytearray, name: str) -> None:
        """Read both slots and continue with the newer one."""
        self._slots = slots
        found = [figures for slot in (0, 1) if (figures := self._read(slot)) is not None]
        if not found:
            raise Damaged(f"{name} has no valid slot")
        self._figures = max(found, key=lambda figures: figures.write_seq)
        self._slot = 0 if self._read(0) == self._figures else 1

    def _read(self, slot: int) -> MarkFigures | None:
        start = slot * _SLOT_BYTES
        return _decode(bytes(self._slots[start : start + _SLOT.size + _CRC.size]))


def blank_slots(uuid: bytes, member_id: int) -> bytes:
    return _encode(MarkFigures(uuid, member_id, 0, 0, 0, 0, 0)).ljust(_FILE_BYTES, b"\0")


def _encode(figures: MarkFigures) -> bytes:
    body = _SLOT.pack(
        _MAGIC,
        figures.uuid,
        figures.member_id,
        figures.write_seq,
        figures.term,
        figures.vote,
        figures.last_index,
        figures.last_term,
    )
    return body + _CRC.pack(crc32(body))


def _decode(raw: bytes) -> MarkFigures | None:
    body, crc = raw[: _SLOT.size], raw[_SLOT.size :]
    if crc != _CRC.pack(crc32(body)) or not body.startswith(_MAGIC):
        return None
    return MarkFigures(*_SLOT.unpack(body)[1:])


def _map(path: Path) -> mmap.mmap:
    descriptor = os.open(path, os.O_RDWR | os.O_CLOEXEC)
    try:
        size = os.fstat(descriptor).st_size
        if size != _FILE_BYTES:
            raise Damaged(f"{path.name} has {size} bytes instead of {_FILE_BYTES}")
        return mmap.mmap(descriptor, _FILE_BYTES)
    finally:
        os.close(descriptor)
