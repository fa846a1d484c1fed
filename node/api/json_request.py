"""Converts the JSON of a request to an encoded protobuf message, in short steps.

Each field is encoded by itself, and a long list in several parts. Protobuf defines their
concatenation as the whole message. The rules for names and values are those of `json_message`.
"""

from __future__ import annotations

from functools import partial
from typing import Any

from google.protobuf.message import Message
from google.protobuf.message_factory import GetMessageClass

from conclave.node.api.json_message import (
    BadRequest,
    Field,
    check_depth,
    claim_field,
    decode_base64,
    fill,
    set_field,
)
from conclave.node.api.json_reader import JsonReader, Long
from conclave.node.machine.steps import Steps
from conclave.node.machine.wire import varint


def read_message(reader: JsonReader, request_type: type[Message]) -> Steps[bytes]:
    """Read the next message. At the end of the input, that is an empty one.

    Raises:
        BadRequest: the message is malformed.
    """
    try:
        value = (yield from reader.value()) if (yield from reader.peek()) else {}
        if value is Long.OBJECT:
            return bytes((yield from _LongMessage(reader, request_type, 0).read()))
    except (ValueError, RecursionError) as error:
        raise BadRequest(f"invalid JSON: {error}") from None
    message = request_type()
    fill(message, value)
    return message.SerializeToString()


class _LongMessage:
    """A message whose JSON object is read member by member."""

    def __init__(self, reader: JsonReader, message_type: type[Message], depth: int) -> None:
        check_depth(depth)
        self._reader = reader
        self._type = message_type
        self._depth = depth
        self._taken: set[str] = set()
        self._encoded = bytearray()

    def read(self) -> Steps[bytearray]:
        yield from self._reader.members(self._take_member)
        return self._encoded

    def _take_member(self, name: str, value: Any) -> Steps[None]:
        field = claim_field(self._type.DESCRIPTOR, name, value, self._taken)
        if field is None:
            yield from self._reader.skip(value)
        elif field.is_repeated and value is Long.LIST:
            yield from self._reader.elements(partial(self._take_elements, field))
        elif not field.is_repeated and isinstance(value, Long):
            yield from self._take_long(field, value)
        else:
            self._add(field, value)

    def _take_elements(self, field: Field, values: list[Any]) -> Steps[None]:
        if isinstance(values[0], Long):
            yield from self._take_long(field, values[0])
        else:
            self._add(field, values)

    def _take_long(self, field: Field, value: Long) -> Steps[None]:
        if value is Long.OBJECT and field.message_type is not None:
            inner = _LongMessage(self._reader, GetMessageClass(field.message_type), self._depth + 1)
            self._add_encoded(field, (yield from inner.read()))
        elif value is Long.STRING and field.type == field.TYPE_BYTES:
            self._add_encoded(field, (yield from self._read_bytes(field)))
        else:  # an object or a list does not fit here, so `_add` refuses it
            whole: Any = (yield from self._reader.string()) if value is Long.STRING else []
            yield
            self._add(field, [whole] if field.is_repeated else whole)
        yield

    def _read_bytes(self, field: Field) -> Steps[bytearray]:
        decoded, rest = bytearray(), ""

        def take(piece: str) -> None:
            nonlocal rest
            text = rest + piece.replace("\r", "").replace("\n", "")
            end = max(len(text) // 4 - 1, 0) * 4  # only the last group of four may have padding
            if "=" in text[:end]:
                raise BadRequest(f"{field.name} is not valid base64: data follows the padding")
            decoded.extend(decode_base64(field, text[:end]))
            rest = text[end:]

        yield from self._reader.characters(take)
        decoded += decode_base64(field, rest)
        return decoded

    def _add(self, field: Field, value: Any) -> None:
        part = self._type()
        set_field(part, field, value, self._depth)
        self._encoded += part.SerializeToString()

    def _add_encoded(self, field: Field, content: bytearray) -> None:
        if content or field.has_presence or field.is_repeated:
            self._encoded += varint(field.number << 3 | 2) + varint(len(content))
            self._encoded += content
