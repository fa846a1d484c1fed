"""The back end for etcd: a new cluster for each run."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from contextlib import closing, contextmanager
from typing import Final

from conclave.tools.explore.backend.backend import Backend
from conclave.tools.explore.backend.cluster import RunCluster
from conclave.tools.explore.backend.runners import uses_envtest
from conclave.tools.explore.backend.workspace import Workspace
from conclave.tools.explore.model.scenario import Scenario, text_of
from conclave.tools.scenario.run.cluster import own_cluster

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
    def open_run(self) -> Iterator[RunCluster]:
        self._workspace.renew()
        with own_cluster(self._new_config(), lambda _: None) as client:
            for settings in self._services:
                client.add_service(settings, start=False)
            with closing(RunCluster(self.scenario, client, self.variables)) as cluster:
                yield cluster

    def hint_for(self, output: Sequence[str]) -> str | None:
        drill = self.scenario.drill
        steps = filter(None, map(text_of, drill.steps))
        texts = [*steps, *(plan.run for plan in drill.services.values()), *output]
        if drill.ignore or any(map(OF_KUBERNETES.search, texts)) or uses_envtest(self.scenario):
            return KUBE_HINT
        return None
