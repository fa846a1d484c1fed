"""Checks and prunes a value as the API server does. Rules in CEL and the formats of texts are left
to the API server."""

from __future__ import annotations

from fractions import Fraction
from math import inf
from typing import Any, Final

from conclave.tools.explore.properties.schema.patterns import matches
from conclave.tools.kube.client import Document

INT_OR_STRING: Final = "x-kubernetes-int-or-string"
KEEPS_UNKNOWN: Final = "x-kubernetes-preserve-unknown-fields"
LIST_KEYS: Final = "x-kubernetes-list-map-keys"
TYPES: Final[dict[type, str]] = {
    bool: "boolean",
    int: "integer",
    float: "number",
    str: "string",
    list: "array",
    dict: "object",
}
FORMAT_MAX: Final = {"int32": 2**31 - 1, "int64": 2**63 - 1}


def is_open(schema: Document) -> bool:
    """Whether the API server keeps fields that a schema does not name."""
    return bool(schema.get(KEEPS_UNKNOWN)) or "type" not in schema


def is_map(schema: Document) -> bool:
    """Whether an object may have keys of the user's choice."""
    return is_open(schema) or schema.get("additionalProperties", False) is not False


def schema_at(schema: Document, key: str | int) -> Document:
    """Return the schema of a field, of a map's value, or of a list's item."""
    if isinstance(key, int):
        inner = schema.get("items")
    else:
        inner = (schema.get("properties") or {}).get(key, schema.get("additionalProperties"))
    return inner if isinstance(inner, dict) else {}


def pruned(value: Any, schema: Document) -> Any:
    """Return a value without the fields that the API server would drop."""
    if isinstance(value, list):
        return [pruned(each, schema_at(schema, 0)) for each in value]
    if not isinstance(value, dict):
        return value
    kept = (key for key in value if is_map(schema) or key in (schema.get("properties") or ()))
    return {key: pruned(value[key], schema_at(schema, key)) for key in kept}


def fits(value: Any, schema: Document, old: Any = None) -> bool:
    """Whether a value is valid. The parts that it shares with the stored value `old` are."""
    if value == old or value is None:
        return True
    if not _has_type(value, schema) or value not in schema.get("enum", [value]):
        return False
    return _fits_bounds(value, schema, old) and _fits_branches(value, schema)


def _has_type(value: Any, schema: Document) -> bool:
    found = TYPES[type(value)]
    if schema.get(INT_OR_STRING):
        return found in ("integer", "string")
    return schema.get("type", found) == found or (schema["type"], found) == ("number", "integer")


def _fits_branches(value: Any, schema: Document) -> bool:
    any_of, one_of = schema.get("anyOf"), schema.get("oneOf")
    return (
        all(fits(value, each) for each in schema.get("allOf") or ())
        and (not any_of or any(fits(value, each) for each in any_of))
        and (not one_of or sum(fits(value, each) for each in one_of) == 1)
        and not ("not" in schema and fits(value, schema["not"]))
    )


def _fits_bounds(value: Any, schema: Document, old: Any) -> bool:
    match value:
        case bool():
            return True
        case str():
            pattern = schema.get("pattern", "")
            return _has_size(len(value), schema, "Length") and matches(pattern, value)
        case list():
            return _fits_list(value, schema, old if isinstance(old, list) else [])
        case dict():
            return _fits_object(value, schema, old if isinstance(old, dict) else None)
    return _fits_number(value, schema)


def _has_size(size: int, schema: Document, unit: str) -> bool:
    return bool(schema.get(f"min{unit}", 0) <= size <= schema.get(f"max{unit}", inf))


def _fits_number(value: float, schema: Document) -> bool:
    low, high = schema.get("minimum", -inf), schema.get("maximum", inf)
    step = schema.get("multipleOf")
    return (
        (low < value if schema.get("exclusiveMinimum") else low <= value)
        and (value < high if schema.get("exclusiveMaximum") else value <= high)
        and value <= FORMAT_MAX.get(schema.get("format", ""), inf)
        and not (step and Fraction(str(value)) % Fraction(str(step)))
    )


def _fits_list(items: list[Any], schema: Document, old: list[Any]) -> bool:
    inner, identities = schema_at(schema, 0), []
    if keys := schema.get(LIST_KEYS):
        defaults = {key: schema_at(inner, key).get("default") for key in keys}
        identities = [[each.get(key, defaults[key]) for key in keys] for each in items]
    elif schema.get("uniqueItems") or schema.get("x-kubernetes-list-type") == "set":
        identities = items
    return (
        _has_size(len(items), schema, "Items")
        and all(identities.count(each) == 1 for each in identities)
        and all(each in old or fits(each, inner, old[0] if old else None) for each in items)
    )


def _fits_object(value: Document, schema: Document, old: Document | None) -> bool:
    missing = set(schema.get("required") or ())
    if schema.get("x-kubernetes-embedded-resource"):
        missing |= {"apiVersion", "kind"}
    missing -= value.keys()
    if old is not None:  # a desired state lacks `kind` and `status`
        missing &= old.keys()
    return (
        _has_size(len(value), schema, "Properties")
        and all("default" in schema_at(schema, key) for key in missing)
        and all(fits(it, schema_at(schema, key), (old or {}).get(key)) for key, it in value.items())
    )
