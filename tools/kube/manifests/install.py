"""Applies prepared manifests to a cluster's control plane.

No service runs before `setup` has ended. Until then, the API server ignores a webhook that is down.
"""

from __future__ import annotations

import asyncio
import re
import time
from collections.abc import Awaitable, Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress
from functools import partial
from http import HTTPStatus
from pathlib import Path
from typing import Final
from urllib.parse import quote

from conclave.cluster.client.client import ClusterClient
from conclave.cluster.model.errors import ClusterError
from conclave.tools.kube.api import conditions_of
from conclave.tools.kube.client import Document
from conclave.tools.kube.client.client import MERGE, KubeClient
from conclave.tools.kube.client.discovery import Discovery, Resource
from conclave.tools.kube.control_plane.address import own_server
from conclave.tools.kube.control_plane.files import PlaneFiles
from conclave.tools.kube.errors import BadManifest, Refused
from conclave.tools.kube.manifests.certificates import GROUP
from conclave.tools.kube.manifests.documents import DEFINITION, kind_of, of_kind, title_of
from conclave.tools.kube.manifests.pods import children_of
from conclave.tools.kube.manifests.prepare import Manifests
from conclave.tools.kube.manifests.webhooks import ADMISSION

MANAGER: Final = "fieldManager=conclave-install"
"""A search would take the objects of the manager `conclave` for those of the fake nodes."""
OF_SERVER: Final = frozenset({"namespace", "resourceVersion", "uid", "managedFields"})
"""Metadata that is not sent. The path has the namespace, if the kind needs one."""
WEBHOOK_FAILED: Final = re.compile("(calling|conversion) webhook")
"""Matches in `failed calling webhook "check.example.com"`."""
UNKNOWN_FIELD: Final = re.compile(r'unknown field "[^"]*"')
"""Matches `unknown field "spec.size"`."""
SERVED_S: Final = 60.0
POLL_S: Final = 0.05


