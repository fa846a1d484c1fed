"""Reads the pod of a stand-in from the API server: its fields, its token and its references."""

from __future__ import annotations

import asyncio
import json
import os
import re
import time
from base64 import b64decode
from collections.abc import Awaitable, Callable, Iterator
from dataclasses import dataclass, field, replace
from datetime import datetime
from fractions import Fraction
from functools import partial
from http import HTTPStatus
from math import ceil
from typing import Final
from urllib.parse import quote

from conclave.tools.kube.client import Document
from conclave.tools.kube.client.client import KubeClient
from conclave.tools.kube.control_plane.kubeconfig_file import HOST
from conclave.tools.kube.errors import BadManifest, Refused, Unavailable
from conclave.tools.kube.fake_nodes.references import first_missing, of_environment, of_volumes
from conclave.tools.kube.stand_in import workload
from conclave.tools.kube.stand_in.container import Container, container_of_pod, find_container

REFERENCES_S: Final = 10.0
"""Another service may still have to create a Secret that the pod needs."""
SCHEDULED_S: Final = 5.0
"""For this long after the creation of a workload, a stand-in waits for its pod's address."""
POLL_S: Final = 0.2
HOST_NAME_MAX: Final = 63
TOKEN_S: Final = 365 * 24 * 3_600
KINDS: Final = {
    **dict.fromkeys(("secret", "secretRef", "secretKeyRef"), "secrets"),
    **dict.fromkeys(("configMap", "configMapRef", "configMapKeyRef"), "configmaps"),
}
"""The fields that refer to an object, each with its resource."""
UNITS: Final = {
    "m": Fraction(1, 1000),
    **{unit: Fraction(1000**power) for power, unit in enumerate("kMGTPE", 1)},
    **{f"{unit}i": Fraction(1024**power) for power, unit in enumerate("KMGTPE", 1)},
}


@dataclass(slots=True)
class Pod:
    """A workload's template, with the identity of one of its pods."""

    container: Container
    metadata: Document
    node: str
    objects: dict[str, Document] = field(default_factory=dict)
    """The Secrets, ConfigMaps and claims that exist, by paths such as `secrets/NAME`."""
    tokens: dict[str, str] = field(default_factory=dict)
    """The ServiceAccount's tokens by their audience; "" = the API server."""
    automounts: bool = True
    """It gets its token without a volume of its own."""
    services: list[Document] = field(default_factory=list)
    """The Services that a kubelet would announce in variables, except the API server's."""
    address: str = HOST
    """Its IP address; loopback = it has none."""

    @property
    def account(self) -> str:
        """The name of its ServiceAccount."""
        return str(self.container.template["spec"].get("serviceAccountName") or "default")

    @property
    def host_name(self) -> str:
        """The name that the program sees for its machine."""
        name = self.container.template["spec"].get("hostname") or self.metadata["name"]
        return str(name[:HOST_NAME_MAX].rstrip("-."))

    @property
    def namespace_path(self) -> str:
        """The API path of its namespace."""
        return f"/api/v1/namespaces/{self.container.namespace}"

    def volume_sources(self) -> list[Document]:
        """Return the sources of all mounted volumes."""
        return [each for _, volume in self.container.mounts() for each in sources_of(volume)]

    def data(self, source: Document) -> dict[str, bytes]:
        """Return the data of the Secret or ConfigMap that a source refers to; {} = it is absent."""
        path = object_path(source)
        found = self.objects.get(path, {})
        decode = b64decode if path.startswith("secrets/") else str.encode
        binary = {key: b64decode(it or "") for key, it in (found.get("binaryData") or {}).items()}
        return binary | {key: decode(it or "") for key, it in (found.get("data") or {}).items()}

    def downward(self, source: Document) -> str:
        """Return the value of a `fieldRef` or a `resourceFieldRef`."""
        if "resourceFieldRef" in source:
            return self._resource(source["resourceFieldRef"])
        path, _, key = source["fieldRef"]["fieldPath"].removesuffix("']").partition("['")
        if path.startswith("status."):  # the IP address of the pod, or of its node
            return self.address if path.startswith("status.podIP") else HOST
        if path.startswith("spec."):
            return self.node if path == "spec.nodeName" else self.account
        value = self.metadata.get(path.removeprefix("metadata.")) or {}
        if isinstance(value, str):
            return value
        if key:
            return str(value.get(key, ""))
        return "\n".join(f"{name}={json.dumps(text)}" for name, text in sorted(value.items()))

    def _resource(self, reference: Document) -> str:
        """A missing limit is the machine's capacity, and a missing request is the limit."""
        bound, _, name = reference["resource"].partition(".")
        resources = self.container.spec.get("resources") or {}
        memory = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE")
        capacity = {"cpu": os.cpu_count(), "memory": memory} if bound == "limits" else {}
        amounts = capacity | resources.get("limits", {}) | resources.get(bound, {})
        divisor = _quantity(reference.get("divisor", "1")) or 1
        return str(ceil(_quantity(str(amounts.get(name, 0))) / divisor))


def sources_of(volume: Document) -> list[Document]:
    """Return the parts of a projected volume, or any other volume as its only part."""
    return list(volume["projected"].get("sources") or ()) if "projected" in volume else [volume]


def reference_in(source: Document) -> Document:
    """Return the field of a source that refers to a Secret or ConfigMap; {} = it has none."""
    return next((source[key] for key in KINDS if key in source), {})


def object_path(source: Document) -> str:
    """Return `secrets/NAME` or `configmaps/NAME`; "" = the source refers to no object."""
    name = reference_in(source).get("secretName") or reference_in(source).get("name")
    return next((f"{KINDS[key]}/{name}" for key in KINDS if key in source), "")


