"""Reads the write-ahead log (WAL) of a real etcd, appends entries to one, and begins a new one.

etcd's programs cannot do that for a recovery: they do not print the end of a log, and
`--force-new-cluster` drops the entries that the member has not seen committed.

The files `member/wal/*.wal` are a series of frames, followed by zeros:

    frame    length u56le │ 0x80 + padding, or 0 │ Record │ padding to 8 bytes
    Record   1 type, 2 CRC-32C of the data of all records up to here, 3 data

    type 1 metadata   1 member ID, 2 cluster ID
         2 entry      1 type, 2 term, 3 index, 4 data; replaces the entries from its index on
         3 hard state
         4 CRC        no data; continues the checksum of the previous file
         5 snapshot   1 index, 2 term

Source: etcd server/storage/wal (decoder.go, wal.go, walpb/record.proto), raftpb/raft.proto.
"""

from __future__ import annotations

import os
from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from itertools import dropwhile, islice
from pathlib import Path
from typing import Final, NamedTuple

from fastcrc.crc32 import iscsi as crc32c

from conclave.cluster.host.log_file import size_of
from conclave.cluster.kubernetes.protobuf import Fields
from conclave.cluster.members.rules.inspection import Store
from conclave.node.machine import wire
from conclave.store.errors import Damaged

METADATA, ENTRY, HARD_STATE, CRC, SNAPSHOT = range(1, 6)
NORMAL: Final = 0
"""The type of an entry that is not a membership change."""
WORD_BYTES: Final = 8
SECTOR_BYTES: Final = 512
WAL: Final = Path("member", "wal")
"""The usual place of the log in a data directory. An absolute path replaces it, as `--wal-dir`."""


class Record(NamedTuple):
    kind: int
    crc: int
    data: bytes
    end: int
    """The offset of the next frame in its file."""


@dataclass(slots=True)
class Log:
    """The part of a log that follows a database."""

    term: int
    index: int
    """The last entry."""
    entries: list[bytes] = field(default_factory=list)
    """The data of the entries that the database lacks; b"" for a membership change."""
    changes: dict[int, bytes] = field(default_factory=dict)
    """The `ConfChange` of each membership change among them, by its place in `entries`."""
    damage: str = ""
    """Why the log could not be read to its end; "" = it could."""
    began_with_data: bool = False
    """It has a snapshot of term 1, which only etcdutl writes. Its entries are not all the data."""


def log_files(directory: Path, wal: Path = WAL) -> list[Path]:
    """The WAL files of a data directory, oldest first."""
    return sorted((directory / wal).glob("*.wal"))


def read_ids(directory: Path, wal: Path = WAL) -> tuple[int, int]:
    """The cluster ID and the member ID of a data directory; zeros = unknown."""
    records = _records(directory, wal)
    try:
        metadata = next(Fields(each.data) for each in records if each.kind == METADATA)
    except (StopIteration, Damaged, ValueError):
        return 0, 0
    return metadata.number(2), metadata.number(1)


def ids_in(head: bytes) -> tuple[int, int]:
    """As `read_ids`, from the first bytes of a WAL file. They are a CRC and the metadata."""
    start, crc = 0, 0
    for _ in range(2):
        length = int.from_bytes(head[start : start + WORD_BYTES - 1], "little")
        start += WORD_BYTES
        if (record := _decode(head[start : start + length], crc, 0)) is None:
            return 0, 0
        start, crc = start + length + -length % WORD_BYTES, record.crc
    with suppress(ValueError):
        if record and record.kind == METADATA:
            return Fields(record.data).number(2), Fields(record.data).number(1)
    return 0, 0


def write_seed(store: Path, cluster: int, member: int) -> None:
    """Create the directory `member` of an etcd that has joined a cluster, and has received nothing.

    Source: etcd server/storage/wal/wal.go (Create), server/etcdserver/bootstrap.go.
    """
    crc, frames = 0, []
    for kind, data in (
        (CRC, b""),
        (METADATA, _numbers(member, cluster)),
        (SNAPSHOT, _numbers(0, 0)),
    ):
        crc = crc32c(data, crc)
        frames.append(_frame(kind, crc, data))
    for directory in (store, store / "snap", store / "wal"):
        directory.mkdir(mode=0o700)
    (file := store / "wal" / f"{0:016x}-{0:016x}.wal").touch(mode=0o600)
    file.write_bytes(b"".join(frames))


def store_in(directory: Path, cluster: int, member: int) -> Store:
    """Describe the data directory of a member with these IDs."""
    ids = read_ids(directory)
    return Store(
        directory=str(directory),
        has_log=bool(log_files(directory)),
        has_database=bool(size_of(directory / "member/snap/db")),
        has_snapshot=any(directory.glob("member/snap/*.snap")),
        ids=ids if all(ids) else None,
        expected_ids=(cluster, member),
    )


def join_refusal(directory: Path, member: int) -> str:
    """Why a member that has never served must not start with this data directory; "" = it may.

    A new etcd asks a peer for the ID that has its URL. A peer that has not applied the change yet
    gives that of the replaced member. With that ID in its WAL, etcd never joins and may not exit.
    """
    found = read_ids(directory)[1]
    if found not in (0, member):
        return f"the data belongs to member {found:x}, not to member {member:x}"
    return ""


