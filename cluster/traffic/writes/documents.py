"""Reads a Kubernetes object or a patch into plain values, from JSON, YAML or protobuf. Pure.

A protobuf field without a known name has its number as the key.
"""

from __future__ import annotations

from collections import defaultdict
from contextlib import suppress
from datetime import UTC, datetime
from typing import Any

from conclave.cluster.traffic.kubernetes.built_in import WITH_STATUS
from conclave.cluster.traffic.kubernetes.field_names import (
    INLINE,
    FieldName,
    field_names,
    message_of,
)
from conclave.cluster.traffic.kubernetes.protobuf import MAGIC
from conclave.cluster.traffic.kubernetes.request import ApiRequest
from conclave.cluster.traffic.writes.digest import PARSED_BYTES_MAX, Normalizer, TooComplex
from conclave.cluster.traffic.writes.kube import BINARY, ENVELOPE_OBJECT, parse_text, read_message


def read_document(request: ApiRequest, wire: bytes) -> Any:
    """Return a request's body, or a version of its object; None = it is unreadable or too large."""
    if not 0 < len(wire) <= PARSED_BYTES_MAX:
        return None
    budget = Normalizer()
    with suppress(TooComplex, ValueError, KeyError):
        if not wire.startswith(MAGIC):
            return parse_text(wire, request.media_type, budget)
        envelope = dict(read_message(memoryview(wire)[len(MAGIC) :], budget))
        kind = _text(dict(read_message(envelope[1], budget))[2])
        has_status = request.resource in WITH_STATUS.get(request.group, ())
        message = message_of(request.group, kind, has_status=has_status)
        return _message(envelope[ENVELOPE_OBJECT], message, budget, 0)
    return None


def _message(wire: int | memoryview, message: str, budget: Normalizer, depth: int) -> object:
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


def _value(wire: int | memoryview, type_: str, budget: Normalizer, depth: int) -> object:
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
