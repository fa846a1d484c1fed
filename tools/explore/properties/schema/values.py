"""Makes up values that fit the schema of a field. `names` is always the field's path."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from itertools import chain, cycle, islice
from typing import Any, Final

from conclave.tools.explore.guesses import field_names
from conclave.tools.explore.properties.schema import known_types
from conclave.tools.explore.properties.schema.branches import branches_of
from conclave.tools.explore.properties.schema.scalars import mark_of, numbers, texts
from conclave.tools.explore.properties.schema.validation import (
    INT_OR_STRING,
    TYPES,
    fits,
    is_map,
    is_open,
    pruned,
    schema_at,
)
from conclave.tools.kube.client import Document

CHOICES_MAX: Final = 9
TEXT: Final = {"type": "string"}
EMPTY: Final[Sequence[Any]] = ([], {}, "")


def values_for(
    names: Sequence[str], schema: Document, old: Any = None, parent: Document | None = None
) -> Iterator[Any]:
    """Yield other valid values for a field, the most promising first.

    Args:
        old: its value; None = it is absent.
    """
    seen = [old]
    for branch in branches_of(schema):
        for value in _candidates(names, branch, old, parent or {}):
            if value not in seen and fits(value, schema, old):
                seen.append(value)
                yield value


def required_values(names: Sequence[str], schema: Document, given: Document) -> Document:
    """Return the smallest valid object with the given fields, as far as values are known."""
    return next(_completions(names, schema, given))


def with_field(
    names: Sequence[str], schema: Document, old: Document | None, key: str, value: Any
) -> Document | None:
    """Return a valid object in which a field has a value; None = none is known.

    The object gets the fields that this one needs, and loses those that it excludes.
    """
    wanted = (old or {}) | {key: value}
    if fits(wanted, schema, old):
        return wanted
    branches = branches_of(schema)
    rivals = {name for each in branches for name in each.get("required") or ()}
    if len(wanted) > schema.get("maxProperties", len(wanted)):
        rivals.update(wanted)
    for branch in branches:
        excluded = rivals - {key, *(branch.get("required") or ())}
        kept = {
            name: each
            for name, each in wanted.items()
            if name == key or (name not in excluded and fits(each, schema_at(branch, name)))
        }
        if fits(found := required_values(names, branch, kept), schema, old):
            return found
    return None


def _candidates(
    names: Sequence[str], schema: Document, old: Any, parent: Document
) -> Iterable[Any]:
    if "enum" in schema:
        return [each for each in schema["enum"] if each not in (None, "")]
    if schema.get(INT_OR_STRING):
        is_text = "pattern" in schema or isinstance(old, str)  # a quantity, or a percentage
        amounts = (each for each in texts(names, schema, old) if each[0].isdigit())
        return chain(amounts if is_text else (), numbers(names[-1], schema, old))
    if (named := _named_values(names, schema, parent)) is not None:
        return named
    if schema.get("type") in ("array", "object") and TYPES.get(type(old)) != schema["type"]:
        old = None  # it belongs to another branch
    match schema.get("type"):
        case "boolean":
            return [False] if field_names.is_pause(names[-1]) else [True, False]
        case "integer" | "number":
            return numbers(names[-1], schema, old)
        case "string":
            return texts(names, schema, old)
        case "array":
            return _lists(names, schema, old or [], parent)
        case "object":
            return (_objects if schema.get("properties") else _maps)(names, schema, old or {})
    return []


def _named_values(names: Sequence[str], schema: Document, parent: Document) -> Sequence[Any] | None:
    """The name is ignored if the schema contradicts it."""
    named = known_types.named_values(names, parent)
    if not named:
        return named if schema.get("type") == "string" else None
    return [each for each in named if fits(each, schema) and pruned(each, schema) == each] or None


def _lists(
    names: Sequence[str], schema: Document, old: list[Any], parent: Document
) -> Iterator[list[Any]]:
    """A list gets another item. A full list gets another last item, or loses it."""
    length: int = max(len(old) + 1, schema.get("minItems", 0))
    length = min(length, schema.get("maxItems", length))
    inner = schema_at(schema, 0)
    values = values_for(names, inner, None, parent)
    if old and isinstance(old[0], dict) and is_open(inner) and not known_types.is_whole(inner):
        # Only the sample shows which fields an item needs.
        values = (old[0] | each for each in values if isinstance(each, dict))
    items = list(islice((each for each in values if each not in old), CHOICES_MAX))
    for first in range(len(items)):
        added = islice(cycle(items), first, None)
        yield list(islice(chain(old[: length - 1], added), length))
    if old[1:] and not items and "enum" in inner:
        yield old[:-1]


def _maps(names: Sequence[str], schema: Document, old: Document) -> Iterator[Document]:
    """A map gets another key. In a full map, the last key gets another value."""
    if not is_map(schema):
        yield {}
        return
    mark, least = mark_of(names), required_values(names, schema | {"minProperties": 0}, old)
    keys = [mark, *(f"{mark}-{n}" for n in range(1, schema.get("minProperties", 0) - len(least)))]
    if len(least) == schema.get("maxProperties"):
        keys = list(least)[-1:]
    inner = _or_text(schema_at(schema, mark))
    for value in ("one", "two") if inner == TEXT else values_for([*names, "value"], inner):
        yield least | dict.fromkeys(keys, value)


def _objects(names: Sequence[str], schema: Document, old: Document) -> Iterator[Document]:
    """An object has its required fields, and its name."""
    mark, fields = mark_of(names), schema["properties"]
    if known_types.is_whole(schema):
        for each in known_types.whole_values(schema, mark, old):
            yield required_values(names, schema, pruned(each, schema))
        if old or not known_types.separate_fields(schema):
            return
    if known_types.is_container(schema):
        starts = [{"name": mark, "image": each} for each in field_names.usual_texts("image")]
    else:
        own = values_for([*names, "name"], _or_text(fields["name"])) if "name" in fields else ()
        starts = [{"name": each} for each in islice(own, 2)]
    least = required_values(names, schema, {})
    yield from (least | each for each in starts)
    yield from _completions(names, schema, {})


def _completions(names: Sequence[str], schema: Document, given: Document) -> Iterator[Document]:
    """Yield an object with the first value of each missing field, then with the second, and on."""
    required = [it for it in schema.get("required") or () if "default" not in schema_at(schema, it)]
    found, others = dict(given), dict[str, Iterator[Any]]()
    for name in (*required, *(schema.get("properties") or ())):
        if name not in found and (name in required or len(found) < schema.get("minProperties", 0)):
            inner = _or_text(schema_at(schema, name))
            others[name] = values_for([*names, name], inner, None, schema)
            empty = [each for each in EMPTY if fits(each, inner)]
            found.update((name, each) for each in islice(chain(others[name], empty), 1))
    for _ in range(CHOICES_MAX):
        yield found
        found = found | {name: it for name, values in others.items() for it in islice(values, 1)}


def _or_text(schema: Document) -> Document:
    """A text stands in where a value of any type is needed."""
    has_type = schema.get(INT_OR_STRING) or "type" in branches_of(schema)[0]
    return schema if has_type else schema | TEXT
