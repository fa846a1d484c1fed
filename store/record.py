"""Encodes and decodes all records of the database except those of the state machine.

    key              name        value
    M                meta        format version, database UUID, cluster ID, member ID
    H                head        number of the last batch, term, vote, commit, last index and term
    F                floor       last compacted index and term, first index that may be on disk
    C                conf        index, membership as opaque bytes
    A                applied     index, term, digest as opaque bytes
    G                generation  one byte: which set of state records is current
    B + batch u64    marker      none; the key names the last batch of the newest synced write
    L + index u64    entry       term, kind, data
    s + generation   state       encoded by the state machine

Numbers in keys are big-endian and of fixed length, so that byte order is number order. Every value
here begins with the CRC-32 of the rest. LevelDB's block checksums protect the data on disk; this
one also covers the time in memory before a block is built. The CRC of an entry is seeded with its
index, so that an intact value under a wrong key fails too.
"""

from struct import Struct
from typing import Any
from zlib import crc32

from msgspec import Struct as Record

from conclave.store.errors import Damaged, FormatTooNew

FORMAT = 2
"""2 has references to small values (`node.machine.record`), which a reader of 1 takes for damage.
Each store of format 1 is also valid in 2."""
INDEX_MAX = 2**64 - 1
GENERATIONS = 256

META = b"M"
HEAD = b"H"
FLOOR = b"F"
CONF = b"C"
APPLIED = b"A"
GENERATION = b"G"
GROUP_MARKER = b"B"
ENTRY = b"L"
STATE = b"s"

_META = Struct(">I16sQQ")
_VERSION = Struct(">I")
_HEAD = Struct(">QQQQQQ")
_FLOOR = Struct(">QQQ")
_POSITION = Struct(">QQ")
_INDEX = Struct(">Q")
_GENERATION = Struct(">B")
ENTRY_KEY = Struct(">cQ")
ENTRY_HEADER = Struct(">QB")
_ENTRY_VALUE = Struct(">IQB")
CRC = Struct(">I")


class Position(Record, frozen=True, gc=False):
    """A position in the log. Index 0, term 0 is before its first entry."""

    index: int
    term: int


class HardState(Record, frozen=True, gc=False):
    """The values that a Raft member must never forget. Vote 0 means no vote in this term."""

    term: int
    vote: int
    commit: int


class LogEntry(Record, frozen=True, gc=False):
    """An entry as read back, with the fields of `store.log.StoredEntry`."""

    term: int
    index: int
    kind: int
    data: bytes


class Meta(Record, frozen=True, gc=False):
    """Identifies the owner of the database. `uuid` is 16 random bytes from its creation."""

    uuid: bytes
    cluster_id: int
    member_id: int


class Head(Record, frozen=True):
    """The newest durable batch and the end of the log. Rewritten by every group."""

    write_seq: int
    hard_state: HardState
    last: Position


class Floor(Record, frozen=True):
    """The start of the log. Entries in `[swept, boundary.index]` may still be on disk."""

    boundary: Position
    swept: int


def entry_key(index: int) -> bytes:
    """Key of the entry at `index`; nine bytes."""
    return ENTRY_KEY.pack(ENTRY, index)


def marker_key(write_seq: int) -> bytes:
    """Key of the marker of the group that ends with batch `write_seq`; nine bytes."""
    return ENTRY_KEY.pack(GROUP_MARKER, write_seq)


def encode_marker() -> bytes:
    """Value of a group marker. The information is in its key."""
    return _add_checksum(b"")


def entry_index(key: bytes) -> int:
    """The index in an entry's key, or the number in a marker's key."""
    return int.from_bytes(key[1:], "big")


def state_prefix(generation: int) -> bytes:
    """Prefix of all state records of a generation (0..255)."""
    return STATE + bytes((generation,))


def after_prefix(prefix: bytes) -> bytes:
    """The first key after all keys with this prefix. `prefix` must not be all 0xff."""
    stem = prefix.rstrip(b"\xff")
    return stem[:-1] + bytes((stem[-1] + 1,))


