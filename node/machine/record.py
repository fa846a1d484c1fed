"""The record format of the state. The state is one sorted map of *records*, and the first byte of a
record key is its *table*. `│` joins fields, and `→` leads from the key to the value.

    a  alarms            member u64be │ type i32be               → ""
    c  current           user key                                → version record (of a live key)
    d  dead              user key                                → version record (its tombstone)
    k  keys of leases    lease i64be │ user key                  → ""
    l  leases            lease i64be                             → granted ttl i64be [│ left i64be]
    m  numbers           see below                               → i64be and others
    n  members           member u64be                            → etcdserverpb.Member
    o  removed members   member u64be                            → ""
    p  users and roles   e                                       → authentication enabled, 0 or 1
                         r │ name                                → authpb.Role
                         u │ name                                → authpb.User
                         v                                       → auth revision i64be
    r  revisions         position                                → version record

A *position* is etcd's revision `main u64be │ sub u32be`, and sorts like it. A *version record*
holds one version of a user's key, or its deletion:

    length u8 │ flags u8 │ depth u32 │ position │ previous │ create i64 │ version i64 │ lease i64
    [│ near │ far] │ KeyValue as protobuf field 2

`length` covers everything before the KeyValue. `previous` is the position of the key's previous
version or tombstone, or zeros. So all versions of a key form a chain that starts in `c` or `d` and
continues in `r`, and `depth` numbers them from the oldest. There is no index by key and revision: a
read at an old revision follows this chain. Records deeper than 64 have shortcuts (`ANCHORS`):
`near` and `far` point to the last ancestor whose depth is a multiple of 64 and of 4096. A million
versions take about 370 steps.

The records in `c` and `r` are identical, except that values above INLINE_BYTES_MAX are stored only
in `r`. Then `c` has a *reference*: the record without its KeyValue.

A store may also have values of up to FORMER_INLINE_BYTES_MAX in `c`. Both forms are valid, and
members with different forms have equal states. So a reference to such a value ends with a
*summary*, from which a member computes the checksum of the whole record:

    … │ KeyValue's length u32 │ its CRC-32 u32

Otherwise records have no checksum, because the database and the log have their own. See
docs/adr/0005-record-layout.md for the reasons.
"""

from __future__ import annotations

from collections.abc import Iterator
from itertools import repeat
from struct import Struct

from fastcrc.crc32 import iso_hdlc as crc32  # zlib's checksum, but faster

INLINE_BYTES_MAX = 768
"""Larger values are stored only in the revision's record, smaller ones also in the key's record."""
FORMER_INLINE_BYTES_MAX = 4096

ALARM, CURRENT, DEAD, LEASE_KEY, LEASE = b"a", b"c", b"d", b"k", b"l"
MEMBER, REMOVED, REVISION = b"n", b"o", b"r"
AUTH_ENABLED, ROLE, USER, AUTH_REVISION = b"pe", b"pr", b"pu", b"pv"
COMPACT_REVISION = b"mc"
COMPACT_PROGRESS = b"mp"
DOWNGRADE_TARGET = b"md"
"""Text. Absent if no downgrade is announced."""
TOMBSTONE_REVISION = b"mt"

TOMBSTONE = 1
REFERENCE = 2
"""Flags of a version record: it is a deletion; its KeyValue is in the revision's record."""

HEADER = Struct(">BBI12s12sqqq")
ANCHORS = Struct(">12s12s")
SUMMARY = Struct(">II")
PLAIN_LENGTH = HEADER.size
ANCHORED_LENGTH = HEADER.size + ANCHORS.size
NOWHERE = bytes(12)

NEAR_STEP = 64
FAR_STEP = 4096

_POSITION = Struct(">QI")
_NUMBER = Struct(">q")
_SUB_MAX = 0xFFFF_FFFF
_ONLY_REFERENCE = bytes((REFERENCE,))


def position(main: int, sub: int) -> bytes:
    """Encode a position in the history. It sorts like (main, sub)."""
    return _POSITION.pack(main, sub)


def positions(main: int, subs: range) -> Iterator[bytes]:
    """Encode several positions of one revision."""
    return map(_POSITION.pack, repeat(main), subs)


def last_position(main: int) -> bytes:
    """The end of a revision: no position of the revision is after it."""
    return _POSITION.pack(main, _SUB_MAX)


def unpack_position(packed: bytes) -> tuple[int, int]:
    """Decode a position to (main, sub)."""
    main, sub = _POSITION.unpack(packed)
    return main, sub


def number(value: int) -> bytes:
    """Encode an int64. Non-negative numbers keep their order."""
    return _NUMBER.pack(value)


