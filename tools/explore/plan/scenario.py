"""The *scenario* of a search: services and steps, without faults and without conclave's own load.

It comes from a drill file, or from a command with a script or a function that uses it.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from itertools import islice
from typing import Any, Final, Literal, TypeAlias

import msgspec
from msgspec.structs import replace

from conclave.cluster.client.client import ClusterClient
from conclave.cluster.model.errors import BadRequest
from conclave.cluster.model.service_settings import PORT
from conclave.tools.drill.errors import BadDrill
from conclave.tools.drill.plan.drill import RECOVERY_MS, ClusterPlan, Drill, KubernetesPlan
from conclave.tools.drill.plan.file import describe_step
from conclave.tools.drill.plan.jobs import read_jobs
from conclave.tools.drill.plan.service import ReadyPlan, ServicePlan, replicas_of, service_selectors
from conclave.tools.drill.plan.step import (
    Command,
    Exec,
    Expect,
    Parallel,
    Repeat,
    Restart,
    Shell,
    Sleep,
    Start,
    Step,
    Stop,
    Wait,
)
from conclave.tools.drill.plan.validate import validate_drill
from conclave.tools.explore.faults.table import read_faults
from conclave.tools.explore.plan.entry import checked_entries, read_entry
from conclave.tools.explore.plan.parts import without_parts
from conclave.tools.explore.plan.unused import UNUSED_CHECKS, unused_keys
from conclave.tools.explore.server import API_SERVER, ETCD, Server
from conclave.tools.explore.waits import EXPECT_MS, READY_MS, STEP_MS

Source: TypeAlias = Literal["yaml", "json", "toml", "options", "pytest"]
STEPS_MAX: Final = 1_000
PROGRAM: Final = "app"
"""The name of the service in a scenario without a file."""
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


class OneShot(Step, frozen=True, kw_only=True):
    """Start a service that exits by itself, and wait for its exit. The step is not repeated."""

    service: str
    timeout_ms: float = STEP_MS
    is_second: bool = False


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
        compares = self.server.has_controllers and not self.is_one_shot
        is_unused = {
            "ignore": self.drill.ignore and not compares,
            "recovery": self.recovery_s is not None and self.is_one_shot,
            "fail_on": self.drill.fail_on and not any(map(is_action, self.drill.steps)),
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

    def with_entries(self, entries: Iterable[object]) -> Scenario:
        """Return the scenario with more entries of `accept`, each a mapping or its JSON.

        Raises:
            BadRequest: one is invalid.
        """
        return self.with_keys(accept=(*self.drill.accept, *map(read_entry, entries)))

    @property
    def is_one_shot(self) -> bool:
        """Whether its program exits by itself."""
        return isinstance(self.drill.steps[0], OneShot)

    @property
    def server(self) -> Server:
        """The server whose requests are explored."""
        return API_SERVER if self.drill.kubernetes else ETCD

    @property
    def recovery_s(self) -> float | None:
        """The time for the program to recover after the fault; None = the user has set none."""
        given_ms = self.drill.recovery_ms
        return None if given_ms is RECOVERY_MS else given_ms / 1e3  # by identity, as for timeouts

    def compares_after(self, number: int) -> bool:
        """Whether objects are compared after a step; 0 = the start. A step that only waits belongs
        to the one before."""
        return not any(map(is_wait, self.drill.steps[number : number + 1]))

    def next_action(self, number: int) -> int:
        """Return the next step that does not only wait, if it is an action; else 0."""
        for later, step in enumerate(self.drill.steps[number:], number + 1):
            if not is_wait(step):
                return later if is_action(step) else 0
        return 0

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


def is_wait(step: Step) -> bool:
    """Whether a step only waits, for a time or for a result."""
    return isinstance(step, Expect | ExpectFunction | Sleep | Wait)


def is_action(step: Step) -> bool:
    """Whether a step runs code of the user that may change something."""
    if isinstance(step, Parallel):
        return any(is_action(each) for branch in step.branches for each in branch)
    return isinstance(step, Exec | Function) and not is_check(step)


def from_drill(drill: Drill, settings: Mapping[str, str]) -> Scenario:
    """Return the scenario of a drill. `settings` replace those of its cluster.

    Raises:
        BadDrill: it has a fault, or a service that a search cannot start or trace.
    """
    drill = without_parts(drill)
    if not drill.services:
        raise BadDrill(
            f"{drill.name} has no services, so there are no requests to explore",
            hint='add services: {app: {run: "./app"}}, or see conclave explore --help',
            data={"key": ""},
        )
    for name, plan in drill.services.items():
        _check_service(name, plan)
        if plan.deployment and not drill.kubernetes:
            raise BadDrill(
                f"service {name} has 'deployment', but the scenario has no control plane",
                hint="add its manifests: 'kubernetes: {install: [config/default]}'",
                data={"key": f"services.{name}.deployment"},
            )
    try:
        read_faults(drill.faults or ())
    except BadRequest as error:
        raise BadDrill(error.message, hint=error.hint, data={"key": "faults"}) from error
    cluster = drill.cluster or ONE_NODE
    validate_drill(drill, [f"n{number + 1}" for number in range(cluster.nodes)])
    selectors = service_selectors(drill.services)
    steps = _repeated(_flat(drill.steps, "steps", selectors), drill.repeat, "repeat")
    if not steps:
        raise BadDrill(
            "the scenario has no steps to run",
            hint="each 'repeat' needs a step, and a number from 1",
            data={"key": "steps" if drill.repeat else "repeat"},
        )
    plain = ServicePlan()
    without_checks = {key: getattr(plain, key) for key in UNUSED_CHECKS}
    runnable = replace(
        drill,
        cluster=replace(cluster, settings={**cluster.settings, **settings}),
        services={name: replace(plan, **without_checks) for name, plan in drill.services.items()},
        steps=steps,
        accept=tuple(checked_entries(drill.accept)),
        always=tuple(step for step in drill.always if isinstance(step, Shell | Function)),
    )
    return Scenario(drill=runnable, dropped=tuple(unused_keys(drill)))


def from_program(
    plan: ServicePlan,
    steps: Mapping[str, Step],
    settings: Mapping[str, str],
    *,
    setup: Iterable[Step] = (),
    name: str = PROGRAM,
    kubernetes: KubernetesPlan | None = None,
    ready_ms: float = READY_MS,
) -> Scenario:
    """Return the scenario of a service. One with `{port}` is ready when it listens there.

    Args:
        steps: by their titles.
        ready_ms: the time in which it has to listen.

    Raises:
        BadDrill: the service or a command cannot work.
    """
    if plan.ready is None and PORT in plan.run:
        plan = replace(plan, ready=ReadyPlan(tcp=f"127.0.0.1:{PORT}", timeout_ms=ready_ms))
    drill = Drill(
        name=name, services={name: plan}, steps=tuple(steps.values()), kubernetes=kubernetes
    )
    checked = from_drill(drill, settings).with_keys(setup=tuple(setup))
    return dataclasses.replace(checked, titles=dict(enumerate(steps, 1)))


def from_one_shot(
    plan: ServicePlan,
    settings: Mapping[str, str],
    *,
    setup: Iterable[Step] = (),
    check: Step | None = None,
    timeout_ms: float | None = None,
    name: str = PROGRAM,
    kubernetes: KubernetesPlan | None = None,
) -> Scenario:
    """Return the scenario of a program that exits by itself: it runs twice.

    Raises:
        BadDrill: the command cannot work.
    """
    first = (
        OneShot(service=name)
        if timeout_ms is None
        else OneShot(service=name, timeout_ms=timeout_ms)
    )
    steps: dict[str, Step] = {
        "the first run": first,
        "the second run": replace(first, is_second=True),
    }
    steps |= {} if check is None else {"the expectation": check}
    found = from_program(
        replace(plan, restart="never"),
        steps,
        settings,
        setup=setup,
        name=name,
        kubernetes=kubernetes,
    )
    of_servers = {"restart": plan.restart not in (None, "never"), "ready": plan.ready}
    dropped = (f"services.{name}.{key}" for key, is_set in of_servers.items() if is_set)
    return dataclasses.replace(found, dropped=(*found.dropped, *dropped))


def given_timeout_ms(plan: Step | ReadyPlan) -> float | None:
    """Return the timeout of a step or a check; None = the user has set none."""
    for known in msgspec.structs.fields(plan):
        # By identity: the user may have written a timeout that equals the default.
        if known.name == "timeout_ms" and (value := getattr(plan, known.name)) is not known.default:
            return float(value)
    return None


def _check_service(name: str, plan: ServicePlan) -> None:
    if plan.container or not (plan.run or plan.group):
        what = "is a container" if plan.container else "has no 'run'"
        raise BadDrill(
            f"service {name} {what}, but explore restarts each service for every run",
            hint=f"give {name} a command: 'run: ./program'",
            data={"key": f"services.{name}"},
        )


def _flat(steps: Iterable[Step], path: str, selectors: frozenset[str]) -> tuple[Step, ...]:
    """Return steps without `repeat`, so that each has a number. `path` is theirs in the file."""
    return _limited(_unrolled(steps, path, selectors), path)


def _repeated(steps: tuple[Step, ...], times: int, path: str) -> tuple[Step, ...]:
    return _limited((each for _ in range(times) for each in steps), path)


def _limited(steps: Iterable[Step], path: str) -> tuple[Step, ...]:
    found = tuple(islice(steps, STEPS_MAX + 1))
    if len(found) > STEPS_MAX:
        raise BadDrill(
            f"a scenario can have at most {STEPS_MAX} steps",
            hint="repeat them less often",
            data={"key": path},
        )
    return found


def _unrolled(steps: Iterable[Step], path: str, selectors: frozenset[str]) -> Iterator[Step]:
    for number, step in enumerate(steps):
        key = f"{path}[{number}]"
        match step:
            case Repeat():
                yield from _repeated(_flat(step.steps, f"{key}.steps", selectors), step.times, key)
            case Parallel():
                branches = (
                    _flat(branch, f"{key}.parallel[{index}]", selectors)
                    for index, branch in enumerate(step.branches)
                )
                yield Parallel(branches=tuple(branches))
            case Shell() | Sleep() | Wait() | Function() | OneShot():
                yield step
            case Start() | Stop() | Restart() if _names_services(step.nodes, selectors):
                yield step
            case _:
                text = describe_step(step) if isinstance(step, Command) else type(step).__name__
                raise BadDrill(
                    f"a scenario cannot have the step '{text.lower()}': explore injects the faults",
                    hint="use exec, expect, wait, sleep, repeat and parallel, and start, stop or"
                    " restart with the name of a service",
                    data={"key": key},
                )


def _names_services(nodes: Iterable[str], selectors: frozenset[str]) -> bool:
    return all(word.strip() in selectors for each in nodes for word in each.split(","))
