"""Parses manifests in YAML or JSON, and names their objects. Pure."""

from __future__ import annotations

import json
from collections.abc import Iterable, Iterator
from typing import Any, Final

import yaml

from conclave.tools.kube.client import Document
from conclave.tools.kube.errors import BadManifest
from conclave.tools.kube.manifests.values import read_values

DEFINITION: Final = "CustomResourceDefinition.apiextensions.k8s.io"
DEPLOYMENT: Final = "Deployment.apps"
WORKLOADS: Final = (DEPLOYMENT, "StatefulSet.apps", "DaemonSet.apps")
REQUIRED: Final = {
    **dict.fromkeys(WORKLOADS, ("spec.template.metadata", "spec.template.spec.containers.name")),
    DEFINITION: ("spec.names.kind",),
    "Service": ("spec",),
    "Certificate.cert-manager.io": ("spec.secretName",),
}
"""Fields that conclave reads before the API server can validate them."""
VALUES_MAX: Final = 1_000_000
"""In one object. YAML's aliases can make a small file endless."""


def parse_objects(text: str, source: str) -> list[Document]:
    """Return the objects in a text, and those in its lists.

    Raises:
        BadManifest: it has something else.
    """
    try:
        return [each for document in read_values(text) for each in _objects_in(document)]
    except (yaml.YAMLError, ValueError, TypeError, RecursionError) as error:
        reason = " ".join(str(error).replace('in "<unicode string>",', "at").split())
        hint = "name the chart's directory" if "{{" in text else "correct it, or leave it out"
        raise BadManifest(f"{source} is not a valid manifest: {reason}", hint=hint) from error


def kind_of(document: Document) -> str:
    """Return `Deployment.apps`, or `Secret` for a kind of the core group."""
    return f"{document['kind']}.{document['apiVersion'].rpartition('/')[0]}".removesuffix(".")


def of_kind(objects: Iterable[Document], *kinds: str) -> list[Document]:
    """Return the objects of some kinds."""
    return [each for each in objects if kind_of(each) in kinds]


def title_of(document: Document) -> str:
    """Return `Secret db`."""
    metadata = document["metadata"]
    return f"{document['kind']} {metadata.get('name') or metadata['generateName']}"


def annotations_of(document: Document) -> Document:
    """Return an object's annotations."""
    return document["metadata"].get("annotations") or {}


def _objects_in(document: Any) -> Iterator[Document]:
    match document:
        case {"kind": str(kind), "items": list() | None as items} if kind.endswith("List"):
            for each in items or ():
                yield from _objects_in(each)
        case {
            "apiVersion": str(),
            "kind": str(),
            "metadata": {"name": str()} | {"generateName": str()},
        }:
            _require_finite(document)
            for path in REQUIRED.get(kind_of(document), ()):
                if not _has_field(document, path):
                    raise ValueError(f"{title_of(document)} lacks the field {path}")
            yield json.loads(json.dumps(document))  # aliases become copies
        case _ if document:
            raise ValueError("each document needs apiVersion, kind and metadata.name")


def _has_field(value: Any, path: str) -> bool:
    if not path:
        return value is not None
    if isinstance(value, list):
        return bool(value) and all(_has_field(each, path) for each in value)
    name, _, rest = path.partition(".")
    return isinstance(value, dict) and _has_field(value.get(name), rest)


def _require_finite(document: Document) -> None:
    values: list[Any] = [document]
    for value in values:
        if isinstance(value, dict | list):
            values += value.values() if isinstance(value, dict) else value
        if len(values) > VALUES_MAX:
            raise ValueError(f"{title_of(document)} has more than {VALUES_MAX} values")
