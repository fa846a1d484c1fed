"""The control plane of a search on Kubernetes. It starts once, and is restored for each run.

`setup` runs once. The objects and the files in `TMPDIR` are saved after it.
"""

from __future__ import annotations

import os
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import Any, Final

from conclave.cluster.client.client import ClusterClient
from conclave.cluster.directories.removal import remove_tree
from conclave.cluster.host.event import predecessor
from conclave.cluster.model.errors import ClusterError
from conclave.cluster.model.service_settings import ServiceSettings
from conclave.cluster.settings.config import ClusterConfig
from conclave.tools.api.cluster import Cluster
from conclave.tools.api.kube import KubeControlPlane, start_parts
from conclave.tools.drill.plan.drill import KubernetesPlan
from conclave.tools.drill.run.cluster import own_cluster
from conclave.tools.drill.run.kubernetes import bin_directory
from conclave.tools.explore.backend.kube.client import RunClient
from conclave.tools.explore.backend.workspace import Workspace
from conclave.tools.explore.objects.stored import STORES_JSON
from conclave.tools.kube.control_plane.files import PlaneFiles

STATE: Final = "explore"


@contextmanager
def new_kube(config: ClusterConfig, plan: KubernetesPlan) -> Iterator[KubeControlPlane[Any]]:
    """Start a control plane on a new cluster, and delete both at the end.

    Raises:
        ClusterError: it did not start.
    """
    with own_cluster(config, lambda _: None) as client:
        parts = start_parts(
            client,
            fake_nodes=plan.nodes,
            node_timeout_ms=None,
            bin_folder=bin_directory(plan),
            flags=[*plan.flags, STORES_JSON],
            at_once=True,
            probe=False,
        )
        yield KubeControlPlane(Cluster(client.name), parts, plan.nodes)


class ControlPlane:
    """A control plane with the declared services of a search. Methods raise `ClusterError`."""

    def __init__(self, kube: KubeControlPlane[Any], workspace: Workspace) -> None:
        self.kube = kube
        self._workspace = workspace
        self._client: ClusterClient = kube.cluster.client
        self._names: list[str] = []
        self.is_saved = False

    @contextmanager
    def declared(self, services: Sequence[ServiceSettings]) -> Iterator[None]:
        """Add the services, without starting them. They keep their ports in all runs."""
        with ExitStack() as exits:
            for settings in services:
                self._client.add_service(settings, start=False)
                exits.callback(self._remove, settings.name)
                self._names.append(settings.name)
            yield

    def save(self) -> None:
        """Make the present state that with which each run begins."""
        self.kube.save(STATE)
        self._workspace.save()
        self.is_saved = True

    def restore(self) -> None:
        """Bring the saved objects back, if there are any."""
        if self.is_saved:
            self.kube.restore(STATE)

    def begin_run(self) -> ClusterClient:
        """Undo the last run, and return the client for the next one."""
        self._workspace.renew()
        remove_tree(PlaneFiles(Path(self._client.status()["directory"])).volumes)
        self.restore()
        for path in map(Path, self._client.traces(self._names)["paths"].values()):
            path.unlink(missing_ok=True)
            predecessor(path).unlink(missing_ok=True)
        for log in self._client.logs(self._names).values():
            with suppress(FileNotFoundError):
                os.truncate(log, 0)
        self._client = RunClient(self._client)
        return self._client

    def _remove(self, name: str) -> None:
        with suppress(ClusterError):  # the cluster has gone
            self._client.remove_service(name)
