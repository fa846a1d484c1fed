"""Reads one object as the API server has stored it, and decides whether a search compares it."""

from __future__ import annotations

from contextlib import suppress
from functools import lru_cache
from typing import Any, Final, NamedTuple
from urllib.parse import quote

import msgspec

from conclave.cluster.kubernetes.objects import LEADER
from conclave.tools.explore.objects.helm import release_prefix
from conclave.tools.explore.objects.kinds import (
    CLAIM,
    CORE,
    DEFINITION,
    JOB,
    POD,
    SERVICE,
    STATEFUL_SET,
    GroupKind,
    group_kind_of,
)

STORES_JSON: Final = "--storage-media-type=application/json"
"""With this flag of the API server, one watch of etcd shows all objects."""
NEVER_COMPARED: Final = frozenset(
    {
        GroupKind(CORE, "Event"),
        GroupKind("events.k8s.io", "Event"),
        GroupKind("coordination.k8s.io", "Lease"),
        GroupKind("networking.k8s.io", "IPAddress"),
        GroupKind(CORE, "RangeAllocation"),
    }
)
OF_KUBERNETES: Final = frozenset(
    {"kube-apiserver", "kube-controller-manager", "kube-scheduler", "conclave"}
)
"""Field managers. The last one is that of the fake nodes."""
OWNED: Final = frozenset({POD, GroupKind("apps", "ReplicaSet"), JOB})
PREFIX_MAX: Final = 58
SUFFIX_LENGTH: Final = 5
"""The API server cuts `generateName`, and adds this many random characters."""


class Stored(NamedTuple):
    """One object."""

    kind: GroupKind
    namespace: str
    name: str
    uid: str
    prefix: str
    """The part of a generated name that is not random; "" = the name is not generated."""
    address: str
    """The IP address of a service or a pod. A pod with `hostNetwork` has none of its own."""
    text: str
    """Its JSON."""
    is_compared: bool
    """False = only if it is in the other run too: a controller may annotate a namespace there."""
    is_of_kubernetes: bool = False
    """Only Kubernetes has written it so far."""
    conditions: tuple[tuple[str, bool], ...] = ()
    """The type of each condition, and whether it is true."""

    @property
    def document(self) -> dict[str, Any]:
        """Its JSON as values."""
        return msgspec.json.decode(self.text, type=dict[str, Any])

    @property
    def finalizers(self) -> list[str]:
        """Its `metadata.finalizers`."""
        return list(self.document["metadata"].get("finalizers") or ())

    def path(self, resource: str) -> str:
        """Return its path on the API server. `resource` is the plural of its kind."""
        version = self.document["apiVersion"]
        root = "api" if self.kind.group == CORE else "apis"
        scope = f"/namespaces/{self.namespace}" if self.namespace else ""
        return quote(f"/{root}/{version}{scope}/{resource}/{self.name}")

    @property
    def is_definition(self) -> bool:
        """Whether it is a CustomResourceDefinition."""
        return self.kind == DEFINITION


@lru_cache(maxsize=8_192)
def read_stored(value: bytes) -> Stored | None:
    """Return the object in a value of etcd; None = it has none, or one that changes with time."""
    with suppress(ValueError, LookupError, TypeError, AttributeError, RecursionError):
        document = msgspec.json.decode(value)
        kind, metadata = group_kind_of(document), document["metadata"]
        if kind in NEVER_COMPARED or LEADER in (metadata.get("annotations") or ()):
            return None
        name, prefix = metadata["name"], metadata.get("generateName", "")[:PREFIX_MAX]
        is_generated = name.startswith(prefix) and len(name) == len(prefix) + SUFFIX_LENGTH
        return Stored(
            kind=kind,
            namespace=metadata.get("namespace", ""),
            name=name,
            uid=metadata.get("uid", ""),
            prefix=release_prefix(kind, name) or (prefix if is_generated else ""),
            address=_address_of(kind, document),
            text=value.decode(),
            is_compared=_is_compared(kind, metadata),
            is_of_kubernetes=_is_of_kubernetes(metadata),
            conditions=_conditions_of(document),
        )
    return None


def _is_compared(kind: GroupKind, metadata: dict[str, Any]) -> bool:
    """An object that only Kubernetes has written follows from its owner. The pods and claims of a
    stateful set count nevertheless, because operators delete them. So do orphans."""
    owners = {group_kind_of(each) for each in metadata.get("ownerReferences") or ()}
    is_stateful = kind == CLAIM or (kind == POD and STATEFUL_SET in owners)
    is_orphan = kind in OWNED and not owners
    return is_stateful or is_orphan or not _is_of_kubernetes(metadata)


def _is_of_kubernetes(metadata: dict[str, Any]) -> bool:
    managers = {each.get("manager") for each in metadata.get("managedFields") or ()}
    return bool(managers) and managers <= OF_KUBERNETES


def _conditions_of(document: dict[str, Any]) -> tuple[tuple[str, bool], ...]:
    with suppress(LookupError, TypeError):  # a schema may allow any status
        listed = document["status"]["conditions"]
        return tuple((str(each["type"]), each["status"] == "True") for each in listed)
    return ()


def _address_of(kind: GroupKind, document: dict[str, Any]) -> str:
    if kind == POD and document.get("spec", {}).get("hostNetwork"):
        return ""
    part, key = {SERVICE: ("spec", "clusterIP"), POD: ("status", "podIP")}.get(kind, ("", ""))
    return str(document.get(part, {}).get(key, ""))
