"""Finds the fields that a write to Kubernetes changes. Pure.

    a server-side apply   differs from the last apply, or else from the object
    an update, a patch    differs from the object, as the service has last received it

If the object is unknown or nothing differs, all fields of the write count.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress
from typing import Any, Final, NamedTuple

from conclave.cluster.kubernetes.built_in import WITH_STATUS
from conclave.cluster.kubernetes.document import DEPTH_MAX, TooComplex, from_protobuf
from conclave.cluster.kubernetes.paths import Item, Path, children
from conclave.cluster.kubernetes.protobuf import MAGIC
from conclave.cluster.traffic.kubernetes.request import ApiRequest
from conclave.cluster.traffic.writes.digest import PARSED_BYTES_MAX, Normalizer
from conclave.cluster.traffic.writes.kube import SET_BY_SERVER, is_content, parse_text
from conclave.cluster.traffic.writes.seen import Seen

MERGE_PATCH: Final = "application/merge-patch+json"
LEFT_OUT: Final = frozenset(
    {
        ("apiVersion",),
        ("kind",),
        *(("metadata", name) for name in ("name", "generateName", "namespace", *SET_BY_SERVER)),
        ("metadata", "annotations", "kubectl.kubernetes.io/last-applied-configuration"),
    }
)
"""The key of a record, the server's fields, and kubectl's copy of the other fields."""


class Change(NamedTuple):
    """One field with its values; None = it is absent. Only a Secret within another object is
    a new value with fields."""

    path: Path
    old: Any
    new: Any


def changes_of(request: ApiRequest, seen: Seen) -> list[Change]:
    """Return the changes of a create, an update or a patch; [] = they are unknown."""
    sent = _read_document(request, request.http.body)
    baselines = [(seen.applied, True)] if request.is_apply and seen.applied else []
    baselines += (seen.object, request.verb == "update"), (b"", False)
    with suppress(TooComplex, RecursionError, ValueError):
        for wire, replaces in baselines if isinstance(sent, dict | list) else ():
            found = _Comparison(request).of_body(_read_document(request, wire), sent, replaces)
            if changes := [each for each in found if _has_effect(request, each.path)]:
                return changes
    return []


class _Comparison:
    """Compares a write with one baseline. With `replaces`, a field that it lacks is removed."""

    def __init__(self, request: ApiRequest) -> None:
        self._null_removes = request.verb == "patch" and not request.is_apply
        self._replaces_lists = request.media_type == MERGE_PATCH
        self._budget = Normalizer()

    def of_body(self, old: Any, sent: Any, replaces: bool) -> Iterator[Change]:
        if isinstance(sent, list):
            return (each for operation in sent for each in self._of_operation(old, operation))
        return self._of_value((), old, sent, replaces)

    def _of_operation(self, document: Any, operation: Any) -> Iterator[Change]:
        """Source: RFC 6902, JSON patch."""
        match operation:
            case {"op": "add" | "replace" | "copy" | "move" as verb, "path": str(pointer)}:
                path, old = _resolve(document, pointer)
                source, copied = _resolve(document, str(operation.get("from", "")))
                self._budget.spend(len(path))
                if verb == "move":
                    yield Change(source, copied, None)
                if verb != "replace" and path and isinstance(path[-1], Item):
                    old = None  # it inserts an item
                new = copied if verb in ("copy", "move") else operation.get("value")
                yield from self._of_value(path, old, new, replaces=True)
            case {"op": "remove", "path": str(pointer)}:
                yield Change(*_resolve(document, pointer), None)

    def _of_value(self, path: Path, old: Any, new: Any, replaces: bool) -> Iterator[Change]:
        if old == new or (path and str(path[-1]).startswith("$setElementOrder/")):
            return
        before, after = children(old, new)
        self._budget.spend(max(len(before), len(after)), len(path))
        if not (after or (before and new == {})) or (path and any(map(_is_secret, (old, new)))):
            is_unset = new in ({}, []) or (new == 0 and path and isinstance(path[-1], int))
            if old is not None or not is_unset:
                yield Change(path, old, new)
            return
        replaces |= self._replaces_lists and isinstance(new, list)
        for key in after | before if replaces else after:
            value = after.get(key)
            if value is None and old is None and self._null_removes and not replaces:
                yield Change((*path, key), None, None)
            elif len(after) == 1 or path[-1:] != ((key, value),):  # the path has an item's name
                yield from self._of_value((*path, key), before.get(key), value, replaces)


def _has_effect(request: ApiRequest, path: Path) -> bool:
    if not path or not LEFT_OUT.isdisjoint((path[:1], path[:2], path[:3])):
        return False
    is_status = path[0] == "status"
    return is_status if request.subresource == "status" else is_content(request, is_status)


def _is_secret(value: Any) -> bool:
    is_named = isinstance(value, dict) and value.get("kind") == "Secret"
    return is_named and ("data" in value or "stringData" in value)


def _resolve(value: Any, pointer: str) -> tuple[Path, Any]:
    """Return the path of a JSON pointer, and the value there."""
    path: Path = ()
    for word in pointer.split("/", DEPTH_MAX)[1:]:
        key = word.replace("~1", "/").replace("~0", "~")
        is_index = key.isdecimal() and len(key) < 10
        if isinstance(value, dict) or not (is_index or key == "-"):
            path, value = (*path, key), value.get(key) if isinstance(value, dict) else None
        else:
            exists = is_index and isinstance(value, list) and int(key) < len(value)
            path, value = (*path, Item("", key)), value[int(key)] if exists else None
    return path, value


def _read_document(request: ApiRequest, wire: bytes) -> Any:
    """Return a request's body, or a version of its object; None = it is unreadable or too large."""
    if not 0 < len(wire) <= PARSED_BYTES_MAX:
        return None
    budget = Normalizer()
    with suppress(TooComplex, ValueError, KeyError):
        if not wire.startswith(MAGIC):
            return parse_text(wire, request.media_type, budget)
        has_status = request.resource in WITH_STATUS.get(request.group, ())
        return from_protobuf(wire, request.group, budget, has_status=has_status)
    return None
