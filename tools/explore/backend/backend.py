"""The server of a search: all that outlives one of its runs."""

from __future__ import annotations

import os
from abc import ABC, abstractmethod
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager
from dataclasses import replace
from itertools import count
from typing import ClassVar, Final

from msgspec import structs

from conclave.cluster.model.service_settings.settings import ServiceSettings
from conclave.cluster.settings.config import ClusterConfig
from conclave.tools.explore.backend.cluster import RunCluster
from conclave.tools.explore.backend.kube.clean_runs import CleanRuns
from conclave.tools.explore.backend.runners import runner_variables
from conclave.tools.explore.backend.workspace import Workspace
from conclave.tools.explore.model.result import CleanResult
from conclave.tools.explore.model.scenario import ONE_NODE, Scenario
from conclave.tools.explore.objects.expected import OwnValues
from conclave.tools.scenario.plan.service import service_order, settings_of
from conclave.tools.scenario.plan.validate import validate_new_cluster
from conclave.tools.scenario.plan.variable import refilled
from conclave.tools.scenario.run.cluster import cluster_config

NUMBERS: Final = count(1)


class Backend(ABC):
    """The server for the runs of one scenario, one at a time. Methods raise `ClusterError`.

    Args:
        variables: for the services and the steps.

    Raises:
        BadDrill, BadRequest: the cluster or a service of the scenario cannot work.
    """

    reuses_cluster: ClassVar[bool] = False
    is_started = True
    """Whether a run can begin at once."""
    jobs_obstacle = ""
    """Why there can be no other job."""

    def __init__(
        self, scenario: Scenario, workspace: Workspace, variables: Mapping[str, str]
    ) -> None:
        self.scenario = scenario
        self.variables = {**runner_variables(scenario), **variables}
        self.config = cluster_config(scenario.drill.cluster or ONE_NODE, "explore")
        # The validation rejects Python functions in `setup`. A file's `setup` is validated already.
        validate_new_cluster(structs.replace(scenario.drill, setup=()), self.config)
        self.clean_runs = CleanRuns(scenario)
        """What they have shown about the objects of Kubernetes. On etcd, it stays empty."""
        self.own_values: OwnValues = {}
        self._workspace = workspace
        self._services = list(_service_settings(scenario, self.variables))

    # Jobs.

    @abstractmethod
    def sibling(self, workspace: Workspace) -> Backend:
        """Return the back end of another job. It shares what the clean runs have shown."""

    def start(self) -> None:  # noqa: B027
        """Start what outlives a run. The first run does that too."""

    def interrupt_start(self) -> None:  # noqa: B027
        """Let a start that another thread is performing fail soon."""

    @abstractmethod
    def close(self) -> None:
        """End all that outlives a run."""

    @abstractmethod
    def open_run(self) -> AbstractContextManager[RunCluster]:
        """Provide a cluster without traces of earlier runs, whose services are declared."""

    # Words for the report.

    def notes(self, clean: CleanResult) -> Iterable[str]:
        """Return the notes of the report about this server."""
        return ()

    def hint_for(self, output: Sequence[str]) -> str | None:
        """Return a hint if a failed clean run seems to need another server."""
        return None

    def _scenario_in(self, workspace: Workspace) -> Scenario:
        """The file's `${TMPDIR}` stands for the directory of each job."""
        changes = dict[str, str]()
        for name, own in self._workspace.variables.items():
            if workspace.variables[name] != own:
                changes[own] = workspace.variables[name]
        return replace(self.scenario, drill=refilled(self.scenario.drill, changes))

    def _new_config(self) -> ClusterConfig:
        return replace(self.config, name=f"explore-{os.getpid()}-{next(NUMBERS)}")


def _service_settings(
    scenario: Scenario, variables: Mapping[str, str]
) -> Iterator[ServiceSettings]:
    """A service that exits after the fault is restarted, as an init system would do."""
    for name in service_order(scenario.drill.services):
        plan = scenario.drill.services[name]
        if not plan.group:
            plan = structs.replace(
                plan,
                env={**variables, **plan.env},
                restart=plan.restart or "always",
                trace=plan.trace is not False,
            )
        yield settings_of(name, plan, has_images=bool(scenario.images))