def is_as_restored(directory: Path, wal: Path = WAL) -> bool:
    """Whether a log is as `etcdutl snapshot restore` has left it, and no etcd has used it.

    etcdutl writes an entry for each member, a hard state, and a snapshot of term 1. etcd appends
    its first vote or entry. Without a quorum it appends nothing. But it allocates its next file at
    once, and removes it only in an orderly stop, for which it must have served.
    """
    if any((directory / wal).glob("*.tmp")):
        return False
    records = _records(directory, wal)
    try:
        if [each.kind for each in islice(records, 3)] != [CRC, METADATA, SNAPSHOT]:
            return False
        after_entries = dropwhile(lambda each: each.kind == ENTRY, records)
        rest = list(islice(after_entries, 3))
        is_whole = [each.kind for each in rest] == [HARD_STATE, SNAPSHOT]
        return is_whole and Fields(rest[1].data).number(2) == 1
    except (Damaged, ValueError):
        return False


def read_log(directory: Path, term: int, applied: int, wal: Path = WAL) -> Log:
    """Read a log as far as it is intact. `term` and `applied` are the database's position."""
    log, reaches_database = Log(term, applied), False
    try:
        for record in _records(directory, wal):
            if record.kind == SNAPSHOT:
                snapshot = Fields(record.data)
                reaches_database = reaches_database or snapshot.number(1) == applied
                log.began_with_data = log.began_with_data or snapshot.number(2) == 1
            if record.kind != ENTRY:
                continue
            entry = Fields(record.data)
            index = entry.number(3)
            if index > log.index + 1:
                raise Damaged(f"entry {log.index + 1} is neither in its database nor in its WAL")
            place = max(0, index - applied - 1)
            if place < len(log.entries):
                del log.entries[place:]
                log.changes = {at: change for at, change in log.changes.items() if at < place}
            if index > applied and entry.number(1) != NORMAL:
                log.changes[place] = bytes(entry.raw(4))
            if index > applied:
                log.entries.append(bytes(entry.raw(4)) if entry.number(1) == NORMAL else b"")
            log.term, log.index = entry.number(2), max(applied, index)
            reaches_database = reaches_database or index >= applied
        if not reaches_database:
            raise Damaged("its WAL is missing, or ends before its database")
    except (Damaged, ValueError) as damage:
        log.damage = str(damage)
    if log.term < term:  # a snapshot from the leader has replaced these entries
        return Log(term, applied, damage=log.damage)
    return log


def append_entries(directory: Path, entries: Sequence[bytes]) -> int:
    """Append entries with this data to the log that `etcdutl snapshot restore` has just created.
    Returns the last index."""
    *_, last = _records(directory)
    log = read_log(directory, 0, 0)
    crc = last.crc
    with open(log_files(directory)[-1], "r+b") as file:
        file.seek(last.end)
        for index, data in enumerate(entries, log.index + 1):
            entry = _numbers(NORMAL, log.term, index) + wire.field(4, data)
            crc = crc32c(entry, crc)
            file.write(_frame(ENTRY, crc, entry))
    return log.index + len(entries)


def _frame(kind: int, crc: int, data: bytes) -> bytes:
    record = _numbers(kind, crc) + wire.field(3, data)
    padding = -len(record) % WORD_BYTES
    head = len(record).to_bytes(7, "little") + bytes([padding and 0x80 + padding])
    return head + record + bytes(padding)


def _numbers(*values: int) -> bytes:
    """Encode the fields 1, 2, … of a message."""
    return b"".join(bytes([tag << 3]) + wire.varint(value) for tag, value in enumerate(values, 1))


def _records(directory: Path, wal: Path = WAL) -> Iterator[Record]:
    """Yield all records. As in etcd, the last one may be incomplete: it was never synced.

    Raises:
        Damaged: another record is corrupt.
    """
    crc, files = 0, log_files(directory, wal)
    for path in files:
        with open(path, "rb") as file:
            size = os.fstat(file.fileno()).st_size
            while length := int.from_bytes(file.read(WORD_BYTES)[:7], "little"):
                start = file.tell()
                frame = file.read(min(size, length + -length % WORD_BYTES))
                record = _decode(frame[:length], crc, file.tell())
                if record is not None:
                    crc = record.crc
                    yield record
                elif path == files[-1] and start > WORD_BYTES and _is_torn(frame, start, length):
                    return
                else:
                    raise Damaged(f"its WAL is corrupt at byte {start} of {path.name}")


def _decode(encoded: bytes, crc: int, end: int) -> Record | None:
    """Decode the record after the checksum `crc`; None = it is invalid."""
    try:
        fields = Fields(encoded)
    except ValueError:
        return None
    record = Record(fields.number(1), fields.number(2), bytes(fields.raw(3)), end)
    is_first = record.kind == CRC and not crc
    is_valid = is_first or record.crc == crc32c(record.data, crc)
    return record if is_valid and METADATA <= record.kind <= SNAPSHOT else None


def _is_torn(frame: bytes, start: int, length: int) -> bool:
    """Whether a sector of a frame was not written. No request has a length of 32 bits."""
    if length >> 31:
        return False
    cuts = range(-(start % SECTOR_BYTES), length, SECTOR_BYTES)
    return len(frame) < length or any(
        not any(frame[max(0, cut) : cut + SECTOR_BYTES]) for cut in cuts
    )
