"""Finds the first key in the beginning of an encoded message, without decoding the message."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from conclave.node.machine.wire import read_varint

HEAD_BYTES: Final = 512
"""The part of a message that is searched."""
KEY_BYTES_MAX: Final = 128

Fields = Mapping[int, "Fields | None"]
"""The fields that lead to a key, by number. None = this field is the key."""

_KEY: Final[Fields] = {1: None}
_INTERVAL: Final[Fields] = {1: None}
"""A key that may be followed by `range_end`."""
_OPERATION: Final[dict[int, Fields | None]] = {1: _INTERVAL, 2: _KEY, 3: _INTERVAL}
_TXN: Final[Fields] = {1: {3: None}, 2: _OPERATION, 3: _OPERATION}
_OPERATION[4] = _TXN

REQUESTS: Final[Mapping[str, Fields]] = {
    "/etcdserverpb.KV/Range": _INTERVAL,
    "/etcdserverpb.KV/RangeStream": _INTERVAL,
    "/etcdserverpb.KV/Put": _KEY,
    "/etcdserverpb.KV/DeleteRange": _INTERVAL,
    "/etcdserverpb.KV/Txn": _TXN,
    "/etcdserverpb.Watch/Watch": {1: _INTERVAL},
    "/v3lockpb.Lock/Lock": _KEY,
    "/v3lockpb.Lock/Unlock": _KEY,
    "/v3electionpb.Election/Campaign": _KEY,
    "/v3electionpb.Election/Leader": _KEY,
    "/v3electionpb.Election/Observe": _KEY,
    "/v3electionpb.Election/Proclaim": {1: _KEY},
    "/v3electionpb.Election/Resign": {1: _KEY},
}
"""The requests of other methods are never read. Some contain passwords."""
STREAM_RESPONSES: Final[Mapping[str, Fields]] = {
    "/etcdserverpb.KV/RangeStream": {1: {2: _KEY}},
    "/etcdserverpb.Watch/Watch": {11: {2: _KEY}},
    "/v3electionpb.Election/Observe": {2: _KEY},
}

_VARINT: Final = 0
_LENGTH_DELIMITED: Final = 2
_RANGE_END: Final = b"\x12"


def first_key(message: bytes, fields: Fields) -> bytes:
    """The beginning of the first key; empty = there is none. For an interval, it is the beginning
    that all its keys have. The message may be cut off or malformed."""
    rest = memoryview(message)[:HEAD_BYTES]
    try:
        while rest:
            tag, at = read_varint(rest, 0)
            number, at = read_varint(rest, at)
            if tag & 7 == _VARINT:
                rest = rest[at:]
            elif tag & 7 != _LENGTH_DELIMITED:
                break
            elif tag >> 3 not in fields:
                rest = rest[at + number :]
            elif (inner := fields[tag >> 3]) is None:
                key, rest = bytes(rest[at : at + min(number, KEY_BYTES_MAX)]), rest[at + number :]
                if fields is _INTERVAL and bytes(rest[:1]) == _RANGE_END:
                    number, at = read_varint(rest, 1)
                    return _shared_beginning(key, bytes(rest[at : at + number]))
                return key
            else:
                rest, fields = rest[at : at + number], inner
    except ValueError:
        pass
    return b""


def _shared_beginning(key: bytes, end: bytes) -> bytes:
    for depth, (low, high) in enumerate(zip(key, end, strict=False)):
        if low != high:
            ends_prefix = high == low + 1 and len(end) == depth + 1
            return key[: depth + ends_prefix]
    return key
