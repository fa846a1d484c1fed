"""The interface between a run and its server. `backend/` implements it for etcd and Kubernetes."""

from __future__ import annotations

import os
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import AbstractContextManager
from dataclasses import replace
from itertools import count
from typing import ClassVar, Final, NamedTuple, Protocol

from msgspec import structs

from conclave.cluster.client.client import ClusterClient
from conclave.cluster.model.trace import Record
from conclave.cluster.settings.config import ClusterConfig
from conclave.tools.drill.plan.hiding import Secrets
from conclave.tools.drill.plan.step import Step
from conclave.tools.drill.plan.validate import validate_new_cluster
from conclave.tools.drill.plan.variable import refilled
from conclave.tools.drill.run.cluster import cluster_config
from conclave.tools.explore.backend.trace import RunTrace
from conclave.tools.explore.backend.workspace import Workspace
from conclave.tools.explore.model.result import Mismatch, RunResult
from conclave.tools.explore.model.scenario import ONE_NODE, Scenario
from conclave.tools.explore.objects.expected import Mask
from conclave.tools.explore.run.kinds import RunSpec
from conclave.tools.explore.run.services import Services, service_settings
from conclave.tools.explore.run.starts import Starts
from conclave.tools.explore.run.timeline import TimeLimits

NUMBERS: Final = count(1)


class RunParts(NamedTuple):
    """The parts of a run that a check of the server's state needs."""

    spec: RunSpec
    client: ClusterClient
    trace: RunTrace
    limits: TimeLimits
    services: Services
    starts: Starts
    result: RunResult
    await_recovery: Callable[[], None]
    """Waits for the end of the fault, and for the services."""


class StateCheck:
    """Checks what the server stores during one run, and raises `Failed`. This class leaves that to
    the scenario's own steps. Step 0 is the start of the services."""

    def __init__(self, trace: RunTrace) -> None:
        self._trace = trace

    def before_idle(self, step: int) -> None:
        """The run is about to idle after this step."""

    def keep_objects(self, step: int) -> None:
        """Wait for the state after a step. Until `after_step`, the services must delete nothing."""

    def join_next_step(self) -> None:
        """The next `after_step` follows two steps."""

    def after_step(self, step: int) -> None:
        """A step has ended."""

    def at_end(self) -> None:
        """The steps and the fault are over. Wait for the last requests."""
        self._trace.settle()

    def secrets(self) -> Secrets | None:
        """Return the Secrets that the server has stored so far; None = they were not followed."""
        return None

    def close(self) -> None:
        """The run has ended."""


class Finalizer(Protocol):
    """Another client's finalizer. `backend.kube.finalizer` describes each method."""

    def add(self) -> str: ...
    def removed_by(self, records: Sequence[Record]) -> Record | None: ...
    def remove(self) -> None: ...
    def close(self) -> None: ...


class Backend(ABC):
    """The server for the runs of one scenario, one at a time. Methods raise `ClusterError`.

    Args:
        variables: for the services and the steps.

    Raises:
        BadDrill, BadRequest: the cluster or a service of the scenario cannot work.
    """

    reuses_cluster: ClassVar[bool] = False

    def __init__(
        self, scenario: Scenario, workspace: Workspace, variables: Mapping[str, str]
    ) -> None:
        self.scenario = scenario
        self.variables = variables
        self.config = cluster_config(scenario.drill.cluster or ONE_NODE, "explore")
        # The validation rejects Python functions in `setup`. A file's `setup` is validated already.
        validate_new_cluster(structs.replace(scenario.drill, setup=()), self.config)
        self._workspace = workspace
        self._services = service_settings(scenario, variables)

    # Jobs.

    @abstractmethod
    def sibling(self, workspace: Workspace) -> Backend:
        """Return the back end of another job. It shares what the clean runs have shown."""

    @property
    def jobs_obstacle(self) -> str:
        """Why there can be no other job; "" = there can."""
        return ""

    @property
    def has_own_values(self) -> bool:
        """Whether some of the compared state is different in this job than in the first."""
        return False

    @property
    def is_started(self) -> bool:
        """Whether a run can begin at once."""
        return True

    def start(self) -> None:  # noqa: B027
        """Start what outlives a run. The first run does that too."""

    def interrupt_start(self) -> None:  # noqa: B027
        """Let a start that another thread is performing fail soon."""

    @abstractmethod
    def close(self) -> None:
        """End all that outlives a run."""

    # One run.

    @abstractmethod
    def open_run(self) -> AbstractContextManager[ClusterClient]:
        """Provide a cluster without traces of earlier runs, whose services are declared."""

    def set_up(self, perform: Callable[[Step], None]) -> None:
        """Bring the server into its state after the scenario's `setup`."""
        for step in self.scenario.drill.setup:
            perform(step)

    def explores(self, record: Record) -> bool:
        """Whether a record belongs to this server."""
        return True

    def state_check(self, run: RunParts) -> StateCheck:
        """Return the check of a run whose set-up is complete."""
        return StateCheck(run.trace)

    @abstractmethod
    def expire_history(self, client: ClusterClient) -> None:
        """Let no watch resume from an earlier revision."""

    def end_elections(
        self, client: ClusterClient, trace: RunTrace, replica: str, limits: TimeLimits
    ) -> float:
        """End the leadership of a dead replica, if the server does not. Returns the seconds for
        which it remains."""
        return 0.0

    def other_finalizer(self, client: ClusterClient, path: str) -> Finalizer:
        """Return a finalizer for the object at a path, on a server that supports `conflict`."""
        raise NotImplementedError

    # What the clean runs have shown.

    @property
    def masks(self) -> Sequence[Mask]:
        """The parts of the state that differ between them."""
        return ()

    def count_masked(self, mismatch: Mismatch) -> int:
        """Return how many differences of a run these masks cover."""
        return 0

    def notes(self, clean: RunResult) -> Iterable[str]:
        """Return the notes of the report about this server."""
        return ()

    def hint_for(self, output: Sequence[str]) -> str:
        """Return a hint if a failed clean run seems to need another server; else ""."""
        return ""

    def _scenario_in(self, workspace: Workspace) -> Scenario:
        """The file's `${TMPDIR}` stands for the directory of each job."""
        changes = {it: workspace.variables[name] for name, it in self._workspace.variables.items()}
        drill = refilled(
            self.scenario.drill, {old: new for old, new in changes.items() if old != new}
        )
        return replace(self.scenario, drill=drill)

    def _new_config(self) -> ClusterConfig:
        return replace(self.config, name=f"explore-{os.getpid()}-{next(NUMBERS)}")
