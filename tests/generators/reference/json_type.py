"""Describes the JSON values that a type annotation allows."""

from __future__ import annotations

from collections.abc import Mapping
from types import NoneType, UnionType
from typing import Annotated, Any, Literal, NotRequired, Union, get_args, get_origin

import msgspec

BOUND_MAX = 2**31 - 1
"""Larger limits only protect the supervisor, and are not shown."""
NAMES: Mapping[Any, str] = {
    str: "string",
    int: "integer",
    float: "number",
    bool: "boolean",
    NoneType: "`null`",
    Any: "any value",
}


def json_type(kind: Any) -> str:
    """The values in words: "integer or `null`", "list of string"."""
    origin, inner = get_origin(kind), get_args(kind)
    if origin is Annotated:
        return json_type(inner[0]) + _bounds(inner[1:])
    if origin is NotRequired:
        return json_type(inner[0])
    if origin in (Union, UnionType):
        return " or ".join(map(json_type, inner))
    if origin is Literal:
        return ", ".join(f'`"{each}"`' for each in inner)
    if origin is list or (origin is tuple and inner[-1] is Ellipsis):
        return f"list of {json_type(inner[0])}"
    if origin is tuple:
        return f"list of {len(inner)}: {', '.join(map(json_type, inner))}"
    if origin is dict:
        return f"object: {json_type(inner[0])} → {json_type(inner[1])}"
    return NAMES.get(kind) or f"[{kind.__name__}](#{kind.__name__.lower()})"


def _bounds(limits: tuple[Any, ...]) -> str:
    found = []
    for limit in limits:
        if not isinstance(limit, msgspec.Meta):
            continue
        pairs = ((">", limit.gt), ("≥", limit.ge), ("<", limit.lt), ("≤", limit.le))
        found += [f"{sign} {each}" for sign, each in pairs if _is_shown(each)]
    return f" {' and '.join(found)}" if found else ""


def _is_shown(bound: float | None) -> bool:
    return bound is not None and abs(bound) < BOUND_MAX
