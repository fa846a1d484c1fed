"""Reads a whole object into plain values.

A protobuf field without a known name has its number as the key.
"""

from __future__ import annotations

import re
from collections import defaultdict
from contextlib import suppress
from datetime import UTC, datetime
from typing import Any, Final

import msgspec

from conclave.cluster.kubernetes import cbor
from conclave.cluster.kubernetes.field_names import INLINE, FieldName, field_names, message_of
from conclave.cluster.kubernetes.protobuf import MAGIC, Field, read_fields

STEPS_MAX: Final = 30_000
"""The work for one object. A step is one value or field, and takes a few microseconds."""
DEPTH_MAX: Final = 64
ENVELOPE_OBJECT: Final = 2
BINARY: Final = re.compile(rb"\n|[^\0-\x08\x0b\x0c\x0e-\x1f]{0,256}+[\0-\x1f]")
"""Matches the beginning of a message, and rarely that of a string."""


class TooComplex(Exception):
    """An object is too large or too deep for its `Budget`."""


class Budget:
    """Limits the work for one object."""

    def __init__(self) -> None:
        self._steps = 0

    def spend(self, steps: int, depth: int = 0) -> None:
        """Count work before it is done. Raises `TooComplex`."""
        self._steps += steps
        if self._steps > STEPS_MAX or depth > DEPTH_MAX:
            raise TooComplex


def document_of(value: bytes) -> dict[Any, Any]:
    """Return an object that is stored in etcd; {} = it is unreadable, or too large."""
    with suppress(TooComplex, ValueError, KeyError, RecursionError):
        if value.startswith(cbor.MAGIC):
            return msgspec.convert(cbor.from_cbor(value), dict[str, Any])
        if not value.startswith(MAGIC):
            return msgspec.json.decode(value, type=dict)
        return from_protobuf(value, "", Budget(), has_status=False)
    return {}


def field_at(document: object, *path: str) -> Any:
    """Return a nested field; None = it is absent."""
    for name in path:
        document = document.get(name) if isinstance(document, dict) else None
    return document


def from_protobuf(wire: bytes, group: str, budget: Budget, *, has_status: bool) -> dict[Any, Any]:
    """Return an object in its envelope. Raises `ValueError`, `KeyError` or `TooComplex`."""
    envelope = dict(read_message(memoryview(wire)[len(MAGIC) :], budget))
    kind = _text(dict(read_message(envelope[1], budget))[2])
    message = message_of(group, kind, has_status=has_status)
    return _message(envelope[ENVELOPE_OBJECT], message, budget, 0)


def read_message(wire: int | memoryview, budget: Budget) -> list[Field]:
    """Return the fields of a protobuf message. Raises `ValueError` or `TooComplex`."""
    if isinstance(wire, int):
        raise ValueError("a number is not a message")
    fields = []
    for field in read_fields(wire):
        budget.spend(1)
        fields.append(field)
    return fields


def _message(wire: int | memoryview, message: str, budget: Budget, depth: int) -> dict[Any, Any]:
    budget.spend(0, depth)
    by_number = defaultdict[int, list[int | memoryview]](list)
    for number, value in read_message(wire, budget):
        by_number[number].append(value)
    found: dict[str | int, object] = {}
    for number, values in by_number.items():
        name, type_ = field_names(message).get(number, FieldName("", "?"))
        if type_.startswith("{}"):
            entries = (dict(read_message(each, budget)) for each in values)
            found[name] = {_text(it[1]): _value(it[2], type_[2:], budget, depth) for it in entries}
            continue
        items = [_value(each, type_.removeprefix("[]"), budget, depth) for each in values]
        if type_.startswith("[]") or len(items) > 1:
            found[name or number] = items
        elif name == INLINE and isinstance(items[0], dict):
            found |= items[0]
        elif not _is_unset(items[0], type_):
            found[name or number] = items[0]
    return found


def _is_unset(value: object, type_: str) -> bool:
    """Protobuf also has the fields that are not set."""
    return value in ("", {}) or (value == 0 and type_ in ("nonzero", "flag"))


def _value(wire: int | memoryview, type_: str, budget: Budget, depth: int) -> object:
    if isinstance(wire, int):
        signed = (wire + 2**63) % 2**64 - 2**63
        return bool(signed) if type_ in ("bool", "flag") else signed
    if not type_ or (type_ == "?" and not BINARY.match(wire)):
        return _text(wire)
    with suppress(ValueError):
        match type_, _message(wire, type_, budget, depth + 1):
            case "time", {1: int(seconds), 2: int(nanos)} if 0 <= seconds | nanos < 2**32:
                moment = datetime.fromtimestamp(seconds + nanos / 1e9, UTC)
                return moment.isoformat().replace("+00:00", "Z")
            case ("intstr", {3: found}) | ("intstr", {2: found}):  # a text, or else a number
                return found
            case ("quantity", {1: found}) | (_, found):
                return found
    return _text(wire)


def _text(wire: int | memoryview) -> str:
    return "" if isinstance(wire, int) else str(wire, errors="surrogateescape")
