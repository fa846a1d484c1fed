"""Computes the etcd writes that restore saved Kubernetes objects, for `kube_restore`. Pure."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator, Mapping
from typing import Final

from conclave.tools.kube.idle.access import OBJECTS

Objects = Mapping[bytes, bytes]
Changes = dict[bytes, bytes | None]
"""New values by key; None = the key is deleted."""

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
PROTOBUF_UID: Final = re.compile(rb"\x2a\x24([0-9a-f-]{36})")
"""Field 5 of an object's metadata, with its length."""


def changes_to(saved: Objects, found: Objects) -> Changes:
    """Return the writes that turn the found objects into the saved ones. Events are left out."""
    changes: Changes = dict.fromkeys(found.keys() - saved.keys())
    changes |= {key: value for key, value in saved.items() if found.get(key) != value}
    return {key: value for key, value in changes.items() if not key.startswith((*ALIVE, EVENTS))}


def has_deleted(saved: Objects, found: Objects) -> bool:
    """Return whether a saved object is gone. Another one may have its name."""
    return any(
        key not in found or _uid(found[key]) != _uid(value)
        for key, value in changes_to(saved, found).items()
        if value is not None
    )


def _uid(value: bytes) -> object:
    """The UID of a stored object; None = it is unreadable, as with encryption."""
    try:
        return json.loads(value)["metadata"]["uid"]
    except (ValueError, LookupError, TypeError):
        return found[1] if (found := PROTOBUF_UID.search(value)) else None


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
