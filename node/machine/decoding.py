"""Decodes a large protobuf message in short steps.

The time for decoding depends on the number of fields, and a request can have millions. The message
is therefore cut between its fields, and the protobuf library merges the slices.
"""

from __future__ import annotations

import re
from functools import cache
from typing import Any, TypeVar

from google.protobuf.message import DecodeError, Message

from conclave.node.machine.steps import STEP_BYTES, Steps
from conclave.node.machine.wire import read_varint, varint

M = TypeVar("M", bound=Message)

SLICE_BYTES = 16 << 10
STEP_FIELDS = 512
DEPTH_MAX = 100
"""Large messages inside each other. The protobuf library has the same limit for each slice."""

# Wire types.
_VARINT, _LENGTH, _GROUP, _GROUP_END = 0, 2, 3, 4
_FIXED_BYTES = {1: 8, 5: 4}

_UNKNOWN_KEY = varint(1_000 << 3 | _LENGTH)
_MALFORMED = b"\xff"


def decode(kind: type[M], encoded: bytes) -> Steps[M]:
    """Like `kind.FromString`.

    Raises: DecodeError, if the bytes are malformed.
    """
    if len(encoded) <= STEP_BYTES:
        return kind.FromString(encoded)
    message = kind()
    try:
        yield from _merge(message, memoryview(encoded), 0)
    except ValueError:
        name = kind.DESCRIPTOR.full_name
        raise DecodeError(f"Error parsing message with type '{name}'") from None
    return message


def condense(kind: type[Message], encoded: bytes) -> Steps[bytes]:
    """Return bytes with the same meaning that can be decoded in one short step.

    Unknown and overwritten fields become one unknown field, so the size limits still apply. A kind
    of message that has a list stays unchanged, and needs `decode`.
    """
    if _has_list(kind.DESCRIPTOR):
        return encoded
    try:
        message = yield from decode(kind, encoded)
    except DecodeError:
        return _MALFORMED
    message.DiscardUnknownFields()
    known = message.SerializeToString()
    yield
    unused = len(encoded) - len(known)
    if unused <= STEP_BYTES:
        return encoded
    unused -= len(_UNKNOWN_KEY + varint(unused))
    return b"".join((known, _UNKNOWN_KEY, varint(unused), bytes(unused)))


def _merge(message: Message, encoded: memoryview, depth: int) -> Steps[None]:
    if depth > DEPTH_MAX:
        raise ValueError("nested too deeply")
    merged = at = fields = open_groups = 0
    while at < len(encoded):
        key, content, end = _field_at(encoded, at)
        open_groups += (key & 7 == _GROUP) - (key & 7 == _GROUP_END)
        if end - content > STEP_BYTES and not open_groups:
            field = message.DESCRIPTOR.fields_by_number.get(key >> 3)
            if field is not None and (
                field.message_type or (field.is_repeated and field.enum_type)
            ):
                message.MergeFromString(bytes(encoded[merged:at]))
                yield
                if field.message_type:
                    yield from _merge(_inner(message, field), encoded[content:end], depth + 1)
                else:
                    yield from _merge_packed(message, key, encoded[content:end])
                merged = end
        short = _short_fields().match(encoded, end, end + SLICE_BYTES)
        at = short.end() if short else end
        fields += 1
        if at - merged >= SLICE_BYTES and not open_groups:
            message.MergeFromString(bytes(encoded[merged:at]))
            merged = at
            yield
        elif open_groups or fields % STEP_FIELDS == 0:
            yield
    message.MergeFromString(bytes(encoded[merged:]))
    yield


def _merge_packed(message: Message, key: int, numbers: memoryview) -> Steps[None]:
    while numbers:
        _, end = read_varint(numbers, min(STEP_BYTES, len(numbers) - 1))
        message.MergeFromString(varint(key) + varint(end) + numbers[:end])
        numbers = numbers[end:]
        yield


def _has_list(descriptor: Any) -> bool:
    fields = descriptor.fields
    return any(f.is_repeated or (f.message_type and _has_list(f.message_type)) for f in fields)


@cache
def _short_fields() -> re.Pattern[bytes]:
    """Matches consecutive fields with a key of one byte: numbers, and up to 31 bytes of content.
    That is many times faster than `_field_at`."""
    numbers, lengths = (re.escape(bytes(range(kind, 128, 8))) for kind in (_VARINT, _LENGTH))
    content = b"|".join(rb"\x%02x.{%d}" % (size, size) for size in range(32))
    number = rb"[\x80-\xff]{0,9}[\x00-\x7f]"
    return re.compile(rb"(?:[%b](?:%b)|[%b]%b)+" % (lengths, content, numbers, number), re.DOTALL)


def _field_at(encoded: memoryview, at: int) -> tuple[int, int, int]:
    """The key of the field at an offset, and the offsets of its content and its end."""
    key, content = read_varint(encoded, at)
    if key & 7 == _LENGTH:
        length, content = read_varint(encoded, content)
        end = content + length
    elif key & 7 == _VARINT:
        _, end = read_varint(encoded, content)
    else:
        end = content + _FIXED_BYTES.get(key & 7, 0)
    if end > len(encoded) or key >> 32:
        raise ValueError("malformed field")
    return key, content, end


def _inner(message: Message, field: Any) -> Message:
    """The message into which the next value of a field is merged."""
    value = getattr(message, field.name)
    inner: Message = value.add() if field.is_repeated else value
    inner.SetInParent()
    return inner
