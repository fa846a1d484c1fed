"""Reads the keys of an etcd snapshot, which is a bbolt file and its SHA-256. Pure.

It shares no code with conclave. An etcd for each backup would double a sequence's CPU time.
"""

from collections.abc import Iterator
from struct import unpack_from

from tests.sequences.operations.connected.history import Content

HEADER, ELEMENT, IS_BRANCH = 16, 16, 1
KEY_FIELD, VALUE_FIELD = 1, 5
"""Of the message mvccpb.KeyValue."""


def buckets_of(snapshot: bytes) -> dict[bytes, dict[bytes, bytes]]:
    (page_size,) = unpack_from("<I", snapshot, HEADER + 8)

    def pairs_below(data: bytes, page: int) -> Iterator[tuple[bytes, bytes]]:
        flags, elements = unpack_from("<HH", data, page + 8)
        for at in range(page + HEADER, page + HEADER + elements * ELEMENT, ELEMENT):
            if flags & IS_BRANCH:
                yield from pairs_below(snapshot, unpack_from("<Q", data, at + 8)[0] * page_size)
            else:
                offset, key_size, value_size = unpack_from("<III", data, at + 4)
                value_at = at + offset + key_size
                yield data[at + offset : value_at], data[value_at : value_at + value_size]

    def bucket(header: bytes) -> dict[bytes, bytes]:
        (root,) = unpack_from("<Q", header)
        return dict(pairs_below(snapshot, root * page_size) if root else pairs_below(header, 16))

    meta = max((HEADER, page_size + HEADER), key=lambda at: unpack_from("<Q", snapshot, at + 48))
    return {name: bucket(each) for name, each in bucket(snapshot[meta + 16 : meta + 32]).items()}


def content_of(snapshot: bytes) -> Content:
    buckets = buckets_of(snapshot)
    changes, keys = buckets[b"key"], {}
    for revision, message in changes.items():
        fields = fields_of(message)
        if revision[17:] == b"t":  # a tombstone
            keys.pop(fields[KEY_FIELD], None)
        elif fields:  # etcdutl marks a bumped revision with an empty message
            keys[fields[KEY_FIELD]] = fields[VALUE_FIELD]
    compacted = buckets[b"meta"].get(b"scheduledCompactRev", b"")
    return Content(max(int.from_bytes(each[:8], "big") for each in (*changes, compacted)), keys)


def fields_of(message: bytes) -> dict[int, str]:
    """The strings in a protobuf message whose other fields are numbers."""
    stream, fields = iter(message), {}

    def number() -> int:
        byte = next(stream)
        return byte if byte < 0x80 else (byte & 0x7F) | number() << 7

    for tag in stream:
        value = number()
        if tag & 7 == 2:
            fields[tag >> 3] = bytes(next(stream) for _ in range(value)).decode()
    return fields
