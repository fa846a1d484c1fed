"""Chooses the back end of a scenario."""

from __future__ import annotations

from typing import Any

from conclave.tools.api.kube import KubeControlPlane
from conclave.tools.explore.backend.backend import Backend
from conclave.tools.explore.backend.etcd import EtcdBackend
from conclave.tools.explore.backend.kube.backend import KubeBackend
from conclave.tools.explore.backend.workspace import Workspace
from conclave.tools.explore.model.scenario import ONE_NODE, Scenario
from conclave.tools.explore.objects.ignore import rules_of
from conclave.tools.scenario.plan.position import at_key
from conclave.tools.scenario.plan.validate import validate_new_cluster
from conclave.tools.scenario.run.cluster import cluster_config
from conclave.tools.scenario.run.images import images_of
from conclave.tools.scenario.run.kube_programs import require_bin_directory


def check_settings(scenario: Scenario) -> None:
    """Check the keys of a scenario's file that its back end reads.

    Raises:
        BadDrill: with the path of the wrong value.
    """
    drill = scenario.drill
    validate_new_cluster(drill, cluster_config(drill.cluster or ONE_NODE, "explore"))
    if drill.kubernetes:
        require_bin_directory(drill.kubernetes)
        images_of(drill)
        for number, entry in enumerate(drill.ignore):
            with at_key(f"ignore[{number}]"):
                rules_of(entry)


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
