"""Hand-written protobuf encodings for the hot paths.

A stored KeyValue is copied into responses without being decoded. It is stored as a complete field
with tag 2, which is its number in RangeResponse (kvs), PutResponse (prev_kv) and Event (kv). Where
the number is 3, only the first byte changes.
"""

from __future__ import annotations

from functools import lru_cache

_SMALL = tuple(bytes((number,)) for number in range(128))
_MASK = (1 << 64) - 1


@lru_cache(maxsize=4096)  # a put encodes the same revision and lengths several times
def varint(number: int) -> bytes:
    """Encode an int64 or uint64. Negative numbers take ten bytes."""
    if 0 <= number < 0x80:
        return _SMALL[number]
    if 0 < number < 0x4000:  # most lengths and revisions
        return bytes((number & 127 | 128, number >> 7))
    if 0 < number < 0x20_0000:
        return bytes((number & 127 | 128, number >> 7 & 127 | 128, number >> 14))
    number &= _MASK
    encoded = bytearray()
    while number > 127:
        encoded.append(number & 127 | 128)
        number >>= 7
    encoded.append(number)
    return bytes(encoded)


def read_varint(encoded: memoryview, at: int) -> tuple[int, int]:
    """The number that begins at an offset, and the offset after it.

    Raises: ValueError, if the number is cut off or has more than ten bytes.
    """
    number = shift = 0
    while at < len(encoded) and shift < 64:
        byte = encoded[at]
        at += 1
        if byte < 128:
            return number | byte << shift, at
        number |= (byte & 127) << shift
        shift += 7
    raise ValueError("malformed varint")


def field(tag: int, payload: bytes) -> bytes:
    """Encode a length-delimited field. `tag` must be below 16."""
    return _SMALL[tag << 3 | 2] + varint(len(payload)) + payload


@lru_cache(maxsize=16)  # all operations of a txn have the same header
def revision_header(revision: int) -> bytes:
    """Encode a ResponseHeader that has only a revision, as field 1."""
    return field(1, b"\x18" + varint(revision))


def key_value_field(
    key: bytes, create: int, mod: bytes, version: int, value: bytes, lease: int
) -> bytes:
    """Encode a KeyValue as field 2. `mod` is the encoded mod revision, which is the same for a
    whole txn."""
    # KeyValue: 0x0a key, 0x10 create_revision, 0x18 mod_revision, 0x20 version, 0x2a value,
    # 0x30 lease.
    head = b"\x0a%b%b\x10%b\x18%b\x20%b" % (
        varint(len(key)),
        key,
        varint(create),
        mod,
        varint(version),
    )
    body = b"%b\x2a%b%b" % (head, varint(len(value)), value) if value else head
    if lease:
        body += b"\x30" + varint(lease)
    return b"\x12" + varint(len(body)) + body


@lru_cache(maxsize=256)  # the puts of a txn mostly have few different sizes
def new_key_framing(key_size: int, value_size: int, mod: bytes) -> tuple[bytes, bytes]:
    """Return the bytes before the key, and those before the value, in the `key_value_field` of a
    new key without a lease."""
    before_key = b"\x0a" + varint(key_size)
    before_value = b"\x10%b\x18%b\x20\x01" % (mod, mod)
    if value_size:
        before_value += b"\x2a" + varint(value_size)
    size = len(before_key) + key_size + len(before_value) + value_size
    return b"\x12" + varint(size) + before_key, before_value


def tombstone_field(key: bytes, mod: bytes) -> bytes:
    """Encode the KeyValue of a delete event as field 2, with key and mod revision only."""
    return b"%b%b\x18%b" % (_before_deleted_key(len(key), len(mod)), key, mod)


@lru_cache(maxsize=256)
def _before_deleted_key(key_size: int, mod_size: int) -> bytes:
    before_key = b"\x0a" + varint(key_size)
    return b"\x12" + varint(len(before_key) + key_size + 1 + mod_size) + before_key


def as_field_3(key_value: bytes) -> bytes:
    """Convert a KeyValue to field 3, as in the prev_kv of an event and the prev_kvs of a delete."""
    return b"\x1a" + key_value[1:]
