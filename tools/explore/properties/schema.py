"""Lists the fields of a custom resource, each with the edits that set, change and remove it."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from typing import Any, Final, NamedTuple

from conclave.tools.explore.objects.fields import path_to
from conclave.tools.explore.properties import known_types
from conclave.tools.explore.properties.desired import MAPS, NOT_CONTENT, FieldPath
from conclave.tools.explore.properties.values import mark_of, required_values, values_for
from conclave.tools.kube.client import Document

DEPTH_MAX: Final = 12
FIELDS_MAX: Final = 2_000
STRING_MAP: Final = {"type": "object", "additionalProperties": {"type": "string"}}
REFERENCE: Final = re.compile(r"(?i)secret|configmap|tls|cert|ref\b|vault|claim|pvc")
"""A made-up name in such a field often refers to a missing object, and the controller waits."""
PAUSES: Final = re.compile(r"(?i)^(?:paused?|suspend(?:ed)?|unmanaged|managementState)$")
"""Such a field asks the controller to leave the children as they are."""


class Edit(NamedTuple):
    """Gives a field another value."""

    path: FieldPath
    """That of the field, or of its first parent that the sample lacks."""
    value: Any
    """None removes the field."""
    is_variant: bool = False
    """It can show nothing new if the value before it was valid, and had no effect."""


class Field(NamedTuple):
    """One field of a sample."""

    name: str
    """Such as `spec.service.labels`."""
    edits: Sequence[Edit]
    """[] = no valid value is known."""
    mark: str = ""
    """Its made-up texts contain this."""


class _Node(NamedTuple):
    path: FieldPath
    schema: Document
    value: Any
    """None = it is absent."""
    parent: _Node | None = None

    @property
    def names(self) -> list[str]:
        return [each for each in self.path if isinstance(each, str)]

    @property
    def is_unsafe(self) -> bool:
        return self.parent is not None and known_types.is_unsafe(self.names[-1], self.parent.schema)

    def child(self, key: str | int, schema: Document) -> _Node:
        value = self.value[key] if isinstance(key, int) else (self.value or {}).get(key)
        return _Node((*self.path, key), _with_type(schema, value), value, self)


def fields_in(schema: Document, desired: Document) -> list[Field]:
    """Return the fields of a kind, the most promising first.

    Args:
        desired: the state of a sample.
    """
    root = _Node((), _with_type(schema, desired), desired)
    metadata = root.child("metadata", {"properties": dict.fromkeys(MAPS, STRING_MAP)})
    nodes = [metadata.child(name, STRING_MAP) for name in MAPS]
    for name, inner in root.schema["properties"].items():
        if name not in NOT_CONTENT:
            nodes += _nodes_in(root.child(name, inner))
    nodes.sort(key=_rank)
    return [_field_of(each) for each in nodes[:FIELDS_MAX]]


def _with_type(schema: Document, value: Any) -> Document:
    """A schema may allow anything. The sample's value then shows the type and the fields."""
    is_open = schema.get("x-kubernetes-preserve-unknown-fields") or "type" not in schema
    if value is None or not is_open or schema.get("x-kubernetes-int-or-string"):
        return schema
    if isinstance(value, dict):
        fields: Document = {key: {} for key in value} | (schema.get("properties") or {})
        return schema | {"type": "object", "properties": fields}
    names = {bool: "boolean", int: "integer", float: "number", str: "string", list: "array"}
    found = {"type": names[type(value)]} | schema
    if isinstance(value, list) and value:
        found["items"] = _with_type(schema.get("items") or {}, value[0])
    return found


def _nodes_in(node: _Node) -> Iterator[_Node]:
    """Yield a field, or those within it. Of a list, the sample's first item is changed."""
    if len(node.path) > DEPTH_MAX or PAUSES.match(str(node.path[-1])):
        return
    if _is_split(node.schema) and not node.is_unsafe:
        if len(node.path) > 1 and _is_removable(node):
            yield node
        for name, inner in node.schema["properties"].items():
            yield from _nodes_in(node.child(name, inner))
        return
    yield node
    items = node.schema.get("items") or {}
    if isinstance(node.value, list) and node.value and _is_split(items) and not node.is_unsafe:
        yield from _nodes_in(node.child(0, items))


def _is_split(schema: Document) -> bool:
    return bool(schema.get("properties")) and not known_types.is_whole(schema)


def _is_removable(node: _Node) -> bool:
    """The API server brings a default back."""
    key, parent = node.path[-1], node.parent.schema if node.parent else {}
    is_optional = isinstance(key, str) and key not in (parent.get("required") or ())
    return is_optional and node.value not in (None, {}, node.schema.get("default"))


def _rank(node: _Node) -> tuple[bool, int]:
    """The sample's own fields count as one level higher."""
    is_reference = bool(REFERENCE.search(".".join(node.names)))
    return is_reference, len(node.path) - (node.value is not None)


def _field_of(node: _Node) -> Field:
    edits = list[Edit]()
    if not (node.is_unsafe or _is_split(node.schema)):
        parent = node.parent.schema if node.parent else {}
        values = values_for(node.names, node.schema, node.value, parent)
        for number, value in enumerate(values):
            edit = _edit_of(node, value)
            edits.append(edit._replace(is_variant=number > 0 and "enum" not in node.schema))
    if _is_removable(node) and not node.is_unsafe:
        edits.append(Edit(node.path, None))
    name = ""
    for key in node.path:
        name = f"{name}[{key}]" if isinstance(key, int) else path_to(name, key)
    return Field(name, edits, mark_of(node.names))


def _edit_of(node: _Node, value: Any) -> Edit:
    """A parent that the sample lacks gets its required fields too."""
    while node.parent and node.parent.value is None:
        value = required_values(node.parent.names, node.parent.schema) | {node.path[-1]: value}
        node = node.parent
    return Edit(node.path, value)
