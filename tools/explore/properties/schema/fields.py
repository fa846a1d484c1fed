"""Lists the fields of a custom resource, each with the edits that set, change and remove it.

The fields to try are chosen first. A second pass over the whole schema then lists all that their
edits do not reach. So no limit and no guess can make a leaf vanish.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence
from itertools import islice
from typing import Any, Final, NamedTuple

from conclave.tools.explore.guesses import field_names
from conclave.tools.explore.properties.desired import FieldPath, value_at
from conclave.tools.explore.properties.schema import known_types
from conclave.tools.explore.properties.schema.scalars import mark_of
from conclave.tools.explore.properties.schema.tree import Node, tree_of
from conclave.tools.explore.properties.schema.validation import fits, is_map
from conclave.tools.explore.properties.schema.values import values_for, with_field
from conclave.tools.kube.client import Document

DEPTH_MAX: Final = 12
FIELDS_MAX: Final = 2_000
MADE_UP_MAX: Final = 24
"""Of the fields in lists and maps that are empty in the sample. A large CRD has thousands."""
ENUM_MAX: Final = 3


class Edit(NamedTuple):
    """Gives a field another value."""

    path: FieldPath
    """That of the field, or of a parent that is absent or needs further changes."""
    value: Any
    """None removes the field."""
    is_variant: bool = False
    """It can show nothing new if the value before it was valid, and had no effect. That holds only
    after a made-up text: a value such as 1 or `true` may be the controller's own default."""


class Field(NamedTuple):
    """One field of a sample."""

    name: str
    """Such as `spec.service.labels`."""
    edits: Sequence[Edit]
    """[] = neither it nor any field within it is tried."""
    mark: str = ""
    """Its made-up texts contain this."""
    rank: tuple[int, ...] = ()
    """The most promising fields have the lowest, also among those of several samples."""


def fields_in(schema: Document, desired: Document) -> list[Field]:
    """Return the fields of a kind, the most promising first, and last those that are not tried.

    Args:
        desired: the state of a sample.
    """
    root = tree_of(schema, desired)
    nodes = sorted((each for top in root.children for each in _candidates(top)), key=_rank)
    tried = dict[Node, list[Edit]]()
    for is_made_up, limit in ((False, FIELDS_MAX), (True, MADE_UP_MAX)):
        group = (each for each in nodes if each.is_made_up == is_made_up)
        tried.update(islice(((it, edits) for it in group if (edits := _edits_of(it))), limit))
    reached = {each.path[:end] for each in tried for end in range(len(each.path) + 1)}
    return [
        Field(each.name, tried.get(each, []), mark_of(each.names), _rank(each))
        for each in (*tried, *_untried(root, [], tried, reached))
    ]


def _candidates(node: Node) -> Iterator[Node]:
    """Yield a node, and those within it that may change by themselves."""
    if len(node.path) > DEPTH_MAX or _is_left_alone(node):
        return
    if not (node.is_element and node.value is None):  # the run of its list or map adds it
        yield node
    children = node.children
    if known_types.is_whole(node.schema):
        separate = known_types.separate_fields(node.schema)
        children = [each for each in children if each.path[-1] in separate]
    for child in children:
        yield from _candidates(child)


def _is_left_alone(node: Node) -> bool:
    if node.parent is None or node.is_element:
        return False
    name = node.names[-1]
    return field_names.is_pause(name) or known_types.is_unsafe(name, node.parent.schema)


def _rank(node: Node) -> tuple[bool, bool, int]:
    """The controller often waits for an object with a made-up name, so references come last. The
    sample's own fields count as one level higher."""
    depth = len(node.path) - (node.value is not None)
    return node.is_made_up, field_names.is_reference(node.names), depth


def _edits_of(node: Node) -> list[Edit]:
    assert node.parent is not None
    edits, is_enum = list[Edit](), "enum" in node.schema
    if not node.has_fields or (known_types.is_whole(node.schema) and not node.is_element):
        values = values_for(node.names, node.schema, node.value, node.parent.schema)
        valid = ((each, edit) for each in values if (edit := _edit_of(node, each)))
        follows_made_up_text = False
        for value, edit in islice(valid, ENUM_MAX if is_enum else 2):
            edits.append(edit._replace(is_variant=follows_made_up_text))
            follows_made_up_text = not is_enum and mark_of(node.names) in str(value)
    if _is_removable(node) and (removal := _edit_of(node, None)):
        edits.append(removal)
    return edits


def _is_removable(node: Node) -> bool:
    """The API server brings a default back. An object that can only be empty is a switch."""
    assert node.parent is not None
    key, is_top = node.path[-1], len(node.path) == 1
    if isinstance(key, int) or key in (node.parent.schema.get("required") or ()):
        return False
    if node.value in (None, node.schema.get("default")) or (is_top and node.has_fields):
        return False
    return node.value != {} or not (is_top or node.has_fields or is_map(node.schema))


def _edit_of(node: Node, value: Any) -> Edit | None:
    """Return the edit that gives a node a value; None = the rules of a parent forbid that."""
    edit = Edit(node.path, value)
    while parent := node.parent:
        key = node.path[-1]
        plain = None if parent.value in (None, []) else _replaced(parent.value, key, value)
        if plain is not None and fits(plain, parent.schema, parent.value):
            value = plain
        elif value is not None and parent.path and (value := _rebuilt(parent, key, value)):
            edit = Edit(parent.path, value)
        else:
            return None
        node = parent
    return edit


def _rebuilt(parent: Node, key: str | int, value: Any) -> Any:
    """Return a valid parent around a value; None = none is known."""
    base = parent.value
    is_plain = parent.has_fields and not (parent.is_element or known_types.is_whole(parent.schema))
    if not (base or is_plain):  # it may need more than the schema says, such as a name
        base = next(values_for(parent.names, parent.schema), None)
    if isinstance(key, str):
        return with_field(parent.names, parent.schema, base, key, value)
    items = _replaced(base or [], key, value)
    return items if fits(items, parent.schema, parent.value) else None


def _replaced(holder: Any, key: str | int, value: Any) -> Any:
    if isinstance(key, int):
        return [*holder[:key], value, *holder[key + 1 :]]
    if value is None:
        return {name: each for name, each in holder.items() if name != key}
    return holder | {key: value}


def _untried(
    node: Node, written: list[Any], tried: Mapping[Node, list[Edit]], reached: Collection[FieldPath]
) -> Iterator[Node]:
    """Yield the outermost nodes that no edit changes. An object of the sample yields its fields.

    Args:
        written: the values that the edits of its parents give a node.
        reached: the paths of the tried nodes and of their parents.
    """
    own = (value_at(each.value, node.path[len(each.path) :]) for each in tried.get(node, ()))
    written = [each for each in (*written, *own) if each not in (None, [], {}, node.value)]
    is_in_sample = node.has_fields and node.value is not None
    if _is_left_alone(node) or not (written or is_in_sample or node.path in reached):
        yield node
        return
    for child in node.children:
        if child.is_element:
            old = _elements(node.value)
            parts = [part for each in written for part in _elements(each) if part not in old]
        else:
            parts = [value_at(each, child.path[-1:]) for each in written]
        yield from _untried(child, parts, tried, reached)


def _elements(value: Any) -> list[Any]:
    if isinstance(value, dict):
        return list(value.values())
    return value if isinstance(value, list) else []
