"""Keeps aggregated APIs that no program serves from blocking the deletion of namespaces.

The pod behind such an `APIService` is fake, so its API never becomes available. The namespace
controller empties a namespace, but does not remove it while any API might have objects in it. An
API without a program has none. So this module takes the controller's last step.

A service of type ExternalName may lead to a program on this machine. Namespaces wait for its API.
"""

from __future__ import annotations

import re
from http import HTTPStatus
from typing import Final

from conclave.tools.kube.api import condition_status, conditions_of
from conclave.tools.kube.client import Document
from conclave.tools.kube.client.client import KubeClient
from conclave.tools.kube.errors import Refused
from conclave.tools.kube.fake_nodes.events import Events
from conclave.tools.kube.fake_nodes.reconciler import Later, Reconciler

DISCOVERY_FAILURE: Final = "NamespaceDeletionDiscoveryFailure"
FAILING: Final = re.compile(r"(\d+) failing")
"""The number of APIs in the message of that condition."""
FINALIZER: Final = "kubernetes"
POLL_S: Final = 1.0


class ApiServices:
    """Warns about each unavailable aggregated API, and removes the namespaces that it blocks."""

    def __init__(self, client: KubeClient, events: Events) -> None:
        self._client = client
        self._events = events
        self._apis = Reconciler("APIService", self._warn, events)
        self.reconcilers = (self._apis, Reconciler("Namespace", self._finish, events))

    async def _warn(self, api: Document) -> None:
        is_down = condition_status(api, "Available") == "False"
        if is_down and api["spec"].get("service") and not await self._may_be_served(api):
            message = (
                f"APIService {api['metadata']['name']} stays unavailable, because fake nodes run "
                "no containers; to serve it from this machine, change its Service to type "
                "ExternalName with externalName localhost"
            )
            await self._events.warn("APIService", api, "NotServed", message)

    async def _finish(self, namespace: Document) -> Later | None:
        holding = {
            kind: each.get("message", "")
            for kind, each in conditions_of(namespace).items()
            if each["status"] == "True"
        }
        finalizers = namespace.get("spec", {}).get("finalizers") or ()
        is_deleted = namespace["metadata"].get("deletionTimestamp")
        if not is_deleted or holding.keys() != {DISCOVERY_FAILURE} or FINALIZER not in finalizers:
            return None
        failure, unserved = holding[DISCOVERY_FAILURE], 0
        for api in [each for each in self._apis.cache.objects.values() if is_named(each, failure)]:
            if await self._may_be_served(api):
                message = f"deletion is waiting for APIService {api['metadata']['name']}"
                await self._events.warn("Namespace", namespace, "UnavailableAPI", message)
            else:
                unserved += 1
        if not (failing := FAILING.search(failure)) or int(failing[1]) != unserved:
            return Later(POLL_S, polls=True)
        spec = {"finalizers": [each for each in finalizers if each != FINALIZER]}
        path = f"/api/v1/namespaces/{namespace['metadata']['name']}/finalize"
        await self._client.request("PUT", path, namespace | {"spec": spec})
        return None

    async def _may_be_served(self, api: Document) -> bool:
        service = api["spec"]["service"]
        path = f"/api/v1/namespaces/{service['namespace']}/services/{service['name']}"
        try:
            return bool((await self._client.get(path))["spec"].get("type") == "ExternalName")
        except Refused as error:
            if error.status != HTTPStatus.NOT_FOUND:
                raise
            return False


def is_named(api: Document, message: str) -> bool:
    """Return whether an API is an aggregated one that a message names, as in `GROUP/VERSION: …`."""
    spec = api["spec"]
    return bool(spec.get("service")) and f" {spec.get('group')}/{spec.get('version')}:" in message
