"""Writes objects through the API server, as a user does. The requests are not traced."""

from __future__ import annotations

import asyncio
from http import HTTPStatus
from pathlib import Path
from typing import Final, TypeAlias
from urllib.parse import quote

from conclave.tools.kube.client import Document
from conclave.tools.kube.client.client import MERGE, KubeClient
from conclave.tools.kube.client.discovery import Discovery
from conclave.tools.kube.client.kubeconfig import load_kubeconfig
from conclave.tools.kube.errors import Refused

AS_USER: Final = "?fieldManager=kubectl-explore"
"""An object that only `conclave` has written would count as one of the fake nodes."""
JSON_PATCH: Final = "application/json-patch+json"
Content: TypeAlias = Document | list[Document]


class User:
    """Writes the objects that documents name by version, kind and metadata. Raises `KubeError`."""

    def __init__(self, kubeconfig: Path) -> None:
        self._kubeconfig = kubeconfig
        self._discovery: Discovery | None = None
        self._api: KubeClient | None = None
        self._runner = asyncio.Runner(loop_factory=asyncio.new_event_loop)

    def close(self) -> None:
        """Close the connection, which stays open between requests."""
        if self._api:
            self._api.close()
        self._runner.close()

    def create(self, document: Document) -> None:
        """Create an object."""
        self.request("POST", self._collection(document) + AS_USER, document)

    def patch(self, document: Document, patch: Content) -> Document:
        """Apply a merge patch, or a list as a JSON patch. Returns the stored object."""
        kind = JSON_PATCH if isinstance(patch, list) else MERGE
        return self.request("PATCH", self._path(document) + AS_USER, patch, kind)

    def observe_generation(self, workload: Document) -> None:
        """Let a workload's status say that its controller has seen its generation."""
        status = {"observedGeneration": workload["metadata"]["generation"]}
        self.request("PATCH", f"{self._path(workload)}/status", {"status": status}, MERGE)

    def delete(self, document: Document) -> None:
        """Begin to delete an object. The garbage collector then deletes those that it owns."""
        self.request("DELETE", self._path(document), {"propagationPolicy": "Background"})

    def request(
        self, method: str, path: str, content: Content | None = None, kind: str = "application/json"
    ) -> Document:
        """As `KubeClient.request`."""
        return self._runner.run(self._client().request(method, path, content, kind))

    def _path(self, document: Document) -> str:
        return f"{self._collection(document)}/{quote(document['metadata']['name'], safe='')}"

    def _collection(self, document: Document) -> str:
        version, kind = document["apiVersion"], document["kind"]
        self._discovery = self._discovery or Discovery(self._client())
        resource = self._runner.run(self._discovery.find(version, kind))
        if resource is None:
            raise Refused(HTTPStatus.NOT_FOUND, f"{version} does not serve the kind {kind}")
        return resource.collection(document["metadata"].get("namespace") or None)

    def _client(self) -> KubeClient:
        self._api = self._api or KubeClient(load_kubeconfig(self._kubeconfig))
        return self._api
