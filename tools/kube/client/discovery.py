"""API discovery: asks the API server which resources it serves, and at which paths.

    resource = await Discovery(client).find("apps/v1", "Deployment")
    resource.collection("shop")   # /apis/apps/v1/namespaces/shop/deployments

`Discovery` reads one API version at a time. `paths_in` reads the aggregated list of all groups.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final, NamedTuple
from urllib.parse import quote

from conclave.tools.kube.client import Document
from conclave.tools.kube.client.client import KubeClient

DISCOVERY: Final = ",".join(
    f"application/json;g=apidiscovery.k8s.io;v={version};as=APIGroupDiscoveryList"
    for version in ("v2", "v2beta1")
)
"""The Accept header that asks /apis for all resources at once, as the garbage collector does."""


class Resource(NamedTuple):
    """The resource that holds the objects of one kind."""

    api_version: str
    plural: str
    is_namespaced: bool

    def collection(self, namespace: str | None = None) -> str:
        """Return the path of the objects in a namespace; None = in the whole cluster."""
        scope = "" if namespace is None else f"/namespaces/{quote(namespace, safe='')}"
        return f"{_version_path(self.api_version)}{scope}/{quote(self.plural, safe='')}"


class Discovery:
    """Caches the resources of one API server. An unknown kind is looked up again each time."""

    def __init__(self, client: KubeClient) -> None:
        self._client = client
        self._resources: dict[tuple[str, str], Resource] = {}

    async def find(self, api_version: str, kind: str) -> Resource | None:
        """Return the resource of a kind; None = the API version lacks this kind.

        Raises:
            Refused: with status 404 if the API server lacks the whole API version.
            Unavailable: the API server did not respond.
        """
        if (api_version, kind) not in self._resources:
            listed = await self._client.get(_version_path(api_version))
            for each in listed.get("resources") or ():
                if "/" not in each["name"]:  # a subresource has the kind of its parent
                    resource = Resource(api_version, each["name"], bool(each.get("namespaced")))
                    self._resources[api_version, each["kind"]] = resource
        return self._resources.get((api_version, kind))


def paths_in(discovery: Document) -> Iterator[str]:
    """Yield the path of each resource in the API server's response to `DISCOVERY`."""
    for group in discovery.get("items") or ():
        for version in group.get("versions") or ():
            for each in version.get("resources") or ():
                yield f"/apis/{group['metadata']['name']}/{version['version']}/{each['resource']}"


def _version_path(api_version: str) -> str:
    return quote(f"/apis/{api_version}" if "/" in api_version else f"/api/{api_version}")
