"""The workloads that can have a stand-in, and the pods that their controllers create. Pure."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from conclave.tools.kube.client import Document

KINDS: Final = ("Deployment", "StatefulSet", "DaemonSet")
"""If workloads of several kinds have one name, the first is meant."""
REVISION: Final = "local"
"""In the names of the pods that `install` creates, instead of a hash."""
FROM_TEMPLATE: Final = ("labels", "annotations", "finalizers")
"""A controller copies no other metadata of a template to its pods."""


def template_metadata(workload: Document) -> Document:
    """Return the metadata that the pods get from their template."""
    metadata = workload["spec"]["template"].get("metadata") or {}
    return {key: metadata[key] for key in FROM_TEMPLATE if metadata.get(key)}


def pod_name(workload: Document, replica: int) -> str:
    """Return the name of a StatefulSet's pod, or one for a missing pod. Replicas count from 1."""
    number = replica
    if workload["kind"] == "StatefulSet":
        number += workload["spec"].get("ordinals", {}).get("start", 0) - 1
    return f"{workload['metadata']['name']}-{number}"


def find_pod(workload: Document, replica: int, pods: Iterable[Document]) -> Document | None:
    """Return the pod of a replica, among the pods of its namespace."""
    own = [each for each in pods if _belongs_to(each["metadata"], workload)]
    if workload["kind"] == "StatefulSet":
        name = pod_name(workload, replica)
        return next((each for each in own if each["metadata"]["name"] == name), None)
    # The pods that `install` has named come first, also while others replace them.
    named = f"{workload['metadata']['name']}-{REVISION}-"
    own.sort(key=lambda each: not each["metadata"]["name"].startswith(named))
    return own[replica - 1] if replica <= len(own) else None


def pod_spec(workload: Document, name: str) -> Document:
    """Return the spec of a pod. A StatefulSet's controller adds claims and the host name."""
    spec: Document = workload["spec"]["template"]["spec"]
    if workload["kind"] != "StatefulSet":
        return spec
    volumes = {each["name"]: each for each in spec.get("volumes") or ()}
    for template in workload["spec"].get("volumeClaimTemplates") or ():
        volume = template["metadata"]["name"]
        claim = {"claimName": f"{volume}-{name}"}
        volumes[volume] = {"name": volume, "persistentVolumeClaim": claim}
    names = {"hostname": name, "subdomain": workload["spec"].get("serviceName", "")}
    return spec | names | {"volumes": list(volumes.values())}


def _belongs_to(pod: Document, workload: Document) -> bool:
    owner = workload["kind"], workload["metadata"]["name"]
    if workload["kind"] == "Deployment":
        revision = (pod.get("labels") or {}).get("pod-template-hash")
        owner = "ReplicaSet", f"{workload['metadata']['name']}-{revision}"
    owners = [(each["kind"], each["name"]) for each in pod.get("ownerReferences") or ()]
    return owner in owners and "deletionTimestamp" not in pod
