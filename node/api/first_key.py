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
_OPERATION: Final[dict[int, Fields | None]] = {1: _KEY, 2: _KEY, 3: _KEY}
_TXN: Final[Fields] = {1: {3: None}, 2: _OPERATION, 3: _OPERATION}
_OPERATION[4] = _TXN

REQUESTS: Final[Mapping[str, Fields]] = {
    "/etcdserverpb.KV/Range": _KEY,
    "/etcdserverpb.KV/RangeStream": _KEY,
    "/etcdserverpb.KV/Put": _KEY,
    "/etcdserverpb.KV/DeleteRange": _KEY,
    "/etcdserverpb.KV/Txn": _TXN,
    "/etcdserverpb.Watch/Watch": {1: _KEY},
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


def first_key(message: bytes, fields: Fields) -> bytes:
    """The beginning of the first key; empty = there is none. The message may be cut off or
    malformed."""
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
                return bytes(rest[at : at + min(number, KEY_BYTES_MAX)])
            else:
                rest, fields = rest[at : at + number], inner
    except ValueError:
        pass
    return b""
