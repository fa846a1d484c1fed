"""Finds the secrets, config maps and claims that must exist before a container starts. Pure."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from typing import Final

from conclave.tools.kube.client import Document

ROOT_CA: Final = "kube-root-ca.crt"
"""Pods with a service account mount this config map, but only a controller manager makes it."""

Found = Mapping[str, Document]
"""The objects that exist, by `Reference.path`."""


@dataclass(frozen=True, slots=True)
class Reference:
    """An object in the namespace of a pod, and the keys that it must have."""

    kind: str
    """`secret`, `configmap` or `persistentvolumeclaim`."""
    name: str
    keys: tuple[str, ...] = ()

    @property
    def path(self) -> str:
        """Its place below the namespace."""
        return f"{self.kind}s/{self.name}"


def first_missing(references: Iterable[Reference], found: Found) -> str:
    """Return a message about the first object or key that is missing; "" = all are there."""
    for each in references:
        thing, named = found.get(each.path), f'{each.kind} "{each.name}"'
        if thing is None:
            return f"{named} not found"
        if each.kind == "persistentvolumeclaim" and thing.get("status", {}).get("phase") != "Bound":
            return f"{named} is not bound"
        for key in each.keys:
            if key not in (thing.get("data") or {}) | (thing.get("binaryData") or {}):
                return f"couldn't find key {key} in {named}"
    return ""


def of_environment(container: Document) -> Iterator[Reference]:
    """Yield what the variables of a container need."""
    for each in container.get("envFrom") or ():
        yield from _required("secret", each.get("secretRef"))
        yield from _required("configmap", each.get("configMapRef"))
    for each in container.get("env") or ():
        source = each.get("valueFrom") or {}
        yield from _required("secret", source.get("secretKeyRef"))
        yield from _required("configmap", source.get("configMapKeyRef"))


def of_volumes(pod: Document) -> Iterator[Reference]:
    """Yield what the volumes of a pod need. A kubelet ignores those that no container uses."""
    spec = pod["spec"]
    used = {
        mount["name"]
        for container in (*(spec.get("initContainers") or ()), *spec["containers"])
        for field in ("volumeMounts", "volumeDevices")
        for mount in container.get(field) or ()
    }
    for volume in spec.get("volumes") or ():
        if volume["name"] not in used:
            continue
        for source in (volume, *((volume.get("projected") or {}).get("sources") or ())):
            yield from _required("secret", source.get("secret"))
            if (source.get("configMap") or {}).get("name") != ROOT_CA:
                yield from _required("configmap", source.get("configMap"))
        if claim := volume.get("persistentVolumeClaim"):
            yield Reference("persistentvolumeclaim", claim["claimName"])
        if volume.get("ephemeral") is not None:
            yield Reference("persistentvolumeclaim", f"{pod['metadata']['name']}-{volume['name']}")


def _required(kind: str, source: Document | None) -> Iterator[Reference]:
    if source and not source.get("optional"):
        items = source.get("items") or ()
        keys = tuple(each["key"] for each in (source, *items) if "key" in each)
        yield Reference(kind, source.get("secretName") or source.get("name", ""), keys)
