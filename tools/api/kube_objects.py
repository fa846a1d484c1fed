"""Computes the etcd writes that restore saved Kubernetes objects, for `kube_restore`. Pure."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Final

Objects = Mapping[bytes, bytes]
Changes = dict[bytes, bytes | None]
"""New values by key; None = the key is deleted."""

OBJECTS: Final = "/registry/"
EVENTS: Final = b"/registry/events/"
"""Key prefix of Kubernetes events. They expire by etcd leases, so they are never written back."""
ALIVE: Final = tuple(
    f"{OBJECTS}{name}".encode()
    for name in (
        "masterleases/",
        "peerserverleases/",
        "leases/kube-system/apiserver-",
        "leases/kube-node-lease/",
    )
)
"""Prefixes of heartbeat keys, which the API server and the nodes renew. They are not restored."""
LAYERS: Final = (
    ("deployments", "statefulsets", "daemonsets", "cronjobs"),
    ("replicasets", "jobs", "controllers"),
    ("pods", "controllerrevisions", "endpointslices", "persistentvolumeclaims"),
)
"""Kinds of objects in the order of writing: owners before the objects that they own. Otherwise,
controllers would replace a deleted pod, or garbage-collect a restored one. Other kinds go first."""
KEYS_MAX: Final = 100
BYTES_MAX: Final = 1 << 20
"""Limits of one transaction."""


def changes_to(saved: Objects, found: Objects) -> Changes:
    """Return the writes that turn the found objects into the saved ones. Events are left out."""
    changes: Changes = dict.fromkeys(found.keys() - saved.keys())
    changes |= {key: value for key, value in saved.items() if found.get(key) != value}
    return {key: value for key, value in changes.items() if not key.startswith((*ALIVE, EVENTS))}


def newer_events(saved: Objects, found: Objects) -> Changes:
    """Return the deletions of all events that were not saved."""
    return dict.fromkeys(key for key in found.keys() - saved.keys() if key.startswith(EVENTS))


def batches(changed: Changes) -> Iterator[Changes]:
    """Divide changes into transactions, owners first."""
    batch: Changes = {}
    size = 0
    for key in sorted(changed, key=lambda key: (layer(key), key)):
        value = changed[key]
        size += len(value or b"")
        if batch and (len(batch) == KEYS_MAX or size > BYTES_MAX):
            yield batch
            batch, size = {}, len(value or b"")
        batch[key] = value
    if batch:
        yield batch


def layer(key: bytes) -> int:
    """The number of the key's row in `LAYERS`, from 1; 0 = its kind is not listed."""
    kind = key.decode(errors="replace").removeprefix(OBJECTS).partition("/")[0]
    return next((number for number, kinds in enumerate(LAYERS, 1) if kind in kinds), 0)
