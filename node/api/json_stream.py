"""Converts a large message to JSON, piece by piece.

    parts of the message ──► {"header":… ──► ,"kvs":[{…},{…} ──► ,{…},{…} ──► ],"count":"2"}

Each piece takes little time, so that other work can run in between. Joined, the pieces equal
`json_message.encode`. A part has whole fields, and the elements of a list may be in several parts.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Any, Final, NamedTuple

import msgspec
from google.protobuf.message_factory import GetMessageClass

from conclave.node.api.json_message import converter_of
from conclave.node.machine.body import Nested, Part
from conclave.node.machine.wire import read_varint

SLICE_BYTES: Final = 4 << 10
"""Encoded bytes that are converted at once. The shortest keys take about a millisecond."""

_VARINT: Final = 0
"""A wire type of protobuf. All other fields of etcd's responses have a length."""

_encode = msgspec.json.encode


class _Inner(NamedTuple):
    """A long message in a field."""

    number: int
    parts: Sequence[Part | memoryview]


def json_pieces(descriptor: Any, parts: Sequence[Part | memoryview]) -> Iterator[bytes]:
    """The JSON object of a message, from its encoded parts in the order of their fields."""
    decode = GetMessageClass(descriptor).FromString
    separator, open_list = b"{", ""
    for part in _slices(descriptor, parts):
        if isinstance(part, bytes):
            fields = decode(part).ListFields()
        else:
            fields = [(descriptor.fields_by_number[part.number], part.parts)]
        for field, value in fields:
            before = b","
            if field.name != open_list:
                before = b"%b%b%b:" % (b"]" if open_list else b"", separator, _encode(field.name))
                separator = b","
                open_list = field.name if field.is_repeated else ""
                before += b"[" if open_list else b""
            if not isinstance(part, bytes):
                yield before
                yield from json_pieces(field.message_type, value)
            elif field.is_repeated:
                yield before + _encode(list(map(converter_of(field), value)))[1:-1]
            else:
                yield before + _encode(converter_of(field)(value))
    yield b"%b%b}" % (b"]" if open_list else b"", separator if separator == b"{" else b"")


def _slices(descriptor: Any, parts: Sequence[Part | memoryview]) -> Iterator[bytes | _Inner]:
    """The same fields, in slices of about `SLICE_BYTES`."""
    for part in parts:
        if isinstance(part, Nested):
            yield _Inner(*part)
        elif len(part) <= SLICE_BYTES:
            yield bytes(part)
        else:
            yield from _split(descriptor, memoryview(part))


def _split(descriptor: Any, encoded: memoryview) -> Iterator[bytes | _Inner]:
    """Split a message between its fields. A long value of bytes stays whole: base64 is fast."""
    start = at = 0
    while at < len(encoded):
        key, after_key = read_varint(encoded, at)
        length, end = read_varint(encoded, after_key)
        if key & 7 != _VARINT:
            end += length
            if length > SLICE_BYTES and descriptor.fields_by_number[key >> 3].message_type:
                yield bytes(encoded[start:at])
                yield _Inner(key >> 3, [encoded[end - length : end]])
                start = end
        at = end
        if at - start >= SLICE_BYTES:
            yield bytes(encoded[start:at])
            start = at
    yield bytes(encoded[start:])
