"""The *scenario* of a search: services and steps, without faults and without conclave's own load.

`plan.scenario` builds it from what the user has written.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import Any, Final, Literal, TypeAlias

import msgspec
from msgspec.structs import replace

from conclave.cluster.client.client import ClusterClient
from conclave.cluster.model.errors import BadRequest
from conclave.tools.explore.model.properties import PropertyName, Selection, read_properties
from conclave.tools.explore.model.server import API_SERVER, ETCD, Server
from conclave.tools.explore.model.waits import EXPECT_MS, STEP_MS
from conclave.tools.scenario.plan.drill import RECOVERY_MS, ClusterPlan, Drill
from conclave.tools.scenario.plan.file import describe_step
from conclave.tools.scenario.plan.jobs import read_jobs
from conclave.tools.scenario.plan.service import ReadyPlan, ServicePlan, replicas_of
from conclave.tools.scenario.plan.step import (
    Command,
    Exec,
    Expect,
    Parallel,
    Shell,
    Sleep,
    Step,
    Test,
    Wait,
    step_name,
)
from conclave.tools.scenario.plan.variable import as_written

Source: TypeAlias = Literal["yaml", "json", "toml", "options", "pytest"]
ONE_NODE: Final = ClusterPlan(nodes=1)
"""The proxy injects the faults, so more nodes would only cost time."""


class Function(Step, frozen=True, kw_only=True):
    """A step in Python. It fails if it raises an exception."""

    act: Callable[[ClusterClient], object]
    timeout_ms: float = STEP_MS
    allow_failure: bool = False


class ExpectFunction(Function, frozen=True, kw_only=True):
    """A step in Python that is repeated until it succeeds."""

    timeout_ms: float = EXPECT_MS


class FunctionTest(Function, frozen=True, kw_only=True):
    """A test in Python."""


class OneShot(Step, frozen=True, kw_only=True):
    """Start a service that exits by itself, and wait for its exit. The step is not repeated."""

    service: str
    timeout_ms: float = STEP_MS
    is_second: bool = False


class OneShotTest(OneShot, frozen=True, kw_only=True):
    """A test without other services. It runs as a service, so that its requests get the faults."""

    command: str
    timeout_ms: float = Test(command="").timeout_ms


@dataclass(frozen=True, kw_only=True)
class Scenario:
    """What each run of a search does."""

    drill: Drill
    """Its steps are a flat list, and its services have no checks but `ready` and `leads`."""
    titles: Mapping[int, str] = field(default_factory=dict)
    """Names of steps by their number, instead of `step 1`."""
    dropped: tuple[str, ...] = ()
    """Keys that the user has set, and that no search uses."""
    source: Source = "yaml"
    """Where the user has written it."""

    @property
    def unused(self) -> tuple[str, ...]:
        """All keys that have no effect in this search."""
        has_action = any(map(is_action, self.drill.steps))
        is_unused = {
            "ignore": self.drill.ignore and not self.compares_objects,
            "recovery": self.recovery_s is not None and self.is_one_shot,
            "fail_on": self.drill.fail_on and not (self.is_one_shot or has_action),
            "allow_error": self.drill.allow_error and not self.has_test,
        }
        return *self.dropped, *(key for key, unused in is_unused.items() if unused)

    def with_keys(self, **keys: Any) -> Scenario:
        """Return the scenario with other values for fields of its drill."""
        return dataclasses.replace(self, drill=replace(self.drill, **keys))

    def with_jobs(self, jobs: int | str | None) -> Scenario:
        """Return the scenario with the setting of an option; None = it keeps its own.

        Raises:
            BadRequest: the setting is invalid.
        """
        try:
            return self if jobs is None else self.with_keys(jobs=read_jobs(str(jobs)))
        except ValueError as error:
            raise BadRequest(str(error), hint="use auto to follow free CPU and memory") from error

    @property
    def is_one_shot(self) -> bool:
        """Whether its program exits by itself."""
        return any(isinstance(step, OneShot) for step in self.drill.steps)

    @property
    def has_test(self) -> bool:
        """Whether a test decides its runs."""
        return any(map(is_test, self.drill.steps))

    @property
    def has_controller(self) -> bool:
        """Whether its services are controllers of Kubernetes."""
        return self.server.has_controllers and not self.is_one_shot

    @property
    def compares_objects(self) -> bool:
        """Whether the objects of Kubernetes decide its runs."""
        return self.has_controller and not self.has_test

    @property
    def properties(self) -> tuple[PropertyName, ...]:
        """The properties that its searches check."""
        return self.selection.names

    @property
    def selection(self) -> Selection:
        """The same, and how they treat a choice of design."""
        return read_properties(self.drill.properties)

    @property
    def server(self) -> Server:
        """The server whose requests are explored."""
        return API_SERVER if self.drill.kubernetes else ETCD

    @property
    def images(self) -> Mapping[str, str]:
        """The programs that stand in for images, by pattern."""
        return self.drill.kubernetes.images if self.drill.kubernetes else {}

    @property
    def recovery_s(self) -> float | None:
        """The time for the program to recover after the fault; None = the user has set none."""
        given_ms = self.drill.recovery_ms
        return None if given_ms is RECOVERY_MS else given_ms / 1e3  # by identity, as for timeouts

    def compares_after(self, number: int) -> bool:
        """Whether objects are compared after a step; 0 = the start. A step that only waits belongs
        to the one before."""
        steps = self.drill.steps
        return number == len(steps) or not is_wait(steps[number])

    def next_action(self, number: int) -> int | None:
        """Return the next step that does not only wait, if it is an action."""
        for later, step in enumerate(self.drill.steps[number:], number + 1):
            if not is_wait(step):
                return later if is_action(step) else None
        return None

    @property
    def owners(self) -> dict[str, str]:
        """The service of each replica."""
        return {
            replica: name
            for name, plan in self.drill.services.items()
            for replica in replicas_of(name, plan)
        }

    def plan_of(self, replica: str) -> ServicePlan:
        """Return the plan of a replica's service."""
        return self.drill.services[self.owners[replica]]

    def comparison_title(self, number: int) -> str:
        """Return the name of the step that a comparison follows; 0 = the services' start."""
        return self.title_of(number) if number else "the start"

    def title_of(self, number: int) -> str:
        """Return the name of a step in a sentence. Steps count from 1, and `setup` is 0."""
        return self.titles.get(number, f"step {number}" if number else "setup")


