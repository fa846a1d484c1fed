"""Finds the writes that would leave a custom resource that its definition cannot decode.

One such object fails each list of its resource, in all namespaces. The API server prevents that
with `status.storedVersions`: a version can only be dropped if it is not in that list. A write to
etcd bypasses the list, so an object is refused unless its version is there.

Source: k8s.io/apiextensions-apiserver, ValidateCustomResourceDefinitionStoredVersions.
"""

from __future__ import annotations

import json
from collections import defaultdict
from collections.abc import Container, Iterator
from functools import cache
from typing import NamedTuple

from conclave.cluster.keys.plan import Omission
from conclave.cluster.keys.sources import History, Source
from conclave.cluster.kubernetes.definition import Definition, read_definition
from conclave.cluster.kubernetes.layout import DEFINITIONS, Layout, Place, directory_defined_by
from conclave.cluster.kubernetes.stored import Stored, read_stored
from conclave.cluster.model.hints import joined
from conclave.node.machine.interval import prefix_range


class _Resource(NamedTuple):
    layout: Layout
    directory: str

    @property
    def definition_key(self) -> bytes:
        return self.layout.definition_key(self.directory)


class _Form(NamedTuple):
    """The facts about an object that have to fit its definition. "" = it is encrypted."""

    version: str
    kind: str
    is_namespaced: bool


class Definitions:
    """Note each write of a plan, and then ask for the refusals. Those may raise ClientError."""

    def __init__(self, history: History, source: Source) -> None:
        self._history, self._source = history, source
        self._objects = defaultdict[_Resource, dict[bytes, _Form]](dict)
        self._deleted: set[bytes] = set()
        self._written: dict[_Resource, Definition | None] = {}
        self._of_source = cache(self._read_source)
        self.has_unchecked = False
        """Whether the definition of a readable object is encrypted."""

    def note(self, layout: Layout, place: Place, key: bytes, stored: Stored | None) -> None:
        """A custom resource that is written. `stored`: None = it is encrypted."""
        version, kind = (stored.version, stored.kind) if stored else ("", "")
        form = _Form(version, kind, bool(place.namespace))
        self._objects[_Resource(layout, place.directory)][key] = form

    def note_definition(self, layout: Layout, name: str, value: bytes) -> None:
        self._written[_Resource(layout, directory_defined_by(name))] = read_definition(value)

    def note_deletion(self, key: bytes) -> None:
        if b"." in key:  # as the group of each custom resource has
            self._deleted.add(key)

    def refusals(self, omitted: Container[bytes]) -> Iterator[tuple[bytes, Omission]]:
        """`omitted` has the keys that are not written. It has to include each yielded key."""
        for resource, definition in self._written.items():
            is_written = resource.definition_key not in omitted
            if (
                definition
                and is_written
                and (found := self._of_rest(resource, definition, omitted))
            ):
                yield resource.definition_key, found
        for resource, forms in self._objects.items():
            if (definition := self.after(*resource, omitted)) is None:
                if any(form.version for form in forms.values()):
                    self.has_unchecked |= bool(self._history.get(resource.definition_key))
                continue
            by_form = {
                form: self._of_form(resource, definition, form) for form in {*forms.values()}
            }
            yield from ((key, found) for key, form in forms.items() if (found := by_form[form]))

    def after(self, layout: Layout, directory: str, omitted: Container[bytes]) -> Definition | None:
        """The definition of a resource after the restore; None = it is missing or encrypted."""
        resource = _Resource(layout, directory)
        if resource in self._written and resource.definition_key not in omitted:
            return self._written[resource]
        present = self._history.get(resource.definition_key)
        return read_definition(present.value) if present else None

    def _of_form(self, resource: _Resource, definition: Definition, form: _Form) -> Omission | None:
        subject = f"its CustomResourceDefinition {definition.name}"
        replace = "install the CustomResourceDefinition of that time again"
        if form.kind not in ("", definition.kind):
            return Omission("refused", f"{subject} now has the kind {definition.kind}", replace)
        if form.is_namespaced != definition.is_namespaced:
            return Omission("refused", f"{subject} now has the scope {definition.scope}", replace)
        for version in (form.version,) if form.version else self._possible_versions(resource):
            if version not in definition.versions:
                return Omission(
                    "refused",
                    f"{subject} no longer has the version {version}, in which it was stored",
                    f"add {version} to spec.versions again, with a conversion if it needs one; "
                    f"then {_command_to_store(definition, version)}",
                )
            if version not in definition.stored_versions:
                return Omission(
                    "refused",
                    f"{subject} records that no object is stored in its version {version} any more",
                    _command_to_store(definition, version),
                )
        return None

    def _possible_versions(self, resource: _Resource) -> tuple[str, ...]:
        """Those of an encrypted object."""
        then = self._of_source(resource.layout).get(resource.definition_key)
        return then.stored_versions if then else ()

    def _read_source(self, layout: Layout) -> dict[bytes, Definition | None]:
        found = self._source.between(*prefix_range(layout.key(DEFINITIONS, "")))
        return {each.key: read_definition(each.value) for each in found}

    def _of_rest(
        self, resource: _Resource, wanted: Definition, omitted: Container[bytes]
    ) -> Omission | None:
        """Whether an earlier definition lacks the version of an object that stays as it is."""
        present = self._history.get(resource.definition_key)
        now = read_definition(present.value) if present else None
        newer = [e for e in (now.stored_versions if now else ()) if e not in wanted.stored_versions]
        if now and not newer:
            return None
        written = self._objects.get(resource, {})
        for each in self._history.between(
            *prefix_range(resource.layout.key(resource.directory, ""))
        ):
            if (each.key in written or each.key in self._deleted) and each.key not in omitted:
                continue
            stored = read_stored(each.value)
            for version in (stored.version,) if stored else newer:
                if version not in wanted.stored_versions:
                    name = each.key.decode(errors="backslashreplace")
                    return Omission(
                        "refused",
                        f"it did not store the version {version} then, which {name} has now",
                        "change it with kubectl instead, which keeps the versions that are in use",
                    )
        return None


def _command_to_store(definition: Definition, version: str) -> str:
    patch = json.dumps([{"op": "add", "path": "/status/storedVersions/-", "value": version}])
    words = ("kubectl", "patch", "customresourcedefinition", definition.name)
    return joined((*words, "--subresource=status", "--type=json", "-p", patch))
