"""Proposes the commands that create, change and delete a sample. Pure."""

from __future__ import annotations

import json
import re
import shlex
from collections.abc import Iterator, Sequence
from typing import Any, Final

from conclave.tools.explore.properties.desired import FieldPath, pointer_to
from conclave.tools.explore.scaffold.project import Sample
from conclave.tools.kube.client import Document
from conclave.tools.kube.fake_nodes.claim import PROVISIONER
from conclave.tools.kube.manifests.documents import DEFINITION, kind_of, of_kind, title_of

COUNT: Final = re.compile("(?i)(replicas|size|count|instances)$")
SCAFFOLD_FIELD: Final = "foo"
"""The only field of a new kubebuilder API."""
CHANGES_MAX: Final = 8


def create_command(sample: Sample) -> str:
    """A new kubebuilder sample has `spec: null`, which its own CRD refuses."""
    file, place = shlex.quote(sample.path), _namespace_option(sample)
    if _needs_name(sample):
        patch = _patch(("metadata", "name"), _name_of(sample.objects[0]))
    elif all(each.get("spec", {}) is None for each in sample.objects):
        patch = _patch(("spec",), {})
    else:
        return f"kubectl apply -f {file}{place}"
    return f"kubectl patch --local -f {file} {patch} -o yaml | kubectl apply -f -{place}"


def delete_command(sample: Sample) -> str:
    """Return a command that a search can retry."""
    return f"kubectl delete {_words_for_all(sample)} --ignore-not-found"


def storage_class_command(name: str) -> str:
    """Return a command that creates a class for which the fake nodes provision volumes."""
    document = {
        "apiVersion": "storage.k8s.io/v1",
        "kind": "StorageClass",
        "metadata": {"name": name},
        "provisioner": PROVISIONER,
        "allowVolumeExpansion": True,
    }
    return f"echo {shlex.quote(json.dumps(document, separators=(',', ':')))} | kubectl apply -f -"


def proposed_changes(sample: Sample, installed: Sequence[Document]) -> Iterator[tuple[str, str]]:
    """Yield changes of the sample's custom resource, the most promising first. Each is a command
    that changes one field, and a sentence about it."""
    document = max(sample.objects, key=lambda each: bool(_spec_schema(each, installed)))
    target = _words_for(document) if len(sample.objects) > 1 else _words_for_all(sample)
    values = dict(_leaves(("spec",), document.get("spec")))
    for name, schema in (_spec_schema(document, installed).get("properties") or {}).items():
        if schema.get("type") == "integer" and COUNT.search(name):
            values.setdefault(("spec", name), schema.get("default", 1))
        elif schema.get("type") == "boolean":
            values.setdefault(("spec", name), schema.get("default", False))
        elif name == SCAFFOLD_FIELD:
            values.setdefault(("spec", name), name)
    changes = list[tuple[FieldPath, int | str]]()
    for path in sorted(values, key=lambda path: _rank(path, values[path])):
        changes += ((path, new) for new in _neighbours(values[path]))
    last_resort = ("metadata", "annotations", "changed"), "yes"
    for path, new in (*changes[:CHANGES_MAX], last_resort):
        text = f"{title_of(document)} changes {'.'.join(map(str, path))} to {json.dumps(new)}"
        yield f"kubectl patch {target} {_patch(path, new)}", text


def _needs_name(sample: Sample) -> bool:
    """Later steps could not find an object with a generated name."""
    return len(sample.objects) == 1 and "name" not in sample.objects[0]["metadata"]


def _name_of(document: Document) -> str:
    return document["metadata"].get("name") or f"{document['metadata']['generateName']}1"


def _words_for(document: Document) -> str:
    namespace = document["metadata"]["namespace"]
    return shlex.join([kind_of(document).lower(), _name_of(document), "-n", namespace])


def _words_for_all(sample: Sample) -> str:
    if _needs_name(sample):
        return _words_for(sample.objects[0])
    return shlex.join(["-f", sample.path]) + _namespace_option(sample)


def _namespace_option(sample: Sample) -> str:
    return f" -n {shlex.quote(sample.namespace)}" if sample.namespace else ""


def _spec_schema(document: Document, installed: Sequence[Document]) -> Document:
    for spec in (each["spec"] for each in of_kind(installed, DEFINITION)):
        if spec["names"]["kind"] != document["kind"]:
            continue
        for version in spec["versions"]:
            if document["apiVersion"] == f"{spec['group']}/{version['name']}":
                fields = version["schema"]["openAPIV3Schema"].get("properties") or {}
                return fields.get("spec") or {"type": "object"}
    return {}


def _leaves(path: FieldPath, value: Any) -> Iterator[tuple[FieldPath, int | str]]:
    """In lists, only counts are taken: most other values there are names and ports."""
    if isinstance(value, dict):
        for key, each in value.items():
            yield from _leaves((*path, key), each)
    elif isinstance(value, list):
        for index, each in enumerate(value):
            yield from (leaf for leaf in _leaves((*path, index), each) if _is_count(*leaf))
    elif isinstance(value, int | str):
        yield path, value


def _is_count(path: FieldPath, value: int | str) -> bool:
    return type(value) is int and bool(COUNT.search(str(path[-1])))


def _rank(path: FieldPath, value: int | str) -> tuple[int, bool, bool, int]:
    """Counts come first, then other numbers, booleans and texts."""
    is_bound = str(path[-1]).startswith(("min", "max"))  # a change of it may have no effect
    return (int, bool, str).index(type(value)), not _is_count(path, value), is_bound, len(path)


def _neighbours(value: int | str) -> list[int | str]:
    """Some sizes must be odd."""
    if isinstance(value, str):
        return [f"{value}2"]
    return [not value] if isinstance(value, bool) else [value + 1, value + 2, value - 1]


def _patch(path: FieldPath, value: object) -> str:
    """Return kubectl's options that set a field. A merge patch would replace a list whole."""
    if any(isinstance(key, int) for key in path):
        kind = "json"
        value = [{"op": "add", "path": pointer_to(path), "value": value}]
    else:
        kind = "merge"
        for key in reversed(path):
            value = {key: value}
    return f"--type {kind} -p {shlex.quote(json.dumps(value, separators=(',', ':')))}"
