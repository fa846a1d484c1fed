"""The PersistentVolumes of a namespace's claims.

A volume that still exists is never overwritten. Someone may have changed its reclaim policy to save
the data, and Kubernetes binds a Released volume again when a claim with the same UID returns.

Source: kubernetes pkg/controller/volume/persistentvolume/pv_controller.go (syncVolume).
"""

from __future__ import annotations

from typing import NamedTuple

from conclave.cluster.keys.objects.review import waiting_hint
from conclave.cluster.kubernetes.document import document_of, field_at
from conclave.cluster.kubernetes.stored import read_stored


class Binding(NamedTuple):
    """A volume's reference to its claim, and its reclaim policy."""

    namespace: str
    name: str
    uid: str
    is_deleted_with_claim: bool


def binding_of(volume: bytes) -> Binding | None:
    """None = it has no claim, or is encrypted."""
    spec = field_at(document_of(volume), "spec")
    if not (claim := field_at(spec, "claimRef")):
        return None
    namespace, name, uid = (str(field_at(claim, e) or "") for e in ("namespace", "name", "uid"))
    policy = field_at(spec, "persistentVolumeReclaimPolicy")
    return Binding(namespace, name, uid, policy in ("Delete", "Recycle"))


def volume_of(claim: bytes) -> str:
    """The name of a claim's volume; "" = it has none."""
    return str(field_at(document_of(claim), "spec", "volumeName") or "")


def refusal(claim_uid: str, volume: bytes) -> tuple[str, str] | None:
    """Why a claim cannot have an existing volume, and what to do; None = it can."""
    if (stored := read_stored(volume)) is None:
        return None
    if stored.deleted_s is not None:
        return f"its volume {stored.name} is being deleted now", waiting_hint(stored)
    if (bound := binding_of(volume)) and bound.uid != claim_uid:
        return (
            f"its volume {stored.name} now belongs to the claim {bound.namespace}/{bound.name}",
            "use that claim; or delete it, and remove the volume's spec.claimRef",
        )
    return None
