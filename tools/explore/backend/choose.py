"""Chooses the back end of a scenario."""

from __future__ import annotations

from typing import Any

from conclave.tools.api.kube import KubeControlPlane
from conclave.tools.explore.backend.etcd import EtcdBackend
from conclave.tools.explore.backend.kube.backend import KubeBackend
from conclave.tools.explore.plan.scenario import Scenario
from conclave.tools.explore.run.backend import Backend
from conclave.tools.explore.run.workspace import Workspace


def backend_for(
    scenario: Scenario, workspace: Workspace, kube: KubeControlPlane[Any] | None = None
) -> Backend:
    """Return the back end. It starts nothing before the first run.

    Args:
        kube: a running control plane that stores JSON; None = start one if the scenario needs it.

    Raises:
        BadDrill, BadRequest: the cluster, a service or a mask of the scenario cannot work.
        ClusterError: a program of Kubernetes is missing.
    """
    if plan := scenario.drill.kubernetes:
        return KubeBackend(scenario, workspace, plan, kube)
    return EtcdBackend(scenario, workspace)
