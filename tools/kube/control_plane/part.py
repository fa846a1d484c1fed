"""The parts of a control plane. The name of a part is the name of its service."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final

from conclave.cluster.kubernetes import service_names


@dataclass(frozen=True, slots=True)
class Part:
    """One program of Kubernetes."""

    name: str
    program: str
    health: str
    """The path that answers with status 200 once the program works, also without a token."""
    user: str
    """Its name at the API server."""


APISERVER: Final = Part(service_names.APISERVER, "kube-apiserver", "/readyz", "")
CONTROLLER_MANAGER: Final = Part(
    service_names.CONTROLLER_MANAGER,
    "kube-controller-manager",
    "/healthz",
    "system:kube-controller-manager",
)
SCHEDULER: Final = Part("scheduler", "kube-scheduler", "/healthz", "system:kube-scheduler")

CLIENTS: Final = (CONTROLLER_MANAGER, SCHEDULER)
"""The parts that need an API server."""
PARTS: Final = {part.name: part for part in (APISERVER, *CLIENTS)}
FAKE_NODES: Final = "fake-nodes"
"""The service that runs `tools.kube.fake_nodes`."""
FAKE_NODES_MAX: Final = 1_000
FAKE_NODES_PATTERN: Final = "fake-[0-9]*"
"""The names of the nodes, which `conclave kill` and others take."""
