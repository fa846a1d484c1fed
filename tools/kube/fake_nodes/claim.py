"""Reads claims and storage classes, and builds the volume for a claim. Pure.

Kubernetes still accepts the annotations from before these objects were stable, and old charts use
them. Each tuple of annotations below has the current spelling first.
"""

from __future__ import annotations

import re
from decimal import Decimal
from typing import Final

from conclave.tools.kube.client import Document
from conclave.tools.kube.fake_behaviour import annotations_of

PROVISIONER: Final = "fake.conclave"
IS_DEFAULT: Final = (
    "storageclass.kubernetes.io/is-default-class",
    "storageclass.beta.kubernetes.io/is-default-class",
)
ASKS_FOR: Final = (
    "volume.kubernetes.io/storage-provisioner",
    "volume.beta.kubernetes.io/storage-provisioner",
)
CLASS: Final = "volume.beta.kubernetes.io/storage-class"
MADE_BY: Final = "pv.kubernetes.io/provisioned-by"
QUANTITY: Final = re.compile(r"(.*?)([KMGTPE]i|[numkMGTPE]?)")
FACTORS: Final = {
    **{f"{prefix}i": Decimal(1024) ** power for power, prefix in enumerate("KMGTPE", 1)},
    **{prefix: Decimal(1000) ** power for power, prefix in enumerate([*"num", "", *"kMGTPE"], -3)},
}


def is_default(storage_class: Document) -> bool:
    """Return whether claims without a class get this one."""
    return any(annotations_of(storage_class).get(key) == "true" for key in IS_DEFAULT)


def class_of(claim: Document) -> str:
    """Return the name of a claim's class; "" = none. As in Kubernetes, the annotation wins."""
    return str(annotations_of(claim).get(CLASS, claim["spec"].get("storageClassName") or ""))


def asks_for_volume(claim: Document) -> bool:
    """Return whether a claim waits for a volume of the fake nodes."""
    is_ours = any(annotations_of(claim).get(key) == PROVISIONER for key in ASKS_FOR)
    return is_ours and bool(class_of(claim)) and not claim["spec"].get("volumeName")


def is_provisioned(volume: Document) -> bool:
    """Return whether the fake nodes have made a volume."""
    return annotations_of(volume).get(MADE_BY) == PROVISIONER


def larger_request(claim: Document, holder: Document) -> str:
    """Return the size that a claim asks for, if it is more than `holder` has; else "".

    Args:
        holder: the status of the claim, or the spec of its volume.
    """
    wanted = str(claim["spec"]["resources"]["requests"]["storage"])
    has = (holder.get("capacity") or {}).get("storage", "0")
    return wanted if _bytes(wanted) > _bytes(has) else ""


def volume_for(claim: Document, storage_class: Document) -> Document:
    """Return a new volume that is reserved for a claim."""
    spec, metadata = claim["spec"], claim["metadata"]
    name = f"pvc-{metadata['uid']}"
    owner = {key: metadata[key] for key in ("namespace", "name", "uid")}
    return {
        "metadata": {"name": name, "annotations": {MADE_BY: PROVISIONER}},
        "spec": {
            "capacity": {"storage": spec["resources"]["requests"]["storage"]},
            "accessModes": spec["accessModes"],
            "volumeMode": spec.get("volumeMode"),
            "volumeAttributesClassName": spec.get("volumeAttributesClassName") or None,
            "storageClassName": class_of(claim),
            "mountOptions": storage_class.get("mountOptions"),
            "persistentVolumeReclaimPolicy": storage_class.get("reclaimPolicy") or "Delete",
            "claimRef": {"apiVersion": "v1", "kind": "PersistentVolumeClaim", **owner},
            "csi": {"driver": PROVISIONER, "volumeHandle": name},
        },
    }


def _bytes(quantity: str) -> Decimal:
    """Read a quantity of Kubernetes, such as `1Gi`, `1500M` or `1e9`."""
    parts = QUANTITY.fullmatch(quantity)
    assert parts is not None  # the suffix may be empty
    return Decimal(parts[1]) * FACTORS[parts[2]]
