"""Gives each run of a search its place: a new cluster, or the restored control plane."""

from __future__ import annotations

import os
from contextlib import ExitStack, closing
from dataclasses import replace
from itertools import count
from typing import Any, Final

from msgspec import structs

from conclave.cluster.client.client import ClusterClient
from conclave.cluster.settings.config import ClusterConfig
from conclave.tools.api.kube import KubeControlPlane
from conclave.tools.drill.plan.drill import KubernetesPlan
from conclave.tools.drill.plan.validate import validate_new_cluster
from conclave.tools.drill.run.cluster import cluster_config, own_cluster
from conclave.tools.drill.run.kubernetes import require_programs
from conclave.tools.explore.objects.expected import Expected
from conclave.tools.explore.plan.scenario import ONE_NODE, Scenario
from conclave.tools.explore.result import RunResult
from conclave.tools.explore.run.comparison import CleanRuns
from conclave.tools.explore.run.control_plane import ControlPlane, new_kube
from conclave.tools.explore.run.run import Run, RunOrder
from conclave.tools.explore.run.services import service_settings
from conclave.tools.explore.run.trace import RunTrace
from conclave.tools.explore.run.workspace import Workspace

NUMBERS: Final = count(1)


class Runs:
    """Performs the runs of one scenario, one at a time.

    Args:
        kube: a running control plane that stores JSON; None = start one if the scenario needs it.

    Raises:
        BadDrill, BadRequest: the cluster, a service or a mask of the scenario cannot work.
        ClusterError: a program of Kubernetes is missing.
    """

    def __init__(
        self, scenario: Scenario, workspace: Workspace, kube: KubeControlPlane[Any] | None = None
    ) -> None:
        drill = scenario.drill
        self._scenario = scenario
        self._workspace = workspace
        self._kube = kube
        self.config = cluster_config(drill.cluster or ONE_NODE, "explore")
        # The validation rejects Python functions in `setup`. A file's `setup` is validated already.
        validate_new_cluster(structs.replace(drill, setup=()), self.config)
        if kube is None:
            require_programs(drill.kubernetes, None)
        self._variables = (
            workspace.kubernetes_variables if drill.kubernetes else workspace.variables
        )
        self._settings = service_settings(scenario, self._variables)
        self.clean_runs = CleanRuns(Expected(drill.ignore if drill.kubernetes else ()))
        self._plane: ControlPlane | None = None
        self._exits = ExitStack()

    def close(self) -> None:
        """End the control plane, or give a lent one back as it was after `setup`."""
        self._exits.close()

    def perform(self, order: RunOrder) -> RunResult:
        """Perform a run.

        Raises:
            ClusterError: the cluster or the control plane did not start, or cannot be restored.
        """
        if plan := self._scenario.drill.kubernetes:
            self._plane = self._plane or self._open_plane(plan)
            return self._perform_on(self._plane.begin_run(), order)
        self._workspace.renew()
        with own_cluster(self._new_config(), lambda _: None) as client:
            for settings in self._settings:
                client.add_service(settings, start=False)
            return self._perform_on(client, order)

    def _perform_on(self, client: ClusterClient, order: RunOrder) -> RunResult:
        with closing(RunTrace(client, self._scenario)) as trace:
            run = Run(
                self._scenario, order, client, trace, self._variables, self._plane, self.clean_runs
            )
            return run.perform()

    def _open_plane(self, plan: KubernetesPlan) -> ControlPlane:
        kube = self._kube or self._exits.enter_context(new_kube(self._new_config(), plan))
        plane = ControlPlane(kube, self._workspace)
        if self._kube is not None:
            self._exits.callback(plane.restore)
        self._exits.enter_context(plane.declared(self._settings))
        return plane

    def _new_config(self) -> ClusterConfig:
        return replace(self.config, name=f"explore-{os.getpid()}-{next(NUMBERS)}")
