"""Reads a CustomResourceDefinition in etcd. The API server always stores those in JSON."""

from __future__ import annotations

import re
from typing import Final, NamedTuple

import msgspec

from conclave.cluster.kubernetes.objects import UNREADABLE

VERSION: Final = re.compile(r"v(\d{1,9})(?:(alpha|beta)(\d{1,9}))?")


class Definition(NamedTuple):
    """What the objects of a custom resource have to fit."""

    name: str
    """Such as `widgets.example.com`."""
    kind: str
    scope: str
    versions: tuple[str, ...]
    stored_versions: tuple[str, ...]
    """The versions in which objects may be in etcd."""
    preferred: str
    """The version in which clients without a choice of their own read it; "" = none is served."""

    @property
    def is_namespaced(self) -> bool:
        return self.scope == "Namespaced"


class _Named(msgspec.Struct):
    name: str


class _Version(_Named):
    served: bool = False


class _Names(msgspec.Struct):
    kind: str


class _Spec(msgspec.Struct):
    names: _Names
    scope: str
    versions: list[_Version]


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
    served = sorted(each.name for each in spec.versions if each.served)
    preferred = max(served, key=_priority, default="")
    return Definition(found.metadata.name, spec.names.kind, spec.scope, versions, stored, preferred)


def _priority(version: str) -> tuple[int, int, int]:
    """Source: k8s.io/apimachinery, CompareKubeAwareVersionStrings."""
    if not (match := VERSION.fullmatch(version)):
        return 0, 0, 0
    return {"alpha": 1, "beta": 2, None: 3}[match[2]], int(match[1]), int(match[3] or 0)
