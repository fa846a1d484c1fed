"""The objects that Kubernetes drills create: a namespace, config maps and a deployment. Pure."""

from __future__ import annotations

from typing import Final

from conclave.tools.kube.client import Document

NAMESPACE: Final = "conclave-drill"
NAMESPACES: Final = "/api/v1/namespaces"
OWN: Final = f"{NAMESPACES}/{NAMESPACE}"
CONFIG_MAPS: Final = f"{OWN}/configmaps"
PODS: Final = f"{OWN}/pods"
DEPLOYMENTS: Final = f"/apis/apps/v1/namespaces/{NAMESPACE}/deployments"
WRITTEN: Final = "labelSelector=written-by%3Dkube-create"
"""Selects the config maps of `config_map`. Kubernetes adds one of its own to each namespace."""
DEPLOYMENT: Final = "web"
READY_S: Final = 1
"""`minReadySeconds` of the deployment, so that the rollout still runs at the drill's next fault."""


def config_map(name: str) -> Document:
    """Return a small object."""
    return {"metadata": {"name": name, "labels": {"written-by": "kube-create"}}}


def deployment(replicas: int, version: str) -> Document:
    """Return a deployment. Another version replaces all pods."""
    labels = {"app": DEPLOYMENT}
    return {
        "metadata": {"name": DEPLOYMENT},
        "spec": {
            "replicas": replicas,
            "minReadySeconds": READY_S,
            "selector": {"matchLabels": labels},
            "template": {
                "metadata": {"labels": labels, "annotations": {"version": version}},
                "spec": {"containers": [{"name": DEPLOYMENT, "image": "none"}]},
            },
        },
    }


def rollout_state(found: Document) -> str:
    """Return what a rollout waits for; "" = it is complete. The rules are those of kubectl."""
    status, wanted = found.get("status", {}), found["spec"]["replicas"]
    if status.get("observedGeneration", 0) < found["metadata"]["generation"]:
        return "the controller manager has not observed the new generation"
    if (updated := status.get("updatedReplicas", 0)) < wanted:
        return f"{updated} of {wanted} new pods exist"
    if (old := status.get("replicas", 0) - updated) > 0:
        return f"{old} old pods are still running"
    if (ready := status.get("availableReplicas", 0)) < wanted:
        return f"{ready} of {wanted} new pods are available"
    return ""
