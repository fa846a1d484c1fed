"""The paths of an object's fields, such as `spec.containers[name=web].image`."""

from __future__ import annotations

import re
from collections.abc import Iterator
from itertools import takewhile
from typing import Any, Final, NamedTuple, TypeAlias

from conclave.cluster.kubernetes.document import DEPTH_MAX

ITEM_KEYS: Final = ("name", "type")
WORD: Final = re.compile(r"[\w$-]+")


class Item(NamedTuple):
    """Selects an item of a list by a field such as its name, or without a field by its index."""

    field: str
    value: str


Path: TypeAlias = tuple[str | int | Item, ...]


def path_text(path: Path) -> str:
    """A path ends at a protobuf field without a known name, because its number says nothing."""
    named = list(takewhile(lambda step: not isinstance(step, int), path))
    text = "".join(map(_step_text, named)) + (".…" if len(named) < len(path) else "")
    return text.removeprefix(".")


def _step_text(step: object) -> str:
    match step:
        case Item(field, value):
            return f"[{field}={value}]" if field else f"[{value}]"
        case _:
            return f".{step}" if WORD.fullmatch(str(step)) else f"[{step}]"


def differing(old: Any, new: Any, path: Path = ()) -> Iterator[Path]:
    """Yield the paths of the fields in which two documents differ."""
    if old == new:
        return
    before, after = children(old, new)
    if not after or len(path) >= DEPTH_MAX or (old is None and isinstance(path[-1], Item)):
        yield path
        return
    for key in after | before:
        yield from differing(before.get(key), after.get(key), (*path, key))


def children(old: Any, new: Any) -> tuple[dict[Any, Any], dict[Any, Any]]:
    """Return the parts of both values by their keys."""
    if isinstance(new, dict):
        return old if isinstance(old, dict) else {}, new
    if not isinstance(new, list):
        return {}, {}
    lists = old if isinstance(old, list) else [], new
    for field in ITEM_KEYS:
        before, after = (_by_field(each, field) for each in lists)
        # Only indexes show a new order.
        if (len(before), len(after)) == tuple(map(len, lists)) and before != after:
            return before, after
    before, after = ({Item("", str(at)): it for at, it in enumerate(each)} for each in lists)
    return before, after


def _by_field(items: list[Any], field: str) -> dict[Item, Any]:
    named = (each for each in items if isinstance(each, dict) and isinstance(each.get(field), str))
    return {Item(field, each[field]): each for each in named}
