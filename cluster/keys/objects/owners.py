"""Looks up the owners and the definitions of objects in the cluster's newest state."""

from __future__ import annotations

from functools import cache
from typing import Final

from conclave.cluster.keys.sources import History
from conclave.cluster.kubernetes.built_in import GROUPS
from conclave.cluster.kubernetes.definition import read_definition
from conclave.cluster.kubernetes.document import document_of, field_at
from conclave.cluster.kubernetes.layout import (
    API_SERVICES,
    DEFINITIONS,
    Layout,
    directory_of,
    plural_of,
)
from conclave.cluster.kubernetes.stored import Owner, read_stored
from conclave.node.machine.interval import prefix_range

ACCOUNT_TYPE: Final = "kubernetes.io/service-account-token"


class Owners:
    """`layout` and `namespace` are those of the owned object. All methods may raise ClientError."""

    def __init__(self, history: History) -> None:
        self._history = history
        self.created_at = cache(self._created_at)
        self.is_served = cache(self._is_served)
        self._directory = cache(self._find_directory)
        self._plurals = cache(self._find_plurals)

    def key_of(self, owner: Owner, layout: Layout, namespace: str) -> bytes | None:
        """Its key, if it is in the namespace; None = its kind is unknown."""
        directory = self._directory(layout, owner.group, owner.kind)
        return layout.key(directory, *filter(None, (namespace, owner.name))) if directory else None

    def _created_at(self, owner: Owner, layout: Layout, namespace: str) -> int | None:
        """The revision that has created its key; None = it is missing, 0 = its kind is unknown."""
        for each in dict.fromkeys((namespace, "")):
            if not (key := self.key_of(owner, layout, each)):
                return 0  # the garbage collector waits for the kind
            if found := self._history.get(key):
                stored = read_stored(found.value)
                is_gone = stored and (stored.uid != owner.uid or stored.deleted_s is not None)
                return None if is_gone else found.create_revision
        return None

    def _is_served(self, layout: Layout, directory: str) -> bool:
        """Whether a custom resource has its definition, or an API server of its own."""
        if found := self._history.get(layout.definition_key(directory)):
            stored = read_stored(found.value)
            return stored is None or stored.deleted_s is None
        suffix = f".{directory.partition('/')[0]}".encode(errors="surrogateescape")
        services = self._history.between(*prefix_range(layout.key(API_SERVICES, "")))
        return any(
            each.key.endswith(suffix) and field_at(document_of(each.value), "spec", "service")
            for each in services
        )

    def _find_directory(self, layout: Layout, group: str, kind: str) -> str | None:
        if group in GROUPS:
            return directory_of(kind)
        plurals = self._plurals(layout).get(group, [])
        if plural_of(kind) in plurals:
            return f"{group}/{plural_of(kind)}"
        for plural in plurals:
            found = self._history.get(layout.definition_key(f"{group}/{plural}"))
            if found and (definition := read_definition(found.value)) and definition.kind == kind:
                return f"{group}/{plural}"
        return None

    def _find_plurals(self, layout: Layout) -> dict[str, list[str]]:
        """The resources that have a definition, by their group."""
        prefix, found = layout.key(DEFINITIONS, ""), dict[str, list[str]]()
        for key in self._history.names(*prefix_range(prefix)):
            plural, _, group = key[len(prefix) :].decode(errors="replace").partition(".")
            found.setdefault(group, []).append(plural)
        return found


def account_of(secret: bytes) -> tuple[str, str] | None:
    """The name and the UID of the ServiceAccount whose token a Secret has; None = it has none."""
    if (
        ACCOUNT_TYPE.encode() not in secret
        or field_at(found := document_of(secret), "type") != ACCOUNT_TYPE
    ):
        return None
    annotations = field_at(found, "metadata", "annotations")
    name, uid = (
        field_at(annotations, f"kubernetes.io/service-account.{e}") for e in ("name", "uid")
    )
    return str(name or ""), str(uid or "")
