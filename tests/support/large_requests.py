"""Requests of a given size in the shapes that are slowest to handle, derived from a message's
descriptor. Each is returned with a name for failure messages."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import Any

from conclave.node.machine.wire import varint

Shapes = Iterator[tuple[str, bytes]]


def field(number: int, content: bytes) -> bytes:
    return varint(number << 3 | 2) + varint(len(content)) + content


def filled(size: int, unit: bytes) -> bytes:
    return unit * (size // len(unit))


def protobuf_shapes(descriptor: Any, size: int, *, every: bool) -> Shapes:
    """`every`: also the shapes that all routes handle with the same code."""
    yield "unknown fields", filled(size, b"\x78\x00")
    if every:
        yield "malformed end", filled(size, b"\x78\x00") + b"\xff"
        yield "group", b"\x7b" + filled(size, b"\x78\x00") + b"\x7c"
    for one in descriptor.fields:
        if one.is_repeated and one.enum_type:
            yield f"many {one.name}", field(one.number, filled(size, b"\x05"))
        elif one.is_repeated:
            element = b"" if one.message_type else b"unix:"
            yield f"many {one.name}", filled(size, field(one.number, element))
        elif one.message_type:
            for name, inner in protobuf_shapes(one.message_type, size, every=every):
                if every or name.startswith("many"):
                    yield f"{one.name}: {name}", field(one.number, inner)
        if every and one.type in (one.TYPE_STRING, one.TYPE_BYTES):
            yield f"long {one.name}", field(one.number, filled(size, "é".encode()))
            yield f"duplicate {one.name}", filled(size, field(one.number, b"a"))


def json_shapes(descriptor: Any, size: int, *, every: bool) -> Shapes:
    """`every`: also the shapes that take seconds."""
    yield "whitespace", b"{%b}" % filled(size, b" ")
    yield "nesting", b'{"x":%b' % filled(size, b"[")
    for one in descriptor.fields if every else ():
        start = b'{"%b":' % one.name.encode()
        if one.is_repeated:
            unit = b"{}," if one.message_type else b'"",'
            yield f"many {one.name}", b"%b[%b]}" % (start, filled(size, unit)[:-1])
        elif one.message_type:
            for name, inner in json_shapes(one.message_type, size, every=every):
                yield f"{one.name}: {name}", b"%b%b}" % (start, inner)
        else:
            yield f"long {one.name}", b'%b"%b"}' % (start, filled(size * 2 // 5, b"1111"))
            yield f"digits of {one.name}", b"%b1.%b}" % (start, filled(size, b"0"))


def nested_txn(size: int, operation: Callable[[bytes], bytes], width: int = 32) -> bytes:
    """A tree of txns whose leaves are operations, each made from its own key."""
    count = size * width // (width + 1) // len(field(2, operation(b"abc")))
    level = [field(2, operation((n * 7919 % (1 << 24)).to_bytes(3))) for n in range(count)]
    while len(level) > width:
        groups = (b"".join(level[at : at + width]) for at in range(0, len(level), width))
        level = [field(2, field(4, group)) for group in groups]
    return b"".join(level)
