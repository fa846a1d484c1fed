"""Looks up the owners and the definitions of objects in the cluster's newest state."""

from __future__ import annotations

from functools import cache, cached_property
from typing import Final

from conclave.cluster.kubernetes.built_in import GROUPS
from conclave.cluster.kubernetes.document import document_of, field_at
from conclave.cluster.kubernetes.layout import (
    API_SERVICES,
    DEFINITIONS,
    Layout,
    directory_of,
    plural_of,
)
from conclave.cluster.kubernetes.stored import Owner, read_stored
from conclave.cluster.operations.keys.sources import History
from conclave.node.machine.interval import prefix_range

ACCOUNT_TYPE: Final = "kubernetes.io/service-account-token"


class Owners:
    """For the objects of one namespace. All methods may raise ClientError."""

    def __init__(self, history: History, layout: Layout, namespace: str) -> None:
        self._history, self._layout, self._namespace = history, layout, namespace
        self.is_missing = cache(self._is_missing)
        self.is_served = cache(self._is_served)
        self._directory = cache(self._find_directory)

    def key_of(self, owner: Owner) -> bytes | None:
        """Its key, if it is in the namespace; None = its kind is unknown."""
        directory = self._directory(owner.api_version.rpartition("/")[0], owner.kind)
        return self._layout.key(directory, self._namespace, owner.name) if directory else None

    def definition_key(self, directory: str) -> bytes:
        """The key of the CustomResourceDefinition of a resource."""
        group, _, plural = directory.partition("/")
        return self._layout.key(DEFINITIONS, f"{plural}.{group}")

    def _is_missing(self, owner: Owner) -> bool:
        """Whether the garbage collector finds no such object. It waits if the kind is unknown."""
        if not (directory := self._directory(owner.api_version.rpartition("/")[0], owner.kind)):
            return False
        for names in (self._namespace, owner.name), (owner.name,):
            if found := self._history.get(self._layout.key(directory, *names)):
                stored = read_stored(found.value)
                return bool(stored and (stored.uid != owner.uid or stored.deleted_s is not None))
        return True

    def _is_served(self, directory: str) -> bool:
        """Whether a custom resource has its definition, or an API server of its own."""
        if found := self._history.get(self.definition_key(directory)):
            stored = read_stored(found.value)
            return stored is None or stored.deleted_s is None
        suffix = f".{directory.partition('/')[0]}".encode(errors="surrogateescape")
        services = self._history.between(*prefix_range(self._layout.key(API_SERVICES, "")))
        return any(
            each.key.endswith(suffix) and field_at(document_of(each.value), "spec", "service")
            for each in services
        )

    def _find_directory(self, group: str, kind: str) -> str | None:
        if group in GROUPS:
            return directory_of(kind)
        plurals = self._plurals.get(group, [])
        if plural_of(kind) in plurals:
            return f"{group}/{plural_of(kind)}"
        for plural in plurals:
            found = self._history.get(self.definition_key(f"{group}/{plural}"))
            if found and field_at(document_of(found.value), "spec", "names", "kind") == kind:
                return f"{group}/{plural}"
        return None

    @cached_property
    def _plurals(self) -> dict[str, list[str]]:
        """The resources that have a definition, by their group."""
        prefix, found = self._layout.key(DEFINITIONS, ""), dict[str, list[str]]()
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
