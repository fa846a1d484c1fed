"""Turns a schema with allOf, anyOf or oneOf into plain schemas, from which values are made up."""

from __future__ import annotations

from functools import reduce
from itertools import islice, product
from typing import Final

from conclave.tools.kube.client import Document

KEYWORDS: Final = frozenset({"allOf", "anyOf", "oneOf"})
BRANCHES_MAX: Final = 32


def branches_of(schema: Document) -> list[Document]:
    """Return a schema for each choice among the alternatives. It may allow too much."""
    if KEYWORDS.isdisjoint(schema):
        return [schema]
    choices = [branches_of(each) for each in schema.get("allOf") or ()]
    for alternatives in filter(None, (schema.get("anyOf"), schema.get("oneOf"))):
        choices.append([branch for each in alternatives for branch in branches_of(each)])
    plain = {key: value for key, value in schema.items() if key not in KEYWORDS}
    return [reduce(_both, each, plain) for each in islice(product(*choices), BRANCHES_MAX)]


def properties_of(schema: Document) -> Document:
    """Return the fields of all branches. The rules of allOf apply to them in any case."""
    common = reduce(_both, schema.get("allOf") or (), schema)
    fields = dict(common.get("properties") or {})
    for branch in branches_of(schema):
        for name, inner in (branch.get("properties") or {}).items():
            fields.setdefault(name, inner)
    return fields


def _both(first: Document, second: Document) -> Document:
    both = first | second
    if first.get("required") and "required" in second:
        both["required"] = [*first["required"], *second["required"]]
    if "items" in first and "items" in second:
        both["items"] = _both(first["items"], second["items"])
    if (fields := first.get("properties")) and "properties" in second:
        others = second["properties"].items()
        both["properties"] = fields | {key: _both(fields.get(key, {}), it) for key, it in others}
    return both
