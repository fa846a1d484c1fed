"""The back end for Kubernetes: one control plane for all runs, whose objects are compared."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager, suppress
from dataclasses import replace
from functools import partial
from typing import Any, Final

from msgspec import structs

from conclave.cluster.client.client import ClusterClient
from conclave.cluster.model.errors import ClusterError
from conclave.tools.api.kube import KubeControlPlane
from conclave.tools.explore.backend.backend import Backend
from conclave.tools.explore.backend.cluster import RunCluster
from conclave.tools.explore.backend.kube.cluster import KubeCluster
from conclave.tools.explore.backend.kube.control_plane import ControlPlane, new_kube
from conclave.tools.explore.backend.runners import uses_envtest
from conclave.tools.explore.backend.workspace import Workspace
from conclave.tools.explore.model.result import CleanResult
from conclave.tools.explore.model.scenario import ONE_NODE, Function, Scenario
from conclave.tools.kube.manifests.prepare import Manifests
from conclave.tools.kube.stand_in.namespaces import refusal
from conclave.tools.scenario.plan.drill import KubernetesPlan
from conclave.tools.scenario.run.images import images_of
from conclave.tools.scenario.run.kube_programs import require_programs
from conclave.tools.scenario.run.manifests import installing, read_manifests, stand_in_notes

ALONE_TICK_MS: Final = 50
"""A single node has no follower that needs frequent heartbeats."""
OF_FUNCTION: Final = (
    "a step that is a function uses the test's control plane; write it as a command"
)
ONLY_API_SERVER: Final = (
    "the test uses envtest, so only the API server runs; for a whole control plane, write"
    " 'kubernetes: {controllers: true}' in a file"
)


class KubeBackend(Backend):
    """Starts its control plane for the first run.

    Args:
        kube: a running control plane that stores JSON, to use instead.
        first: the back end of an earlier job, if this is another one.
    """

    reuses_cluster = True
    is_started = False

    def __init__(
        self,
        scenario: Scenario,
        workspace: Workspace,
        plan: KubernetesPlan,
        kube: KubeControlPlane[Any] | None,
        first: KubeBackend | None = None,
    ) -> None:
        super().__init__(scenario, workspace, workspace.kubernetes_variables)
        if kube is None:
            require_programs(plan, None)
        self._install_notes = list[str]()
        if plan.controllers is None and kube is None and uses_envtest(scenario):
            # Such a suite plays the controllers itself, for example by writing a Job's status.
            plan = structs.replace(plan, controllers=False)
            self._install_notes.append(ONLY_API_SERVER)
        self._plan = plan
        self._images = images_of(scenario.drill)
        self._lent = kube
        if first is None:
            self._manifests: Manifests = read_manifests(
                scenario.drill, has_objects=kube is not None
            )
        else:
            self._manifests, self.clean_runs = first._manifests, first.clean_runs
        self._stand_in_notes = dict[str, None]()
        self._own_config = self._new_config()
        if scenario.drill.cluster == ONE_NODE:
            self._own_config = replace(self._own_config, tick_ms=ALONE_TICK_MS)
        self._is_first = first is None
        self._plane: ControlPlane | None = None
        self._exits = ExitStack()
        self._after_restore = ExitStack()
        drill = scenario.drill
        if any(isinstance(each, Function) for each in (*drill.setup, *drill.steps)):
            self.jobs_obstacle = OF_FUNCTION
        elif any(each.deployment for each in drill.services.values()):
            self.jobs_obstacle = refusal()

    def sibling(self, workspace: Workspace) -> Backend:
        return KubeBackend(self._scenario_in(workspace), workspace, self._plan, None, self)

    def start(self) -> None:
        if self.is_started:
            return
        kube = self._lent or self._exits.enter_context(new_kube(self._own_config, self._plan))
        client, say = kube.cluster.client, self._install_notes.append
        install = partial(installing, self._manifests, client, say, self._after_restore)
        plane = ControlPlane(kube, self._workspace, install, self._images)
        if self._lent is not None:
            self._exits.enter_context(self._after_restore)
            self._exits.callback(plane.restore)
        self._exits.callback(plane.end_programs)
        self._exits.enter_context(plane.declared(self._services))
        if not (self._is_first or self.scenario.drill.setup or self._images.commands):
            # This runs no code of the user, so it need not wait for the job's first run.
            self._workspace.renew()
            plane.set_up(lambda: None)
        self._plane, self.is_started = plane, True

    def interrupt_start(self) -> None:
        if not self.is_started and self._lent is None:
            with suppress(ClusterError):  # its cluster is not up yet
                ClusterClient(self._own_config.name).down(wipe=True)

    def close(self) -> None:
        """End the control plane, or give a lent one back as it was after `setup`."""
        self._exits.close()
        self._workspace.discard_saved()

    @contextmanager
    def open_run(self) -> Iterator[RunCluster]:
        self.start()
        assert self._plane is not None
        client = self._plane.begin_run()
        cluster = KubeCluster(
            self.scenario, client, self.variables, self._plane, self.clean_runs, self.own_values
        )
        with closing(cluster):
            yield cluster
        self._stand_in_notes |= dict.fromkeys(stand_in_notes(self.scenario.drill, client))

    def notes(self, clean: CleanResult) -> Iterator[str]:
        yield from self._install_notes
        yield from list(self._stand_in_notes)  # a job may be adding one
        yield from self.clean_runs.notes(clean)
