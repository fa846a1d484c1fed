"""Reads a CustomResourceDefinition in etcd. The API server always stores those in JSON."""

from __future__ import annotations

from typing import Final, NamedTuple

import msgspec

from conclave.cluster.kubernetes.objects import UNREADABLE


class Definition(NamedTuple):
    """What the objects of a custom resource have to fit."""

    name: str
    """Such as `widgets.example.com`."""
    kind: str
    scope: str
    versions: tuple[str, ...]
    stored_versions: tuple[str, ...]
    """The versions in which objects may be in etcd."""

    @property
    def is_namespaced(self) -> bool:
        return self.scope == "Namespaced"


class _Named(msgspec.Struct):
    name: str


class _Names(msgspec.Struct):
    kind: str


class _Spec(msgspec.Struct):
    names: _Names
    scope: str
    versions: list[_Named]


class _Status(msgspec.Struct, rename="camel"):
    stored_versions: tuple[str, ...]


class _Definition(msgspec.Struct):
    metadata: _Named
    spec: _Spec
    status: _Status


_decode: Final = msgspec.json.Decoder(_Definition).decode


def read_definition(value: bytes) -> Definition | None:
    """None = the value is encrypted, or is not a definition."""
    try:
        found = _decode(value)
    except UNREADABLE:
        return None
    spec, stored = found.spec, found.status.stored_versions
    versions = tuple(each.name for each in spec.versions)
    return Definition(found.metadata.name, spec.names.kind, spec.scope, versions, stored)
