"""The control plane of a search on Kubernetes. It starts once, and is restored for each run.

`setup` runs once. The objects and the files in `TMPDIR` are saved after it. The programs of
pods are not: each run starts them again, with empty volumes.
"""

from __future__ import annotations

import os
from collections import deque
from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, ExitStack, contextmanager, suppress
from pathlib import Path
from typing import Any, Final

from conclave.cluster.client.client import ClusterClient
from conclave.cluster.directories.removal import remove_tree
from conclave.cluster.host.event import predecessor
from conclave.cluster.model.document import Event, PromisesDocument
from conclave.cluster.model.errors import ClusterError
from conclave.cluster.model.service_settings.settings import ServiceSettings
from conclave.cluster.settings.config import ClusterConfig
from conclave.tools.api.cluster import Cluster
from conclave.tools.api.kube import KubeControlPlane, start_parts
from conclave.tools.explore.backend.workspace import Workspace
from conclave.tools.explore.objects.stored import STORES_JSON
from conclave.tools.kube.control_plane.files import PlaneFiles
from conclave.tools.kube.images import Images
from conclave.tools.scenario.plan.drill import KubernetesPlan
from conclave.tools.scenario.run.cluster import CALL_MS, own_cluster
from conclave.tools.scenario.run.images import offering
from conclave.tools.scenario.run.kube_programs import bin_directory

STATE: Final = "explore"


class RunClient(ClusterClient):
    """Sees only one run: it leaves out the events and results of checks from before its creation.

    Args:
        earlier: the client of the last run, or any other one.
    """

    def __init__(self, earlier: ClusterClient) -> None:
        super().__init__(earlier.name, timeout_ms=CALL_MS)
        last = deque(earlier.events(), maxlen=1) or deque(super().events(), maxlen=1)
        self._seq, self._began_ms = last[0]["seq"], last[0]["t_ms"]

    def events(
        self, *, since: int = 0, follow: bool = False, status_ms: int = 0
    ) -> Iterator[Event]:
        return super().events(since=max(since, self._seq), follow=follow, status_ms=status_ms)

    def service_promises(
        self, name: str, since_ms: float = 0.0, final: bool = False
    ) -> PromisesDocument:
        return super().service_promises(name, max(since_ms, self._began_ms), final=final)


@contextmanager
def new_kube(config: ClusterConfig, plan: KubernetesPlan) -> Iterator[KubeControlPlane[Any]]:
    """Start a control plane on a new cluster, and delete both at the end.

    Raises:
        ClusterError: it did not start.
    """
    with own_cluster(config, lambda _: None) as client:
        parts = start_parts(
            client,
            fake_nodes=plan.fake_nodes,
            controllers=plan.controllers is not False,
            node_timeout_ms=None,
            bin_folder=bin_directory(plan),
            flags=[*plan.flags, STORES_JSON],
            at_once=True,
            quick_claims=True,
            probe=False,
        )
        yield KubeControlPlane(Cluster(client.name), parts, plan.fake_nodes)


class ControlPlane:
    """A control plane with the declared services of a search. Methods raise `ClusterError`.

    Args:
        installing: installs the manifests around `setup`.
    """

    def __init__(
        self,
        kube: KubeControlPlane[Any],
        workspace: Workspace,
        installing: Callable[[], AbstractContextManager[object]],
        images: Images,
    ) -> None:
        self._images = images
        self._offer = ExitStack()
        self._installing = installing
        self.kube = kube
        self._workspace = workspace
        self._client: ClusterClient = kube.cluster.client
        self._names: list[str] = []
        self._is_saved = False

    @contextmanager
    def declared(self, services: Sequence[ServiceSettings]) -> Iterator[None]:
        """Add the services, without starting them. They keep their ports in all runs."""
        with ExitStack() as exits:
            for settings in services:
                self._client.add_service(settings, start=False)
                exits.callback(self._remove, settings.name)
                self._names.append(settings.name)
            yield

    def set_up(self, run_setup: Callable[[], None]) -> None:
        """In the first run: install the manifests, run `setup`, and save the state after both."""
        if self._is_saved:
            return
        with self._installing():
            run_setup()
        self.kube.save(STATE)
        self._workspace.save()
        self._is_saved = True
        if self._images.commands:  # the first run must be like the others
            self.end_programs()
            self._start_programs()

    def restore(self) -> None:
        """Bring the saved objects back, if there are any."""
        if self._is_saved:
            self.kube.restore(STATE)

    def begin_run(self) -> ClusterClient:
        """Undo the last run, and return the client for the next one."""
        self.end_programs()
        self._workspace.renew()
        self.restore()
        self._start_programs()
        for path in map(Path, self._client.traces(self._names)["paths"].values()):
            path.unlink(missing_ok=True)
            predecessor(path).unlink(missing_ok=True)
        for log in self._client.logs(self._names)["paths"].values():
            with suppress(FileNotFoundError):
                os.truncate(log, 0)
        self._client = RunClient(self._client)
        return self._client

    def end_programs(self) -> None:
        """Kill the programs that stand in for images."""
        self._offer.close()

    def _start_programs(self) -> None:
        remove_tree(PlaneFiles(Path(self._client.status()["directory"])).volumes)
        self._offer.enter_context(offering(self._images, self._client))

    def _remove(self, name: str) -> None:
        with suppress(ClusterError):  # the cluster has gone
            self._client.service_rm(name)
