"""Provisions volumes for fake nodes: a default storage class, and a volume for each of its claims.

The volumes hold no data. The controller manager annotates a new claim with our provisioner, this
module creates the volume, and the controller manager binds the two. After the claim is deleted,
the volume becomes Released, and this module deletes it if its reclaim policy is Delete.

A claim that asks for more gets it at once, in its volume and in its status.

The volumes name a CSI driver that does not exist. For one with a `hostPath`, the controller manager
could delete that path on this machine.
"""

from __future__ import annotations

from http import HTTPStatus
from typing import Final

from conclave.tools.kube.client import Document
from conclave.tools.kube.client.client import MERGE, KubeClient
from conclave.tools.kube.errors import KubeError, Refused
from conclave.tools.kube.fake_nodes.claim import (
    IS_DEFAULT,
    PROVISIONER,
    asks_for_volume,
    class_of,
    is_default,
    is_provisioned,
    larger_request,
    volume_for,
)
from conclave.tools.kube.fake_nodes.events import Events
from conclave.tools.kube.fake_nodes.reconciler import REJECTED, Reconciler
from conclave.tools.kube.informer import Backoff

CLASSES: Final = "/apis/storage.k8s.io/v1/storageclasses"
VOLUMES: Final = "/api/v1/persistentvolumes"
CLASS_NAME: Final = "standard"
"""As in kind and minikube."""


class Volumes:
    """The provisioner."""

    def __init__(self, client: KubeClient, events: Events) -> None:
        self._client = client
        self._events = events
        self.reconcilers = (
            Reconciler("PersistentVolumeClaim", self._serve, events),
            Reconciler("PersistentVolume", self._reclaim, events),
        )

    async def add_class(self) -> None:
        """Create the default storage class, unless there is one. Waits for the API server."""
        backoff = Backoff()
        while True:
            try:
                await self._add_class()
                return
            except KubeError as error:
                self._events.on_failure(error)
                if isinstance(error, Refused) and error.status in REJECTED:
                    return
                await backoff.wait()

    async def _add_class(self) -> None:
        classes = (await self._client.get(CLASSES))["items"] or ()
        expands = {"allowVolumeExpansion": True}
        if not any(map(is_default, classes)):
            metadata = {"name": CLASS_NAME, "annotations": {IS_DEFAULT[0]: "true"}}
            new = {"metadata": metadata, "provisioner": PROVISIONER}
            await self._create(CLASSES, new | expands)
        for each in classes:  # a stored class may not allow expansion
            is_ours = (each["metadata"]["name"], each["provisioner"]) == (CLASS_NAME, PROVISIONER)
            if is_ours and "allowVolumeExpansion" not in each:
                await self._client.patch(f"{CLASSES}/{CLASS_NAME}", expands, MERGE)

    async def _serve(self, claim: Document) -> None:
        if claim["metadata"].get("deletionTimestamp"):
            return
        if asks_for_volume(claim):
            await self._provision(claim)
        elif claim.get("status", {}).get("phase") == "Bound":
            await self._expand(claim)

    async def _expand(self, claim: Document) -> None:
        size = larger_request(claim, claim["status"])
        if not size:
            return
        metadata, path = claim["metadata"], f"{VOLUMES}/{claim['spec']['volumeName']}"
        volume = await self._client.get(path)
        if not is_provisioned(volume):
            return
        if larger_request(claim, volume["spec"]):
            volume = await self._client.patch(path, {"spec": {"capacity": {"storage": size}}})
        same = {key: metadata[key] for key in ("uid", "resourceVersion")}
        await self._client.patch(
            f"/api/v1/namespaces/{metadata['namespace']}"
            f"/persistentvolumeclaims/{metadata['name']}/status",
            {"metadata": same, "status": {"capacity": volume["spec"]["capacity"]}},
        )

    async def _provision(self, claim: Document) -> None:
        if claim["spec"].get("selector"):
            message = "a claim with a selector can only bind to an existing volume"
            await self._events.warn("PersistentVolumeClaim", claim, "ProvisioningFailed", message)
            return
        storage_class = await self._client.get(f"{CLASSES}/{class_of(claim)}")
        await self._create(VOLUMES, volume_for(claim, storage_class))

    async def _reclaim(self, volume: Document) -> None:
        metadata = volume["metadata"]
        if (
            is_provisioned(volume)
            and volume.get("status", {}).get("phase") == "Released"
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