async def read_pod(client: KubeClient, reference: str, replica: int) -> Pod:
    """Return the pod of a replica, once the objects that it needs exist. Replicas count from 1.

    Raises:
        KubeError: the workload or such an object is missing, or the API server does not respond.
    """
    return await _read(client, reference, partial(_identify, client, reference, replica))


async def read_running_pod(client: KubeClient, namespace: str, name: str, container: str) -> Pod:
    """As `read_pod`, for a pod that a fake node has started."""

    async def identify() -> Pod:
        found = await client.get(f"/api/v1/namespaces/{namespace}/pods/{name}")
        node, address = found["spec"]["nodeName"], found["status"].get("podIP", HOST)
        own = container_of_pod("Pod", found, container)
        return Pod(own, found["metadata"], node, address=address)

    return await _read(client, name, identify)


def bare_pod(name: str, token: str) -> Pod:
    """Return the pod of a program that only joins the pods' network. It is not an object."""
    metadata = {"name": name, "namespace": "default"}
    found = {"metadata": metadata, "spec": {"containers": [{"name": name}]}}
    return Pod(container_of_pod("Service", found, name), metadata, "", tokens={"": token})


async def _read(client: KubeClient, reference: str, identify: Callable[[], Awaitable[Pod]]) -> Pod:
    deadline_s = time.monotonic() + REFERENCES_S
    while True:
        is_last = time.monotonic() > deadline_s
        try:
            pod = await identify()
            missing = await _read_objects(client, pod)
            if not missing and (is_last or not _is_being_scheduled(pod)):
                await _request_tokens(client, pod)
                await _read_services(client, pod)
                return pod
            if is_last:
                raise BadManifest(
                    f"the pod of {reference} cannot start: {missing}",
                    hint="create it in 'setup'; the manifests' Jobs and init containers do not run",
                )
        except (Refused, Unavailable):
            if is_last:
                raise
        await asyncio.sleep(POLL_S)


async def _identify(client: KubeClient, reference: str, replica: int) -> Pod:
    container = find_container(reference, await _workloads(client))
    owner, namespace = container.workload, container.namespace
    listed = await client.get(f"/api/v1/namespaces/{namespace}/pods")
    found = workload.find_pod(owner, replica, listed["items"])
    if found is None:
        name = workload.pod_name(owner, replica)
        found = {"metadata": {"name": name, "namespace": namespace}, "spec": {}}
    metadata = found["metadata"]
    # After a change of the template, the pod may still be one of the earlier revision.
    for key in ("labels", "annotations"):
        metadata[key] = metadata.get(key, {}) | workload.template_metadata(owner).get(key, {})
    template = container.template | {"spec": workload.pod_spec(owner, metadata["name"])}
    own = replace(container, workload=owner | {"spec": owner["spec"] | {"template": template}})
    address = found.get("status", {}).get("podIP", HOST)
    return Pod(own, metadata, found["spec"].get("nodeName", ""), address=address)


async def _workloads(client: KubeClient) -> list[Document]:
    found = []
    for kind in workload.KINDS:
        listed = await client.get(f"/apis/apps/v1/{kind.lower()}s")
        found += [each | {"kind": kind} for each in listed["items"]]  # a list omits the kind
    return found


def _is_being_scheduled(pod: Pod) -> bool:
    """A pod may never get a node, for instance because of its node selector."""
    created = datetime.fromisoformat(pod.container.workload["metadata"]["creationTimestamp"])
    return pod.address == HOST and time.time() < created.timestamp() + SCHEDULED_S


async def _read_objects(client: KubeClient, pod: Pod) -> str:
    """Fill `objects`. Returns what is missing."""
    spec = pod.container.spec
    paths = {*map(object_path, (*pod.volume_sources(), *_variable_sources(spec)))} - {""}
    for source in pod.volume_sources():
        if claim := source.get("persistentVolumeClaim"):
            paths.add(f"persistentvolumeclaims/{quote(claim['claimName'], safe='')}")
    for path in paths:
        try:
            pod.objects[path] = await client.get(f"{pod.namespace_path}/{path}")
        except Refused as error:
            if error.status != HTTPStatus.NOT_FOUND:
                raise
    alone = pod.container.template["spec"] | {"containers": [spec], "initContainers": []}
    needed = *of_environment(spec), *of_volumes({"metadata": pod.metadata, "spec": alone})
    return first_missing((it for it in needed if it.kind != "persistentvolumeclaim"), pod.objects)


def _variable_sources(spec: Document) -> Iterator[Document]:
    yield from spec.get("envFrom") or ()
    yield from (each.get("valueFrom") or {} for each in spec.get("env") or ())


async def _request_tokens(client: KubeClient, pod: Pod) -> None:
    path = f"{pod.namespace_path}/serviceaccounts/{pod.account}"
    settings = await client.get(path) | pod.container.template["spec"]
    pod.automounts = settings.get("automountServiceAccountToken", True)
    wanted = (it.get("serviceAccountToken", {}).get("audience", "") for it in pod.volume_sources())
    for audience in {"", *wanted}:
        spec = {"audiences": [audience] if audience else [], "expirationSeconds": TOKEN_S}
        response = await client.create(f"{path}/token", {"spec": spec})
        pod.tokens[audience] = response["status"]["token"]


async def _read_services(client: KubeClient, pod: Pod) -> None:
    if pod.container.template["spec"].get("enableServiceLinks", True):
        listed = await client.get(f"{pod.namespace_path}/services")
        pod.services = [it for it in listed["items"] if it["metadata"]["name"] != "kubernetes"]


def _quantity(text: str) -> Fraction:
    number = re.sub("[A-Za-z]+$", "", text)
    return Fraction(number) * UNITS.get(text.removeprefix(number), Fraction(1))