class Installation:
    """The manifests on one control plane. `say` gets notes, and methods raise `ClusterError`."""

    def __init__(
        self, manifests: Manifests, client: ClusterClient, say: Callable[[str], None]
    ) -> None:
        status = client.status()
        self._api = KubeClient(own_server(PlaneFiles(Path(status["directory"])), client.name))
        self._manifests = manifests
        self._discovery = Discovery(self._api)
        self._namespaces = set[str]()
        self._new_webhooks = list[str]()
        self._say = say

    def apply(self) -> None:
        """Apply the objects, and wait until each CRD is served."""
        self._run(self._apply_all)

    def enforce_webhooks(self) -> None:
        """Give the webhooks their own failure policy."""
        self._run(self._enforce_webhooks)

    def remove_webhooks(self) -> None:
        """Keep a control plane usable that outlives the stand-ins."""
        for path in self._new_webhooks if self._manifests.served else ():
            with suppress(ClusterError):
                self._run(partial(self._api.delete, path))
                self._say(f"the webhooks of {path.rpartition('/')[2]} end with their stand-in")

    def _run(self, work: Callable[[], Awaitable[object]]) -> None:
        """Run `work` in a new thread, because the caller's may have an event loop already."""

        async def run() -> None:
            with closing(self._api):
                await work()

        with ThreadPoolExecutor(1) as thread:
            thread.submit(asyncio.run, run()).result()

    async def _apply_all(self) -> None:
        for document in self._manifests.objects:
            try:
                await self._install(document)
            except Refused as error:
                raise BadManifest(
                    f"cannot install {title_of(document)}: {error.message}",
                    hint="create it in a step"
                    if WEBHOOK_FAILED.search(error.message)
                    else "correct the manifest, or delete an earlier object with that name",
                ) from error

    async def _install(self, document: Document) -> None:
        kind, resource = kind_of(document), await self._resource_of(document)
        if resource is None:
            if not kind.endswith(f".{GROUP}"):
                reason = f"the API server has no such kind in {document['apiVersion']}"
                self._say(f"{title_of(document)} is skipped: {reason}")
            return
        if resource.is_namespaced:
            await self._create_namespace(document["metadata"]["namespace"])
        if document in self._manifests.served:
            await self._create_pods(document)
        if kind in ADMISSION:
            lenient = [it | {"failurePolicy": "Ignore"} for it in document.get("webhooks") or ()]
            document = document | {"webhooks": lenient}
        is_new = await self._apply(document)
        if kind in ADMISSION and is_new:
            self._new_webhooks.append(await self._path_of(document))
        elif kind == DEFINITION:
            await self._wait_served(document)

    async def _apply(self, document: Document, validation: str = "Strict") -> bool:
        """Create or update an object. Returns whether it is new."""
        path, options = await self._path_of(document), f"{MANAGER}&fieldValidation={validation}"
        metadata = {key: it for key, it in document["metadata"].items() if key not in OF_SERVER}
        content = document | {"metadata": metadata}
        try:
            if "name" in metadata and await self._find(path):
                await self._api.patch(f"{path}?{options}", content, MERGE)
                return False
            await self._api.create(f"{path.rpartition('/')[0]}?{options}", content)
        except Refused as error:
            if error.status == HTTPStatus.CONFLICT:  # Kubernetes has just created it
                await self._api.patch(f"{path}?{options}", content, MERGE)
                return False
            unknown = UNKNOWN_FIELD.findall(error.message)
            if not unknown or validation != "Strict":
                raise
            self._say(f"{title_of(document)}: the API server drops the {unknown[0]}")
            return await self._apply(document, "Ignore")
        return True

    async def _create_namespace(self, name: str) -> None:
        """Create a namespace, which Helm charts lack, and the ServiceAccount that its pods need."""
        if name not in self._namespaces:
            self._namespaces.add(name)
            accounts = f"/api/v1/namespaces/{quote(str(name), safe='')}/serviceaccounts"
            for path, each in (("/api/v1/namespaces", name), (accounts, "default")):
                with suppress(Refused):  # it exists, or the object's own request will fail
                    await self._api.create(path, {"metadata": {"name": each}})

    async def _create_pods(self, workload: Document) -> None:
        listed = await self._api.get("/api/v1/nodes")
        nodes = [each["metadata"]["name"] for each in listed["items"]]
        with suppress(Refused):  # the workload exists, or its own request will fail
            path = (await self._path_of(workload)).rpartition("/")[0]
            complete = await self._api.create(f"{path}?dryRun=All", workload)
            for child in children_of(complete, nodes):
                await self._api.create((await self._path_of(child)).rpartition("/")[0], child)

    async def _wait_served(self, definition: Document) -> None:
        spec, deadline_s = definition["spec"], time.monotonic() + SERVED_S
        for version in (each["name"] for each in spec["versions"] if each.get("served")):
            kind = {"apiVersion": f"{spec['group']}/{version}", "kind": spec["names"]["kind"]}
            while await self._resource_of(kind) is None:
                stored = await self._api.get(await self._path_of(definition))
                names = conditions_of(stored).get("NamesAccepted", {})
                if names.get("status") == "False" or time.monotonic() > deadline_s:
                    raise BadManifest(
                        f"{title_of(definition)} is not served: {names.get('message', 'timeout')}",
                        hint="check the names of the manifests' CRDs",
                    )
                await asyncio.sleep(POLL_S)

    async def _enforce_webhooks(self) -> None:
        for document in of_kind(self._manifests.objects, *ADMISSION):
            if await self._resource_of(document) is None:
                continue
            path = await self._path_of(document)
            left = {each["name"] for each in (await self._find(path)).get("webhooks") or ()}
            policies = [
                {"name": each["name"], "failurePolicy": each.get("failurePolicy") or "Fail"}
                for each in document.get("webhooks") or ()
                if each["name"] in left
            ]
            if policies:
                await self._api.patch(f"{path}?{MANAGER}", {"webhooks": policies})

    async def _resource_of(self, document: Document) -> Resource | None:
        try:
            return await self._discovery.find(document["apiVersion"], document["kind"])
        except Refused as error:
            if error.status != HTTPStatus.NOT_FOUND:
                raise
            return None

    async def _path_of(self, document: Document) -> str:
        resource, metadata = await self._resource_of(document), document["metadata"]
        assert resource is not None
        namespace = str(metadata["namespace"]) if resource.is_namespaced else None
        return f"{resource.collection(namespace)}/{quote(metadata.get('name', ''), safe='')}"

    async def _find(self, path: str) -> Document:
        """Return {} if nothing is at the path."""
        try:
            return await self._api.get(path)
        except Refused as error:
            if error.status != HTTPStatus.NOT_FOUND:
                raise
            return {}
