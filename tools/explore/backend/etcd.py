"""The back end for etcd: a new cluster for each run."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from typing import Final

from conclave.cluster.client.client import ClusterClient
from conclave.cluster.client.contents import advance
from conclave.tools.drill.run.cluster import own_cluster
from conclave.tools.explore.backend.backend import Backend
from conclave.tools.explore.backend.workspace import Workspace
from conclave.tools.explore.model.scenario import Scenario, text_of

KUBE_HINT: Final = "for a program that uses Kubernetes, add --kube, or 'kubernetes: true' in a file"
OF_KUBERNETES: Final = re.compile(r"(?i)\b(?:kube(?:ctl|config|rnetes)|helm|kopf)\b")


class EtcdBackend(Backend):
    """The scenario's own steps check the keys."""

    def __init__(self, scenario: Scenario, workspace: Workspace) -> None:
        super().__init__(scenario, workspace, workspace.variables)

    def sibling(self, workspace: Workspace) -> Backend:
        return EtcdBackend(self._scenario_in(workspace), workspace)

    def close(self) -> None:
        """Nothing outlives a run."""

    @contextmanager
    def open_run(self) -> Iterator[ClusterClient]:
        self._workspace.renew()
        with own_cluster(self._new_config(), lambda _: None) as client:
            for settings in self._services:
                client.add_service(settings, start=False)
            yield client

    def expire_history(self, client: ClusterClient) -> None:
        """A compaction keeps its own revision, so another write comes first."""
        advance(client.status(), client.token())
        client.compact()

    def hint_for(self, output: Sequence[str]) -> str:
        drill = self.scenario.drill
        commands = [*map(text_of, drill.steps), *(plan.run for plan in drill.services.values())]
        is_meant = drill.ignore or any(map(OF_KUBERNETES.search, (*commands, *output)))
        return KUBE_HINT if is_meant else ""