def unpack_number(packed: bytes) -> int:
    """Decode the result of `number`."""
    (value,) = _NUMBER.unpack(packed)
    return int(value)


def table_end(table: bytes) -> bytes:
    """The first possible record key after a table."""
    return table[:-1] + bytes((table[-1] + 1,))


def bounds(table: bytes, lo: bytes, hi: bytes | None) -> tuple[bytes, bytes]:
    """Convert an interval of user keys to an interval of record keys."""
    return table + lo, table_end(table) if hi is None else table + hi


def depth_of(record: bytes) -> int:
    """The number of the key's versions and tombstones up to this one."""
    return int.from_bytes(record[2:6], "big")


def position_of(record: bytes) -> bytes:
    """The version's position."""
    return record[6:18]


def main_of(record: bytes) -> int:
    """The version's mod revision."""
    return int.from_bytes(record[6:14], "big")


def previous_of(record: bytes) -> bytes:
    """The position of the key's previous version, or NOWHERE."""
    return record[18:30]


def create_of(record: bytes) -> int:
    """The key's create revision; 0 for a tombstone."""
    return int.from_bytes(record[30:38], "big")


def version_of(record: bytes) -> int:
    """The key's version; 0 for a tombstone."""
    return int.from_bytes(record[38:46], "big")


def lease_of(record: bytes) -> int:
    """The lease that the key is attached to, or 0."""
    return int.from_bytes(record[46:54], "big", signed=True)


def is_tombstone(record: bytes) -> bool:
    """Whether the version is a deletion."""
    return bool(record[1] & TOMBSTONE)


def lease_moved(key: bytes, former: int, lease: int) -> list[tuple[bytes, bytes | None]]:
    """The records that move a key from one lease to another. 0 means no lease."""
    moved: list[tuple[bytes, bytes | None]] = []
    if former:
        moved.append((LEASE_KEY + number(former) + key, None))
    if lease:
        moved.append((LEASE_KEY + number(lease) + key, b""))
    return moved


def build(
    flags: int,
    place: bytes,
    parent: bytes | None,
    create: int,
    version: int,
    lease: int,
    key_value: bytes,
) -> bytes:
    """Build the record of a new version at `place`. `parent` is the record of the previous one."""
    if parent is None:
        return (
            HEADER.pack(PLAIN_LENGTH, flags, 1, place, NOWHERE, create, version, lease) + key_value
        )
    depth = int.from_bytes(parent[2:6], "big")
    previous = parent[6:18]
    if depth < NEAR_STEP:
        return (
            HEADER.pack(PLAIN_LENGTH, flags, depth + 1, place, previous, create, version, lease)
            + key_value
        )
    near = previous if depth % NEAR_STEP == 0 else parent[54:66]
    far = previous if depth % FAR_STEP == 0 else parent[66:78] if depth > NEAR_STEP else NOWHERE
    return (
        HEADER.pack(ANCHORED_LENGTH, flags, depth + 1, place, previous, create, version, lease)
        + ANCHORS.pack(near, far)
        + key_value
    )


def first_header_framing(revision: int) -> tuple[bytes, bytes]:
    """Return the header's bytes before and after the position. They are the same for all keys of a
    revision that have neither a previous version nor a lease."""
    header = build(0, NOWHERE, None, revision, 1, 0, b"")
    return header[:6], header[18:]


def as_reference(record: bytes) -> bytes:
    """Return the record without its KeyValue, which readers find in the revision's record."""
    return record[:1] + bytes((record[1] | REFERENCE,)) + record[2 : record[0]]


def for_key(record: bytes, value_bytes: int) -> bytes:
    """Return the form of a version record for the table of current keys."""
    if value_bytes <= INLINE_BYTES_MAX:
        return record
    return as_reference(record) if value_bytes > FORMER_INLINE_BYTES_MAX else summarized(record)


def summarized(record: bytes) -> bytes:
    """Return a whole version record as a reference with a summary."""
    key_value = record[record[0] :]
    return as_reference(record) + SUMMARY.pack(len(key_value), crc32(key_value))


def has_summary(record: bytes) -> bool:
    """Whether a version record is a reference to a value that a store may also have in `c`."""
    return record[1:2] == _ONLY_REFERENCE and len(record) == record[0] + SUMMARY.size


def step_down(record: bytes, limit: bytes) -> bytes:
    """Return the earliest known ancestor that is still after the position `limit`.

    If there is none, return the direct predecessor, which is the version at `limit`.
    """
    if record[0] == ANCHORED_LENGTH:
        far = record[66:78]
        if far > limit:
            return far
        near = record[54:66]
        if near > limit:
            return near
    return record[18:30]