def is_check(step: Step) -> bool:
    """Whether a step is repeated until it succeeds, also without a fault. A command may have to
    wait for a replica that leads."""
    return isinstance(step, Expect | ExpectFunction | Command)


def is_test(step: Step) -> bool:
    """Whether a step runs once, and its failure is the result of the run."""
    return isinstance(step, Test | FunctionTest | OneShotTest)


def is_wait(step: Step) -> bool:
    """Whether a step only waits, for a time or for a result."""
    return isinstance(step, Expect | ExpectFunction | Sleep | Wait)


def is_action(step: Step) -> bool:
    """Whether a step runs code of the user that may change something."""
    if isinstance(step, Parallel):
        return any(is_action(each) for branch in step.branches for each in branch)
    return isinstance(step, Exec | Test | Function) and not is_check(step)


def text_of(step: Step) -> str | None:
    """Return a step as the user has written it, if it has a text."""
    match step:
        case Shell():
            return f"{step_name(step)}: {as_written(step.command)}"
        case OneShotTest():
            return f"test: {as_written(step.command)}"
        case Function() | OneShot():
            return None
        case _:
            return describe_step(step)


def given_timeout_ms(plan: Step | ReadyPlan) -> float | None:
    """Return the timeout of a step or a check; None = the user has set none."""
    for known in msgspec.structs.fields(plan):
        # By identity: the user may have written a timeout that equals the default.
        if known.name == "timeout_ms" and (value := getattr(plan, known.name)) is not known.default:
            return float(value)
    return None
