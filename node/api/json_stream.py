"""Writes a large message as JSON, piece by piece.

    parts of the message ──► {"header":… ──► ,"kvs":[{…} ──► ,{…} ──► ],"count":"2"}

Each piece is short, so that other work can run in between. Joined, the pieces equal
`json_message.encode`. A part has whole fields, and the elements of a list may be in several parts.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Any

import msgspec
from google.protobuf.message_factory import GetMessageClass

from conclave.node.api.json_message import converter_of
from conclave.node.machine.body import Part

_encode = msgspec.json.encode


def json_pieces(descriptor: Any, parts: Sequence[Part]) -> Iterator[bytes]:
    """The JSON object of a message, from its encoded parts in the order of their fields."""
    decode = GetMessageClass(descriptor).FromString
    separator, open_list = b"{", ""
    for part in parts:
        if isinstance(part, bytes):
            fields = decode(part).ListFields()
        else:
            fields = [(descriptor.fields_by_number[part.tag], part.parts)]
        for field, value in fields:
            if field.name != open_list:
                yield b"%b%b%b:" % (b"]" if open_list else b"", separator, _encode(field.name))
                separator = b","
                open_list = field.name if field.is_repeated else ""
                between = b"[" if open_list else b""
            if not isinstance(part, bytes):
                yield between
                yield from json_pieces(field.message_type, value)
                between = b","
            elif not field.is_repeated:
                yield _encode(converter_of(field)(value))
            else:
                convert = converter_of(field)
                for each in value:
                    yield between + _encode(convert(each))
                    between = b","
    yield b"%b%b}" % (b"]" if open_list else b"", separator if separator == b"{" else b"")