def decode_entry(index: int, value: bytes) -> LogEntry:
    """The entry stored at `index`: crc u32, term u64, kind u8, data. Raises `Damaged`.

    `store.commit.encode_entries` writes it.
    """
    if len(value) < _ENTRY_VALUE.size:
        raise Damaged(f"entry {index} is too short")
    crc, term, kind = _ENTRY_VALUE.unpack_from(value)
    if crc != crc32(value[CRC.size :], index & 0xFFFFFFFF):
        raise Damaged(f"checksum mismatch in entry {index}")
    return LogEntry(term, index, kind, value[_ENTRY_VALUE.size :])


def encode_meta(meta: Meta) -> bytes:
    return _add_checksum(_META.pack(FORMAT, meta.uuid, meta.cluster_id, meta.member_id))


def decode_meta(value: bytes) -> Meta:
    """Read the version first: a newer format may have more fields."""
    body = _strip_checksum(value, "meta")
    (version,), _ = _unpack_prefix(_VERSION, body, "meta")
    if version > FORMAT:
        raise FormatTooNew(version, FORMAT)
    version, uuid, cluster_id, member_id = _unpack_exactly(_META, body, "meta")
    if version < 1:
        raise Damaged(f"record meta has unknown format {version}")
    return Meta(uuid, cluster_id, member_id)


def encode_head(head: Head) -> bytes:
    hard, last = head.hard_state, head.last
    return _add_checksum(
        _HEAD.pack(head.write_seq, hard.term, hard.vote, hard.commit, last.index, last.term)
    )


def decode_head(value: bytes) -> Head:
    body = _strip_checksum(value, "head")
    sequence, term, vote, commit, index, last_term = _unpack_exactly(_HEAD, body, "head")
    return Head(sequence, HardState(term, vote, commit), Position(index, last_term))


def encode_floor(floor: Floor) -> bytes:
    return _add_checksum(_FLOOR.pack(floor.boundary.index, floor.boundary.term, floor.swept))


def decode_floor(value: bytes) -> Floor:
    index, term, swept = _unpack_exactly(_FLOOR, _strip_checksum(value, "floor"), "floor")
    return Floor(Position(index, term), swept)


def encode_applied(position: Position, digest: bytes) -> bytes:
    return _add_checksum(_POSITION.pack(position.index, position.term) + digest)


def decode_applied(value: bytes) -> tuple[Position, bytes]:
    position, digest = _unpack_prefix(_POSITION, _strip_checksum(value, "applied"), "applied")
    return Position(*position), digest


def encode_conf(index: int, conf: bytes) -> bytes:
    return _add_checksum(_INDEX.pack(index) + conf)


def decode_conf(value: bytes) -> tuple[int, bytes]:
    (index,), conf = _unpack_prefix(_INDEX, _strip_checksum(value, "conf"), "conf")
    return index, conf


def encode_generation(generation: int) -> bytes:
    return _add_checksum(_GENERATION.pack(generation))


def decode_generation(value: bytes) -> int:
    (generation,) = _unpack_exactly(_GENERATION, _strip_checksum(value, "generation"), "generation")
    return int(generation)


def _add_checksum(body: bytes) -> bytes:
    return CRC.pack(crc32(body)) + body


def _strip_checksum(value: bytes, what: str) -> bytes:
    body = value[4:]
    if value[:4] != CRC.pack(crc32(body)):
        raise Damaged(f"checksum mismatch in record {what}")
    return body


def _unpack_prefix(layout: Struct, body: bytes, what: str) -> tuple[tuple[Any, ...], bytes]:
    """The fields at the front of a body, and the rest.

    The length is checked because a correct checksum is not enough: four zero bytes, which a failing
    disk may return, are the correct CRC of an empty body.
    """
    if len(body) < layout.size:
        raise Damaged(f"record {what} is too short")
    return layout.unpack_from(body), body[layout.size :]


def _unpack_exactly(layout: Struct, body: bytes, what: str) -> tuple[Any, ...]:
    fields, rest = _unpack_prefix(layout, body, what)
    if rest:
        raise Damaged(f"record {what} is too long")
    return fields
