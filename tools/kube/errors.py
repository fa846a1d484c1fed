"""Errors of the Kubernetes client."""

from __future__ import annotations

from typing import Final

from conclave.cluster.model.errors import ClusterError
from conclave.cluster.model.hints import command

NOT_READY: Final = "no program behind this Service is ready"
"""A part of the API server's error if it calls a stand-in that is down."""


class KubeError(ClusterError):
    """Base class of these errors."""


class NoControlPlane(KubeError):
    """The cluster has no Kubernetes control plane."""

    code = "no-control-plane"
    exit_code = 3

    def __init__(self, cluster: str) -> None:
        super().__init__(
            f"cluster {cluster!r} has no control plane", hint=command("kube.up").on(cluster)
        )


class BadKubeconfig(KubeError):
    """A kubeconfig cannot be read, or leads nowhere."""

    code = "bad-kubeconfig"
    exit_code = 2


class Unavailable(KubeError):
    """The API server did not answer. Whether it has executed the request is unknown."""

    code = "kube-unavailable"


class Refused(KubeError):
    """The API server answered with an error."""

    code = "kube-refused"

    def __init__(self, status: int, message: str) -> None:
        super().__init__(f"{message} (HTTP status {status})", data={"status": status})
        self.status = status
        """The HTTP status."""


class BadProbe(KubeError):
    """A probe cannot show anything: its change is not stored, or its condition holds anyway."""

    code = "bad-probe"
    exit_code = 2


class BadManifest(KubeError):
    """Manifests cannot be read or installed."""

    code = "bad-manifest"
    exit_code = 2


class NoDeployment(BadManifest):
    """The workload that a service stands in for does not exist."""
