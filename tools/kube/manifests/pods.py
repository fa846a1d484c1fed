"""Gives the pods of a Deployment with a stand-in the same names in every job and search. Pure.

Operators read their own pod, so its name is a part of requests and of run names. Kubernetes adopts
pods and a ReplicaSet that exist before their Deployment.
"""

from __future__ import annotations

from typing import Final

from conclave.tools.kube.client import Document

REVISION: Final = "local"
LABEL: Final = {"pod-template-hash": REVISION}


def children_of(deployment: Document) -> list[Document]:
    """Return the pods and the ReplicaSet of a Deployment, in the order of their creation."""
    spec, namespace = deployment["spec"], deployment["metadata"]["namespace"]
    name, template = f"{deployment['metadata']['name']}-{REVISION}", spec["template"]
    metadata = template["metadata"] | {"labels": template["metadata"]["labels"] | LABEL}
    pods = [
        {
            "apiVersion": "v1",
            "kind": "Pod",
            "metadata": metadata | {"name": f"{name}-{number + 1}", "namespace": namespace},
            "spec": template["spec"],
        }
        for number in range(spec["replicas"])
    ]
    replica_set = {
        "apiVersion": "apps/v1",
        "kind": "ReplicaSet",
        "metadata": {"name": name, "namespace": namespace, "labels": metadata["labels"]},
        "spec": {
            "replicas": spec["replicas"],
            "selector": {"matchLabels": metadata["labels"]},
            "template": template | {"metadata": metadata},
        },
    }
    return [*pods, replica_set]
