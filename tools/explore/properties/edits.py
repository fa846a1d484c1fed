"""Chooses the edit of a child that its controller must undo.

A controller may set some fields only once, and leave them to others. So the edit hits a field that
it has updated in the clean run. Without one, it hits a field that controllers usually own, such as
an image. It never hits the child's own metadata, or a Secret.
"""

from __future__ import annotations

import json
from collections.abc import Iterable, Iterator
from itertools import chain
from typing import Any, Final, NamedTuple

from conclave.tools.explore.objects.fields import fields_of
from conclave.tools.explore.objects.kinds import SECRET
from conclave.tools.explore.objects.stored import Stored
from conclave.tools.explore.properties.desired import (
    NOT_CONTENT,
    FieldPath,
    pointer_to,
    value_at,
    with_value,
)
from conclave.tools.kube.client import Document

EDITED: Final = "edited"
IMAGE: Final = ("spec", "template", "spec", "containers", 0, "image")
MAPS: Final = {"ConfigMap": ("data",), "Service": ("spec", "selector")}
VERBS: Final = ("rules", 0, "verbs")


class ChildEdit(NamedTuple):
    """Replaces one value."""

    field: str
    """As a report prints it."""
    path: FieldPath
    value: Any

    @property
    def patch(self) -> list[Document]:
        """It as a JSON patch (RFC 6902). A merge patch would replace a whole list."""
        return [{"op": "replace", "path": pointer_to(self.path), "value": self.value}]


def edits_of(child: Stored, later: Iterable[Stored]) -> Iterator[ChildEdit]:
    """Yield the possible edits of a child, the best first.

    Args:
        later: its versions after changes of a sample.
    """
    if child.kind == SECRET:
        return
    document, before = child.document, fields_of(child.kind, child.text)
    content = {key: value for key, value in document.items() if key not in NOT_CONTENT}
    updates = (update for each in later for update in _updates((), content, each.document))
    for path, value in chain(updates, _new_values(document)):
        after = fields_of(child.kind, json.dumps(with_value(document, path, value)))
        for field in [each for each in before if before[each] != after.get(each)][:1]:
            yield ChildEdit(field, path, value)


def _updates(path: FieldPath, old: Any, new: Document) -> Iterator[tuple[FieldPath, Any]]:
    """Yield the plain values at and below a path that a later version has replaced."""
    if isinstance(old, dict | list):
        for key in old if isinstance(old, dict) else range(len(old)):
            yield from _updates((*path, key), old[key], new)
    elif (value := value_at(new, path)) not in (None, old):
        yield path, value


def _new_values(document: Document) -> Iterator[tuple[FieldPath, Any]]:
    if isinstance(image := value_at(document, IMAGE), str):
        has_tag = ":" in image.rpartition("/")[2] and "@" not in image
        yield IMAGE, f"{image}-{EDITED}" if has_tag else f"{image.partition('@')[0]}:{EDITED}"
    elif document["kind"] in ("Role", "ClusterRole") and value_at(document, VERBS):
        yield VERBS, ["list" if value_at(document, VERBS) == ["get"] else "get"]
    elif (path := MAPS.get(document["kind"])) and not document.get("immutable"):
        yield from (((*path, key), EDITED) for key in value_at(document, path) or ())
