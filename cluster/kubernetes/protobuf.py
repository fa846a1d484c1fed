"""Reads and writes protobuf messages by their field numbers, without Kubernetes' schemas.

Source: k8s.io/apimachinery, pkg/runtime/serializer/protobuf and pkg/runtime/generated.proto.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator
from typing import Final, TypeAlias

from conclave.node.machine.wire import read_varint

MAGIC: Final = b"k8s\0"
"""Precedes the envelope (`runtime.Unknown`), which has the kind of an object and its message."""
VARINT: Final = 0
BYTES: Final = 2
FIXED_SIZES: Final = {1: 8, 5: 4}
"""By wire type."""
Field: TypeAlias = tuple[int, int | memoryview]
"""The number of a field, and its value."""


class Fields:
    """The fields of one message. A field that is missing is empty, or 0.

    Raises:
        ValueError: the message is malformed.
    """

    def __init__(self, wire: bytes | memoryview) -> None:
        self._numbers: dict[int, int] = {}
        self._parts: defaultdict[int, list[memoryview]] = defaultdict(list)
        for number, value in read_fields(memoryview(wire)):
            if isinstance(value, int):
                self._numbers[number] = value
            else:
                self._parts[number].append(value)

    def number(self, field: int) -> int:
        """Return an integer."""
        return self._numbers.get(field, 0)

    def count(self, field: int) -> int:
        """Return the length of a list of messages."""
        return len(self._parts[field])

    def items(self, field: int) -> list[memoryview]:
        """Return a list of messages."""
        return self._parts[field]

    def raw(self, field: int) -> memoryview:
        """Return bytes."""
        return self._parts[field][-1] if self._parts[field] else memoryview(b"")

    def text(self, field: int) -> str:
        """Return a string."""
        return str(self.raw(field), errors="replace")

    def message(self, field: int) -> Fields:
        """Return a nested message."""
        return Fields(self.raw(field))


def read_fields(view: memoryview) -> Iterator[Field]:
    """Yield the fields of a message in their order.

    Raises:
        ValueError: the message is malformed.
    """
    place, end = 0, len(view)
    while place < end:
        # Most tags and sizes have one byte. They are read without a call.
        tag, place = (view[place], place + 1) if view[place] < 0x80 else read_varint(view, place)
        number, wire_type = tag >> 3, tag & 7
        if number >> 29:
            raise ValueError("a field number is too large")
        if wire_type == VARINT:
            value, place = read_varint(view, place)
            yield number, value
        elif wire_type == BYTES:
            is_short = place < end and view[place] < 0x80
            size, place = (view[place], place + 1) if is_short else read_varint(view, place)
            yield number, view[place : place + size]
            place += size
        elif size := FIXED_SIZES.get(wire_type, 0):
            yield number, int.from_bytes(view[place : place + size], "little")
            place += size
        else:
            raise ValueError(f"unknown wire type {wire_type}")
    if place > end:
        raise ValueError("the last field is incomplete")


def unwrap(wire: bytes | memoryview) -> tuple[str, Fields]:
    """Return the kind and the message of an object in its envelope.

    Raises:
        ValueError: it is malformed.
    """
    return unwrap_typed(wire)[1:]


def unwrap_typed(wire: bytes | memoryview) -> tuple[str, str, Fields]:
    """As `unwrap`, with the apiVersion first."""
    if wire[: len(MAGIC)] != MAGIC:
        raise ValueError("the envelope is missing")
    envelope = Fields(memoryview(wire)[len(MAGIC) :])
    type_meta = envelope.message(1)
    return type_meta.text(1), type_meta.text(2), envelope.message(2)


def wrap(api_version: str, kind: str, message: bytes) -> bytes:
    """Return an object in its envelope."""
    return MAGIC + encode({1: encode({1: api_version, 2: kind}), 2: message, 3: "", 4: ""})


def encode(fields: dict[int, int | str | bytes]) -> bytes:
    """Return a message with these fields, by their numbers."""
    wire = b""
    for number, value in fields.items():
        if isinstance(value, int):
            wire += _varint(8 * number + VARINT) + _varint(value)
        else:
            content = value.encode() if isinstance(value, str) else value
            wire += _varint(8 * number + BYTES) + _varint(len(content)) + content
    return wire


def _varint(value: int) -> bytes:
    return bytes([value]) if value < 0x80 else bytes([value & 0x7F | 0x80]) + _varint(value >> 7)
