"""The *desired state* of a custom resource: all that its user writes, and the patches between two.

Of the labels and annotations, it has only those that a search has added. Controllers keep their own
records there, and undoing a change must not remove these.
"""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from copy import deepcopy
from itertools import starmap, zip_longest
from typing import Any, Final, TypeAlias

from conclave.tools.kube.client import Document

FieldPath: TypeAlias = tuple[str | int, ...]
"""Names of fields, and indexes of lists."""
MARK: Final = "test-"
"""Each name that a search makes up begins with this."""
MARKED: Final = re.compile(rf"{MARK}(?:[a-z0-9]+-)*?[12]\b")
"""A made-up text, or the made-up end of a sample's text."""
MAPS: Final = ("labels", "annotations")
NOT_CONTENT: Final = frozenset({"apiVersion", "kind", "metadata", "status"})
OF_CREATOR: Final = ("name", "generateName", "namespace", "finalizers", *MAPS)
"""The metadata that a client sends with a new object."""


def desired_of(document: Document) -> Document:
    """Return the desired state of an object."""
    metadata = {
        name: {
            key: value
            for key, value in (document["metadata"].get(name) or {}).items()
            if key.startswith(f"{MARK}metadata-")
        }
        for name in MAPS
    }
    return {"metadata": metadata, **_content(document)}


def to_create(first: Document, desired: Document | None = None) -> Document:
    """Return the request that creates an object again, as its `first` version or as `desired`."""
    metadata = {key: it for key, it in first["metadata"].items() if key in OF_CREATOR}
    head = {"apiVersion": first["apiVersion"], "kind": first["kind"], "metadata": metadata}
    if desired is None:
        return head | _content(first)
    return merged(head, {"metadata": desired["metadata"]}) | _content(desired)


def copy_of(first: Document, suffix: str) -> Document:
    """Return the request that creates an object again, with a made-up name."""
    return merged(to_create(first), {"metadata": {"name": f"{MARK}{suffix}"}})


def with_value(document: Document, path: FieldPath, value: Any) -> Document:
    """Return a copy with another value, whose parent exists. None removes a field."""
    copy = deepcopy(document)
    holder: Any = copy
    for key in path[:-1]:
        holder = holder[key]
    if value is None:
        del holder[path[-1]]
    else:
        holder[path[-1]] = value
    return copy


def patch_between(old: Mapping[str, Any], new: Mapping[str, Any]) -> Document:
    """Return the JSON merge patch (RFC 7386) that turns one document into another."""
    patch: Document = {key: None for key in old if key not in new}
    for key, value in new.items():
        if old.get(key) != value:
            is_nested = isinstance(value, dict) and isinstance(old.get(key), dict)
            patch[key] = patch_between(old[key], value) if is_nested else value
    return patch


def merged(document: Mapping[str, Any], *patches: Mapping[str, Any]) -> Document:
    """Return a document after merge patches."""
    result = dict(document)
    for key, value in (item for patch in patches for item in patch.items()):
        if value is None:
            result.pop(key, None)
        elif isinstance(value, dict):
            old = result.get(key)
            result[key] = merged(old if isinstance(old, dict) else {}, value)
        else:
            result[key] = value
    return result


def with_change(target: Any, old: Any, new: Any) -> Any:
    """Return `target` with the change from `old` to `new`. Unlike a merge patch, this keeps other
    changes of the same list."""
    if old == new:
        return target
    if isinstance(target, dict) and isinstance(new, dict) and isinstance(old or {}, dict):
        keys, old = {**target, **new}, old or {}
        values = {it: with_change(target.get(it), old.get(it), new.get(it)) for it in keys}
        return {key: value for key, value in values.items() if value is not None}
    if isinstance(target, list) and isinstance(new, list) and isinstance(old or [], list):
        items = starmap(with_change, zip_longest(target, old or [], new))
        return [each for each in items if each is not None]
    return new


def pointer_to(path: FieldPath) -> str:
    """Return a path as a JSON patch writes it (RFC 6901)."""
    return "".join("/" + str(key).replace("~", "~0").replace("/", "~1") for key in path)


def value_at(document: Any, path: Sequence[str | int]) -> Any:
    """Return the value of a field; None = it is absent."""
    for key in path:
        try:
            document = document[key]
        except (LookupError, TypeError):
            return None
    return document


def _content(document: Document) -> Document:
    return {key: value for key, value in document.items() if key not in NOT_CONTENT}
