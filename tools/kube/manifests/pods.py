"""Gives the pods of a workload with a stand-in the same names in every job and search. Pure.

Operators read their own pod, so its name is a part of requests and of run names. Kubernetes adopts
pods and a ReplicaSet that exist before their owner.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from conclave.tools.kube.client import Document
from conclave.tools.kube.stand_in.workload import REVISION, template_metadata

GENERATION: Final = "deprecated.daemonset.template.generation"


def children_of(workload: Document, nodes: Sequence[str]) -> list[Document]:
    """Return the objects to create before a workload, in their order."""
    match workload["kind"]:
        case "Deployment":
            return _of_deployment(workload)
        case "DaemonSet":
            return _of_daemon_set(workload, nodes)
        case _:  # the pods of a StatefulSet always have the same names
            return []


def _of_deployment(deployment: Document) -> list[Document]:
    replicas = deployment["spec"]["replicas"]
    template, label = deployment["spec"]["template"], {"pod-template-hash": REVISION}
    labels = template["metadata"]["labels"] | label
    replica_set = {
        "apiVersion": "apps/v1",
        "kind": "ReplicaSet",
        "metadata": {
            "name": f"{deployment['metadata']['name']}-{REVISION}",
            "namespace": deployment["metadata"]["namespace"],
            "labels": labels,
        },
        "spec": {
            "replicas": replicas,
            "selector": {"matchLabels": labels},
            "template": template | {"metadata": template["metadata"] | {"labels": labels}},
        },
    }
    return [*(_pod(deployment, number, label) for number in range(1, replicas + 1)), replica_set]


def _of_daemon_set(daemon_set: Document, nodes: Sequence[str]) -> list[Document]:
    """The controller deletes the pods on nodes that do not fit, and those without this label."""
    label = {"pod-template-generation": daemon_set["metadata"]["annotations"][GENERATION]}
    pods = []
    for number, node in enumerate(nodes, 1):
        pod = _pod(daemon_set, number, label)
        pods.append(pod | {"spec": pod["spec"] | {"nodeName": node}})
    return pods


def _pod(workload: Document, number: int, label: Document) -> Document:
    metadata = template_metadata(workload)
    metadata["labels"] = metadata["labels"] | label
    metadata["name"] = f"{workload['metadata']['name']}-{REVISION}-{number}"
    metadata["namespace"] = workload["metadata"]["namespace"]
    spec = workload["spec"]["template"]["spec"]
    return {"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec}
