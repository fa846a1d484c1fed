"""Pairs each part of a schema with the sample's value.

The first item stands for all items of a list, and the first entry for all entries of a map. An
empty list or map has a made-up one. A list or a map of plain values is a leaf.
"""

from __future__ import annotations

from dataclasses import dataclass
from functools import cached_property
from typing import Any, Final

from conclave.tools.explore.objects.fields import path_to
from conclave.tools.explore.properties.desired import MAPS, NOT_CONTENT, FieldPath, value_at
from conclave.tools.explore.properties.schema.branches import properties_of
from conclave.tools.explore.properties.schema.scalars import mark_of
from conclave.tools.explore.properties.schema.validation import (
    INT_OR_STRING,
    KEEPS_UNKNOWN,
    TYPES,
    is_open,
    schema_at,
)
from conclave.tools.kube.client import Document

STRING_MAP: Final = {"type": "object", "additionalProperties": {"type": "string"}}
METADATA: Final = {"type": "object", "properties": dict.fromkeys(MAPS, STRING_MAP)}


@dataclass(eq=False)
class Node:
    """A field, an item of a list, or an entry of a map."""

    path: FieldPath
    schema: Document
    value: Any
    """None = it is absent."""
    parent: Node | None = None

    @property
    def name(self) -> str:
        """Such as `spec.users[0].role`."""
        name = ""
        for key in self.path:
            name = f"{name}[{key}]" if isinstance(key, int) else path_to(name, key)
        return name

    @property
    def names(self) -> list[str]:
        """The path without indexes."""
        return [each for each in self.path if isinstance(each, str)]

    @property
    def has_fields(self) -> bool:
        """Whether it is an object with named fields."""
        return bool(self.schema.get("properties"))

    @property
    def is_element(self) -> bool:
        """Whether it is an item or an entry."""
        return self.parent is not None and not self.parent.has_fields

    @cached_property
    def is_made_up(self) -> bool:
        """Whether it is, or lies in, an element that the sample lacks."""
        is_absent = self.is_element and self.value is None
        return is_absent or (self.parent is not None and self.parent.is_made_up)

    @cached_property
    def children(self) -> list[Node]:
        """Its fields, or its one element; [] = it is a leaf."""
        if self.has_fields:
            return [self._child(name) for name in self.schema["properties"]]
        match self.schema.get("type"):
            case "array":
                element = self._child(0)
            case "object":
                element = self._child(min(self.value or [mark_of(self.names)]))
            case _:
                return []
        return [element] if element.schema.get("type") in ("array", "object") else []

    def _child(self, key: str | int) -> Node:
        value = value_at(self.value, [key])
        return Node((*self.path, key), _completed(schema_at(self.schema, key), value), value, self)


def tree_of(schema: Document, desired: Document) -> Node:
    """Return the root. It has the fields that a user writes, and labels and annotations."""
    fields = _completed(schema, desired).get("properties") or {}
    content = {name: inner for name, inner in fields.items() if name not in NOT_CONTENT}
    return Node((), schema | {"properties": {"metadata": METADATA, **content}}, desired)


def _completed(schema: Document, value: Any) -> Document:
    """A schema may allow anything. The sample's value then shows the type and the fields."""
    if value is not None and is_open(schema) and not schema.get(INT_OR_STRING):
        schema = {"type": TYPES[type(value)], KEEPS_UNKNOWN: True} | schema
        if isinstance(value, dict):
            fields = {key: schema_at(schema, key) for key in value}
            schema["properties"] = fields | properties_of(schema)
    if isinstance(value, list) and value:
        return schema | {"items": _completed(schema_at(schema, 0), value[0])}
    if schema.get("type", "object") == "object" and (fields := properties_of(schema)):
        return schema | {"type": "object", "properties": fields}
    return schema
