"""Chooses the edit of a child that its controller must undo.

Each edit hits a field that controllers set themselves. It leaves alone what others may own: the
number of replicas, labels, annotations, and the values of a Secret.
"""

from __future__ import annotations

import json
from collections.abc import Iterator
from typing import Any, Final, NamedTuple

from conclave.tools.explore.objects.fields import fields_of
from conclave.tools.explore.objects.stored import Stored
from conclave.tools.explore.properties.desired import FieldPath, value_at, with_value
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
        keys = (str(key).replace("~", "~0").replace("/", "~1") for key in self.path)
        return [{"op": "replace", "path": "/" + "/".join(keys), "value": self.value}]


def edits_of(child: Stored) -> Iterator[ChildEdit]:
    """Yield the possible edits of a child."""
    document, before = child.document, fields_of(child.kind, child.text)
    for path, value in _new_values(document):
        after = fields_of(child.kind, json.dumps(with_value(document, path, value)))
        for field in [each for each in before if before[each] != after.get(each)][:1]:
            yield ChildEdit(field, path, value)


def _new_values(document: Document) -> Iterator[tuple[FieldPath, Any]]:
    if isinstance(image := value_at(document, IMAGE), str):
        has_tag = ":" in image.rpartition("/")[2] and "@" not in image
        yield IMAGE, f"{image}-{EDITED}" if has_tag else f"{image.partition('@')[0]}:{EDITED}"
    elif document["kind"] in ("Role", "ClusterRole") and value_at(document, VERBS):
        yield VERBS, ["list" if value_at(document, VERBS) == ["get"] else "get"]
    elif (path := MAPS.get(document["kind"])) and not document.get("immutable"):
        yield from (((*path, key), EDITED) for key in value_at(document, path) or ())
