"""Builds the Kubernetes objects of a fake node: the Node, and the Lease for heartbeats. Pure."""

from __future__ import annotations

from collections.abc import Iterator
from datetime import UTC, datetime
from typing import Any, Final

from conclave.tools.kube.api import condition_status, conditions_of
from conclave.tools.kube.client import Document
from conclave.tools.kube.fake_addresses import KUBELET_PORT, NODE_POOL

NODES: Final = "/api/v1/nodes"
LEASES: Final = "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases"
PREFIX: Final = "fake-"
SYSTEM: Final = "conclave"
LEASE_S: Final = 40
"""Duration of the lease, as in a kubelet. The controller manager ignores it, and considers a node
lost after its own `--node-monitor-grace-period`: by default 50 s, in older versions 40 s."""
RENEW_S: Final = 10.0
"""Time between two renewals of the lease, as in a kubelet."""
REPORT_S: Final = 300.0
"""As a kubelet: the status is sent again after 5 minutes, even if nothing has changed."""
RESOURCES: Final = {
    "cpu": "32",
    "memory": "256Gi",
    "ephemeral-storage": "1Ti",
    "pods": "110",
}
HEALTHY: Final = (
    ("MemoryPressure", "False", "KubeletHasSufficientMemory"),
    ("DiskPressure", "False", "KubeletHasNoDiskPressure"),
    ("PIDPressure", "False", "KubeletHasSufficientPID"),
    ("Ready", "True", "KubeletReady"),
)
FEATURES: Final = ("RestartAllContainersOnContainerExits",)
"""The scheduler gives a pod that needs a feature only to a node that declares it. An API server
before 1.36 drops the field."""
UNREACHABLE: Final = "node.kubernetes.io/unreachable"
DECIDED: Final = frozenset({"True", "False"})
"""Statuses of a condition that a node or a user has set. Kubernetes itself sets `Unknown`."""


def node_names(count: int) -> list[str]:
    """Return the names of all fake nodes."""
    return [f"{PREFIX}{number}" for number in range(1, count + 1)]


def node_address(name: str) -> str:
    """Return the address of a fake node; "" = the name is that of another node."""
    number = name.removeprefix(PREFIX)
    return str(NODE_POOL[int(number)]) if name.startswith(PREFIX) and number.isdecimal() else ""


def time_of(document: Document, field: str) -> datetime | None:
    """Return the time in a field; None = it has none."""
    return datetime.fromisoformat(document[field]) if document.get(field) else None


def timestamp(now: datetime) -> str:
    """Return a time as Kubernetes writes it in most objects."""
    return now.astimezone(UTC).strftime("%Y-%m-%dT%H:%M:%SZ")


def micro_timestamp(now: datetime) -> str:
    """Return a time as Kubernetes writes it in leases."""
    return now.astimezone(UTC).strftime("%Y-%m-%dT%H:%M:%S.%fZ")


def node_object(name: str, version: str, now: datetime) -> Document:
    """Return a new node.

    Args:
        version: of Kubernetes, such as `v1.36.2`.
    """
    labels = {
        "kubernetes.io/hostname": name,
        "kubernetes.io/os": "linux",
        "kubernetes.io/arch": "amd64",
        # A kubelet still sets these, and old charts select nodes by them.
        "beta.kubernetes.io/os": "linux",
        "beta.kubernetes.io/arch": "amd64",
    }
    return {
        "apiVersion": "v1",
        "kind": "Node",
        "metadata": {"name": name, "labels": labels},
        "status": {
            "capacity": RESOURCES,
            "allocatable": RESOURCES,
            "daemonEndpoints": {"kubeletEndpoint": {"Port": KUBELET_PORT}},
            "nodeInfo": _node_info(name, version),
            **node_status(name, None, now),
        },
    }


def node_status(name: str, node: Document | None, now: datetime) -> dict[str, Any]:
    """Return the status that a working node reports. A condition that was set by hand stays.

    Args:
        node: with its present status; None = it is new.
    """
    addresses = [{"type": "InternalIP", "address": node_address(name)}]
    conditions = list(_conditions(node, now))
    return {"conditions": conditions, "addresses": addresses, "declaredFeatures": list(FEATURES)}


def lost_status(now: datetime) -> Document:
    """Return the status that Kubernetes gives a node without heartbeats."""
    unknown = {
        "status": "Unknown",
        "reason": "NodeStatusUnknown",
        "message": "Kubelet stopped posting node status.",
        "lastTransitionTime": timestamp(now),
    }
    return {"conditions": [{"type": kind, **unknown} for kind, _, _ in HEALTHY]}


def _conditions(node: Document | None, now: datetime) -> Iterator[Document]:
    found = conditions_of(node) if node else {}
    for kind, status, reason in HEALTHY:
        healthy = {
            "type": kind,
            "status": status,
            "reason": reason,
            "message": "a fake node, which runs no containers",
            "lastTransitionTime": timestamp(now),
        }
        known = found.get(kind, {}).get("status") in DECIDED
        yield (found[kind] if known else healthy) | {"lastHeartbeatTime": timestamp(now)}


def is_ours(node: Document) -> bool:
    """Return whether a node is a fake node of conclave."""
    name, info = str(node["metadata"]["name"]), node.get("status", {}).get("nodeInfo", {})
    return name.startswith(PREFIX) and info.get("osImage") == SYSTEM


def is_ready(node: Document) -> bool:
    """Return whether Kubernetes considers a node ready."""
    return condition_status(node, "Ready") == "True"


def is_unreachable(node: Document) -> bool:
    """Return whether the controller manager keeps new pods off a node, because it is lost."""
    return any(each["key"] == UNREACHABLE for each in node.get("spec", {}).get("taints") or ())


def must_report(node: Document, now: datetime) -> bool:
    """Return whether the status of a node has to be sent: Kubernetes does not know it, or it is
    old."""
    found = conditions_of(node)
    if any(found.get(kind, {}).get("status") not in DECIDED for kind, _, _ in HEALTHY):
        return True
    sent = time_of(found["Ready"], "lastHeartbeatTime")
    return sent is None or (now - sent).total_seconds() >= REPORT_S


def lease_object(node: Document, now: datetime) -> Document:
    """Return the lease of a node. It is deleted with the node."""
    name = node["metadata"]["name"]
    owner = {"apiVersion": "v1", "kind": "Node", "name": name, "uid": node["metadata"]["uid"]}
    return {
        "apiVersion": "coordination.k8s.io/v1",
        "kind": "Lease",
        "metadata": {"name": name, "ownerReferences": [owner]},
        "spec": {"holderIdentity": name, "leaseDurationSeconds": LEASE_S, **renewal(now)},
    }


def renewal(now: datetime) -> dict[str, str]:
    """Return the part of a lease's `spec` that changes with each renewal."""
    return {"renewTime": micro_timestamp(now)}


def _node_info(name: str, version: str) -> dict[str, str]:
    return {
        "machineID": name,
        "systemUUID": name,
        "bootID": name,
        "kernelVersion": "none",
        "osImage": SYSTEM,
        "containerRuntimeVersion": "fake://1",
        "kubeletVersion": version,
        "kubeProxyVersion": version,
        "operatingSystem": "linux",
        "architecture": "amd64",
    }
