"""Converts protobuf messages to and from JSON, as etcd's gateway does.

**Output:** field names of the .proto files, 64-bit numbers as strings, bytes as base64, enums by
name, and no zero values.

**Input:** both spellings of a field name. A number may be a string, and an integer may have a
fraction or exponent (`60.0`, `"6e1"`). An enum is a name or a number. Unknown fields and enum names
are ignored. Duplicate fields and a second field of a oneof are errors, because a part of the
request would be lost. Bytes must be valid base64; the parser of the protobuf library does not check
that.

Source: Go's google.golang.org/protobuf/encoding/protojson (decode.go) with DiscardUnknown and
UseProtoNames, as etcd 3.6 configures its gateway (server/embed/serve.go).
"""

from __future__ import annotations

import binascii
import json
import re
from base64 import b64encode
from collections.abc import Callable, Iterator
from decimal import Decimal
from functools import cache
from typing import Any

import msgspec
from google.protobuf.descriptor import FieldDescriptor
from google.protobuf.message import Message

from conclave.node.api.errors import GrpcError
from conclave.transport.grpc.status import Status

NUMBER_CHARS_MAX = 1 << 16
"""Length of a number, which is converted in one step."""
DOCUMENTS_MAX = 1_000
"""Messages that `documents` parses, which it does without a pause."""
DEPTH_MAX = 50
"""Nested transactions; protobuf's encoding has its own limit."""

_INT32 = (-(1 << 31), 1 << 31)
"""Enums have the same range."""
_INTEGERS = {
    FieldDescriptor.TYPE_INT32: _INT32,
    FieldDescriptor.TYPE_UINT32: (0, 1 << 32),
    FieldDescriptor.TYPE_INT64: (-(1 << 63), 1 << 63),
    FieldDescriptor.TYPE_UINT64: (0, 1 << 64),
}
_INT64_TYPES = {FieldDescriptor.TYPE_INT64, FieldDescriptor.TYPE_UINT64}
_NUMBER = re.compile(r"-?(0|[1-9][0-9]*)(\.[0-9]+)?([eE][+-]?[0-9]+)?", re.ASCII)
_SPACE = " \t\r\n"
_SHOWN_CHARS = 64
"""Length of an invalid value in an error message."""

Field = Any
"""A FieldDescriptor. Its class depends on the implementation of protobuf."""


class BadRequest(Exception):
    """The body or a header is malformed. The client sees the text."""

    status = Status.INVALID_ARGUMENT

    @property
    def grpc_error(self) -> GrpcError:
        return GrpcError(self.status, str(self))


class TooLarge(BadRequest):
    """The message exceeds the size limit of gRPC."""

    status = Status.RESOURCE_EXHAUSTED

    @classmethod
    def of(cls, size: int, limit: int) -> TooLarge:
        """The error with etcd's text."""
        return cls(f"grpc: received message larger than max ({size} vs. {limit})")


class ObjectWithDuplicates(dict[str, Any]):
    """A JSON object with duplicate names. `pairs` has all of its members."""

    def __init__(self, pairs: list[tuple[str, Any]]) -> None:
        super().__init__(pairs)
        self.pairs = pairs


def documents(body: bytes) -> Iterator[Any]:
    """Parse the JSON values in a body one by one. An empty body has none.

    Raises:
        BadRequest: the rest of the body is not JSON.
    """
    try:
        text = body.decode().strip(_SPACE)
        at = 0
        for _ in range(DOCUMENTS_MAX):
            if at == len(text):
                return
            value, at = parse_value(text, at)
            yield value
            while at < len(text) and text[at] in _SPACE:
                at += 1
    except (ValueError, RecursionError) as error:
        raise BadRequest(f"invalid JSON: {error}") from None
    if at < len(text):
        raise BadRequest(f"more than {DOCUMENTS_MAX} messages")


def fill(message: Message, document: Any, depth: int = 0) -> None:
    """Set the fields of an empty message from a JSON object.

    Raises:
        BadRequest: a value does not fit its field, or a field or oneof is set twice.
    """
    if not isinstance(document, dict):
        raise BadRequest(f"{message.DESCRIPTOR.name} must be an object")
    check_depth(depth)
    descriptor = message.DESCRIPTOR
    taken: set[str] = set()
    pairs = document.pairs if isinstance(document, ObjectWithDuplicates) else document.items()
    for name, value in pairs:
        if (field := claim_field(descriptor, name, value, taken)) is not None:
            set_field(message, field, value, depth)


def check_depth(depth: int) -> None:
    """Raise BadRequest for a message that lies inside too many others."""
    if depth > DEPTH_MAX:
        raise BadRequest("the message is nested too deeply")


def claim_field(descriptor: Any, name: str, value: Any, taken: set[str]) -> Field | None:
    """The field that a member of a JSON object sets; None = the member is ignored.

    `taken` collects the fields and oneofs that the object has set.

    Raises:
        BadRequest: the field or its oneof is taken.
    """
    field = _fields_of(descriptor).get(name)
    if field is None:
        return None
    if field.name in taken:
        raise BadRequest(f"duplicate field {field.name}")
    taken.add(field.name)
    if value is None:
        return None
    oneof = field.containing_oneof
    if oneof is not None:
        if oneof.full_name in taken:
            members = ", ".join(member.name for member in oneof.fields)
            raise BadRequest(f"only one of these fields may be set: {members}")
        taken.add(oneof.full_name)
    return field


