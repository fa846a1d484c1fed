"""Holds the protobuf encoding of a response that may be very large, as a list of *parts*.

A response of 200 MB is never one piece of memory: its parts are sent one by one and freed. A part
is either bytes with whole fields, which can be decoded by themselves, or `Nested`: a long inner
message, whose tag and length are encoded when it is sent. A txn with one long range has these
parts:

    [succeeded, Nested(3, [Nested(1, [header, kvs, kvs, kvs, count])])]
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import NamedTuple, Union

from conclave.node.machine.steps import STEP_BYTES
from conclave.node.machine.wire import field, varint


class Nested(NamedTuple):
    """A message in a field of the response."""

    tag: int
    """Its protobuf field number, below 16."""
    parts: Sequence[Part]


SHORT = 8
"""An inner message with more parts than this stays `Nested`, however small it is."""
Part = Union[bytes, Nested]  # noqa: UP007  the definition is recursive


class Body:
    """Collects the fields of a response and joins them to parts."""

    __slots__ = ("_fields", "_pending", "parts")

    def __init__(self) -> None:
        """Start empty."""
        self.parts: list[Part] = []
        """The finished parts. Complete after `end`."""
        self._fields: list[bytes] = []
        self._pending = 0

    def add(self, fields: list[bytes]) -> int:
        """Add encoded fields. Returns their size."""
        size = sum(map(len, fields))
        self._fields += fields
        self._pending += size
        if self._pending >= STEP_BYTES:
            self._join()
        return size

    def nest(self, tag: int, parts: Sequence[Part]) -> None:
        """Add a message. A short one is encoded at once."""
        for part in nested(tag, parts):
            if isinstance(part, bytes):
                self.add([part])
            else:
                self._join()
                self.parts.append(part)

    def end(self) -> list[Part]:
        """Return all parts; at least one."""
        if self._fields or not self.parts:
            self._join()
        return self.parts

    def _join(self) -> None:
        joined = b"".join(self._fields)
        if joined or not self.parts:
            self.parts.append(joined)
        self._fields = []
        self._pending = 0


def nested(tag: int, parts: Sequence[Part]) -> list[Part]:
    """Return a message as a field. A short one is encoded at once."""
    if len(parts) <= SHORT and size_of(parts) < STEP_BYTES:
        return [field(tag, b"".join(flat(parts)))]
    return [Nested(tag, parts)]


def size_of(parts: Sequence[Part]) -> int:
    """The length of the encoded parts."""
    return sum(len(part) if isinstance(part, bytes) else _nested_size(part) for part in parts)


def _nested_size(part: Nested) -> int:
    size = size_of(part.parts)
    return 1 + len(varint(size)) + size


def flat(parts: Sequence[Part]) -> Iterator[bytes]:
    """The parts as pieces of bytes."""
    for part in parts:
        if isinstance(part, bytes):
            yield part
        else:
            yield bytes((part.tag << 3 | 2,)) + varint(size_of(part.parts))
            yield from flat(part.parts)
