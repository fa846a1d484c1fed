"""Provisions volumes for fake nodes: a default storage class, and a volume for each of its claims.

The volumes hold no data. The controller manager annotates a new claim with our provisioner, this
module creates the volume, and the controller manager binds the two. After the claim is deleted,
the volume becomes Released, and this module deletes it if its reclaim policy is Delete.

The volumes name a CSI driver that does not exist. For one with a `hostPath`, the controller manager
could delete that path on this machine.
"""

from __future__ import annotations

import asyncio
from http import HTTPStatus
from typing import Final

from conclave.tools.kube.client import Document, KubeClient
from conclave.tools.kube.errors import KubeError, Refused
from conclave.tools.kube.fake_behaviour import annotations_of
from conclave.tools.kube.fake_nodes.events import Events
from conclave.tools.kube.fake_nodes.reconciler import REJECTED, Reconciler
from conclave.tools.kube.informer import Backoff

CLASSES: Final = "/apis/storage.k8s.io/v1/storageclasses"
VOLUMES: Final = "/api/v1/persistentvolumes"
PROVISIONER: Final = "fake.conclave"
CLASS_NAME: Final = "standard"
"""As in kind and minikube."""
IS_DEFAULT: Final = "storageclass.kubernetes.io/is-default-class"
ASKS_FOR: Final = "volume.kubernetes.io/storage-provisioner"
MADE_BY: Final = "pv.kubernetes.io/provisioned-by"


class Volumes:
    """The provisioner."""

    def __init__(self, client: KubeClient, events: Events) -> None:
        self._client = client
        self._events = events

    async def add_class(self) -> None:
        """Create the default storage class, unless there is one. Waits for the API server."""
        backoff = Backoff()
        while True:
            try:
                classes = (await self._client.get(CLASSES))["items"] or ()
                if not any(annotations_of(each).get(IS_DEFAULT) == "true" for each in classes):
                    metadata = {"name": CLASS_NAME, "annotations": {IS_DEFAULT: "true"}}
                    await self._create(CLASSES, {"metadata": metadata, "provisioner": PROVISIONER})
                return
            except KubeError as error:
                self._events.on_failure(error)
                if isinstance(error, Refused) and error.status in REJECTED:
                    return
                await backoff.wait()

    async def run(self) -> None:
        """Create and delete volumes, forever."""
        claims = Reconciler("PersistentVolumeClaim", self._provision, self._events)
        volumes = Reconciler("PersistentVolume", self._reclaim, self._events)
        await asyncio.gather(claims.run(self._client), volumes.run(self._client))

    async def _provision(self, claim: Document) -> None:
        spec, metadata = claim["spec"], claim["metadata"]
        is_ours = annotations_of(claim).get(ASKS_FOR) == PROVISIONER
        if not is_ours or spec.get("volumeName") or metadata.get("deletionTimestamp"):
            return
        if spec.get("selector"):
            message = "a claim with a selector binds only to a volume that exists"
            await self._events.warn("PersistentVolumeClaim", claim, "ProvisioningFailed", message)
            return
        storage_class = await self._client.get(f"{CLASSES}/{spec['storageClassName']}")
        await self._create(VOLUMES, volume_for(claim, storage_class))

    async def _reclaim(self, volume: Document) -> None:
        metadata = volume["metadata"]
        if (
            annotations_of(volume).get(MADE_BY) == PROVISIONER
            and volume["status"].get("phase") == "Released"
            and volume["spec"].get("persistentVolumeReclaimPolicy") == "Delete"
            and not metadata.get("deletionTimestamp")
        ):
            same = {key: metadata[key] for key in ("uid", "resourceVersion")}
            await self._client.delete(f"{VOLUMES}/{metadata['name']}", preconditions=same)

    async def _create(self, path: str, content: Document) -> None:
        """Create an object, unless one has its name."""
        try:
            await self._client.create(path, content)
        except Refused as error:
            if error.status != HTTPStatus.CONFLICT:
                raise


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
            "storageClassName": spec["storageClassName"],
            "persistentVolumeReclaimPolicy": storage_class.get("reclaimPolicy", "Delete"),
            "claimRef": {"apiVersion": "v1", "kind": "PersistentVolumeClaim", **owner},
            "csi": {"driver": PROVISIONER, "volumeHandle": name},
        },
    }