def encode(message: Message) -> bytes:
    """A message as one JSON object."""
    return msgspec.json.encode(document_of(message))


def document_of(message: Message) -> dict[str, Any]:
    """A message as plain Python values."""
    found: dict[str, Any] = {}
    for field, value in message.ListFields():
        convert = converter_of(field)
        found[field.name] = (
            [convert(each) for each in value] if field.is_repeated else convert(value)
        )
    return found


def set_field(message: Message, field: Field, value: Any, depth: int) -> None:
    """Set a field from a JSON value. Raises BadRequest if the value does not fit."""
    if field.is_repeated:
        _extend(message, field, value, depth)
    elif field.message_type is not None:
        nested = getattr(message, field.name)
        nested.SetInParent()
        fill(nested, value, depth + 1)
    elif (scalar := _scalar(field, value)) is not None:
        setattr(message, field.name, scalar)


def _extend(message: Message, field: Field, values: Any, depth: int) -> None:
    if not isinstance(values, list):
        raise BadRequest(f"{field.name} must be a list")
    target = getattr(message, field.name)
    for value in values:
        if field.message_type is not None:
            fill(target.add(), value, depth + 1)
        elif (scalar := _scalar(field, value)) is not None:
            target.append(scalar)


def _scalar(field: Field, value: Any) -> Any:
    """The value as its field's type; None = ignore it."""
    if field.type in _INTEGERS:
        return _integer(field, value)
    if field.type == FieldDescriptor.TYPE_ENUM:
        return _enum(field, value)
    if field.type == FieldDescriptor.TYPE_BOOL:
        if not isinstance(value, bool):
            raise BadRequest(f"{field.name} must be true or false")
        return value
    if not isinstance(value, str):
        raise BadRequest(f"{field.name} must be a string")
    if field.type == FieldDescriptor.TYPE_BYTES:
        return decode_base64(field, value)
    try:
        value.encode()
    except UnicodeEncodeError:
        raise BadRequest(f"{field.name} is not valid Unicode") from None
    return value


def _integer(field: Field, value: Any) -> int:
    lo, end = _INTEGERS.get(field.type, _INT32)
    number = value
    if isinstance(value, str) and len(value) <= NUMBER_CHARS_MAX and _NUMBER.fullmatch(value):
        number = _parse_decimal(value)
    # Check the range first: a number with a large exponent may not fit into memory.
    if (
        type(number) not in (int, Decimal)
        or not lo <= number < end
        or (type(number) is Decimal and number != number.to_integral_value())
    ):
        shown = str(value)[:_SHOWN_CHARS]
        raise BadRequest(f"{field.name} must be an integer in range for its type, got {shown!r}")
    return int(number)


def _parse_decimal(text: str) -> Decimal:
    """A JSON number; infinite if its exponent is too large."""
    try:
        return Decimal(text)
    except ArithmeticError:
        return Decimal("Infinity")


def _enum(field: Field, value: Any) -> int | None:
    if isinstance(value, str):
        found = field.enum_type.values_by_name.get(value) if value.isascii() else None
        return None if found is None else int(found.number)
    return _integer(field, value)


def decode_base64(field: Field, value: str) -> bytes:
    """Decode base64 with either alphabet, with or without padding. Line ends are skipped, as in
    Go."""
    plain = value.translate(_TO_STANDARD_BASE64)
    if "=" not in plain:
        plain += "=" * (-len(plain) % 4)
    try:
        return binascii.a2b_base64(plain, strict_mode=bool(plain))
    except (ValueError, binascii.Error) as error:
        raise BadRequest(f"{field.name} is not valid base64: {error}") from None


_TO_STANDARD_BASE64 = str.maketrans("-_", "+/", "\r\n")


@cache
def _fields_of(descriptor: Any) -> dict[str, Field]:
    """The fields of a message by both of their names."""
    fields = descriptor.fields
    return {field.name: field for field in fields} | {field.json_name: field for field in fields}


def _make_object(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
    found = dict(pairs)
    return found if len(found) == len(pairs) else ObjectWithDuplicates(pairs)


def _reject_constant(text: str) -> None:
    raise ValueError(f"{text} is not valid JSON")


parse_value = json.JSONDecoder(
    object_pairs_hook=_make_object, parse_float=_parse_decimal, parse_constant=_reject_constant
).raw_decode
"""Parses the value at an offset of a text. Returns it and the offset after it."""


@cache
def converter_of(field: Field) -> Callable[[Any], Any]:
    """The function that turns a value of the field, or an element of a list, into a plain value."""
    if field.message_type is not None:
        return document_of
    if field.type in _INT64_TYPES:
        return str
    if field.type == FieldDescriptor.TYPE_BYTES:
        return lambda value: b64encode(value).decode()
    if field.type == FieldDescriptor.TYPE_ENUM:
        names = field.enum_type.values_by_number
        return lambda value: names[value].name if value in names else value
    return lambda value: value
