"""Builds the scenario of a search from a drill file, or from a command and its steps."""

from __future__ import annotations

import dataclasses
from collections.abc import Iterable, Iterator, Mapping
from itertools import islice
from typing import Final

from msgspec.structs import replace

from conclave.cluster.model.errors import BadRequest
from conclave.cluster.model.service_settings import PORT
from conclave.tools.drill.errors import BadDrill
from conclave.tools.drill.plan.drill import Drill, KubernetesPlan
from conclave.tools.drill.plan.file import describe_step
from conclave.tools.drill.plan.service import ReadyPlan, ServicePlan, service_selectors
from conclave.tools.drill.plan.step import (
    Command,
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
from conclave.tools.explore.model.scenario import (
    ONE_NODE,
    Function,
    OneShot,
    Scenario,
)
from conclave.tools.explore.model.waits import READY_MS
from conclave.tools.explore.plan.entry import checked_entries, read_entry
from conclave.tools.explore.plan.parts import without_parts
from conclave.tools.explore.plan.unused import UNUSED_CHECKS, unused_keys

STEPS_MAX: Final = 1_000
PROGRAM: Final = "app"
"""The name of the service in a scenario without a file."""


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


def with_entries(scenario: Scenario, entries: Iterable[object]) -> Scenario:
    """Return a scenario with more entries of `accept`, each a mapping or its JSON.

    Raises:
        BadRequest: one is invalid.
    """
    return scenario.with_keys(accept=(*scenario.drill.accept, *map(read_entry, entries)))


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
