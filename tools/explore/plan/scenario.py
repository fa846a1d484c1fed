"""Builds the scenario of a search from a drill file, or from a command and its steps."""

from __future__ import annotations

import dataclasses
import json
import shlex
from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import islice
from typing import Final

import msgspec
from msgspec.structs import replace

from conclave.cluster.model.errors import BadRequest
from conclave.cluster.model.service_settings.settings import PORT
from conclave.tools.explore.faults.table import read_faults
from conclave.tools.explore.model.properties import read_properties
from conclave.tools.explore.model.scenario import (
    ONE_NODE,
    Function,
    OneShot,
    OneShotTest,
    Scenario,
    given_timeout_ms,
    is_test,
)
from conclave.tools.explore.model.waits import READY_MS, STEP_MS
from conclave.tools.explore.plan.selector import read_selection
from conclave.tools.kube.control_plane.part import APISERVER, FAKE_NODES
from conclave.tools.scenario.errors import BadDrill
from conclave.tools.scenario.plan.drill import AcceptEntry, Drill, KubernetesPlan
from conclave.tools.scenario.plan.file import describe_step
from conclave.tools.scenario.plan.service import ReadyPlan, ServicePlan, part_of, service_selectors
from conclave.tools.scenario.plan.step import (
    Command,
    Parallel,
    Repeat,
    Restart,
    Shell,
    Sleep,
    Start,
    Step,
    Stop,
    Test,
    Wait,
    step_name,
)
from conclave.tools.scenario.plan.validate import validate_drill
from conclave.tools.scenario.plan.variable import for_shell

STEPS_MAX: Final = 1_000
PROGRAM: Final = "app"
"""The name of the service in a scenario without a file."""
TEST: Final = "test"
"""The name of the service as which a test runs alone."""
OF_DRILLS: Final = ("workload", "steady", "budget", "abort", "seed", "hold_fresh_ms")
UNUSED_CHECKS: Final = ("probe", "probes", "writes", "fresh")
"""Their requests come at random times, so no two runs would agree."""
OF_LEADERS: Final = frozenset({"two_leaders_max_ms", "no_leader_max_ms"})
ENTRY_HINT: Final = "a finding prints its entry, with 'reason', 'symptom' and a list of 'runs'"


def from_drill(drill: Drill, settings: Mapping[str, str]) -> Scenario:
    """Return the scenario of a drill. `settings` replace those of its cluster.

    Raises:
        BadDrill: it has a fault, or a service that a search cannot start or trace.
    """
    drill = _without_control_plane(drill)
    if not drill.services:
        drill = _with_tests_as_services(drill)
    if not drill.services:
        raise BadDrill(
            f"{drill.name} has no services, so there are no requests to explore",
            hint='add services: {app: {run: "./app"}}, with `restart: on-failure` if the program'
            " runs to completion; for an existing test, add a test step",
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
    for key, read in (("faults", read_faults), ("properties", read_properties)):
        try:
            read(getattr(drill, key) or ())
        except BadRequest as error:
            raise BadDrill(error.message, hint=error.advice, data={"key": key}) from error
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
    without_checks = {key: getattr(ServicePlan(), key) for key in UNUSED_CHECKS}
    runnable = replace(
        drill,
        cluster=replace(cluster, settings={**cluster.settings, **settings}),
        services={name: replace(plan, **without_checks) for name, plan in drill.services.items()},
        steps=steps,
        accept=tuple(_checked_entries(drill.accept)),
        always=tuple(step for step in drill.always if isinstance(step, Shell | Function)),
    )
    return Scenario(drill=runnable, dropped=tuple(_unused_keys(drill)))


def from_program(
    plan: ServicePlan,
    steps: Mapping[str, Step],
    settings: Mapping[str, str],
    *,
    setup: Iterable[Step] = (),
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
    drill = Drill(name=PROGRAM, services={PROGRAM: plan}, steps=(), kubernetes=kubernetes)
    return _titled(drill, steps, settings, setup)


def from_one_shot(
    plan: ServicePlan,
    settings: Mapping[str, str],
    *,
    setup: Iterable[Step] = (),
    check: Step | None = None,
    timeout_ms: float = STEP_MS,
    kubernetes: KubernetesPlan | None = None,
) -> Scenario:
    """Return the scenario of a program that exits by itself: it runs twice.

    Raises:
        BadDrill: the command cannot work.
    """
    first = OneShot(service=PROGRAM, timeout_ms=timeout_ms)
    steps: dict[str, Step] = {
        "the first run": first,
        "the second run": replace(first, is_second=True),
    }
    if check is not None:
        steps["the expectation"] = check
    once = replace(plan, restart="never")
    found = from_program(once, steps, settings, setup=setup, kubernetes=kubernetes)
    dropped = list(found.dropped)
    if plan.restart not in (None, "never"):
        dropped.append(f"services.{PROGRAM}.restart")
    if plan.ready:
        dropped.append(f"services.{PROGRAM}.ready")
    return dataclasses.replace(found, dropped=tuple(dropped))


def from_drill_with_test(drill: Drill, test: Test, settings: Mapping[str, str]) -> Scenario:
    """As `from_drill`, with a test instead of the drill's steps."""
    found = from_drill(replace(drill, steps=(test,), repeat=1, properties=()), settings)
    unused = ["properties"] if drill.properties else []
    return dataclasses.replace(found, dropped=(*unused, *found.dropped))


def from_test(
    steps: Mapping[str, Step],
    settings: Mapping[str, str],
    *,
    setup: Iterable[Step] = (),
    kubernetes: KubernetesPlan | None = None,
) -> Scenario:
    """Return the scenario of a test that is the program. `steps` is as for `from_program`.

    Raises:
        BadDrill: a command cannot work.
    """
    return _titled(Drill(name=TEST, steps=(), kubernetes=kubernetes), steps, settings, setup)


def with_entries(scenario: Scenario, entries: Iterable[object]) -> Scenario:
    """Return a scenario with more entries of `accept`, each a mapping or its JSON.

    Raises:
        BadRequest: one is invalid.
    """
    return scenario.with_keys(accept=(*scenario.drill.accept, *map(_read_entry, entries)))


def with_texts(scenario: Scenario, fail_on: Iterable[str], allow_error: Iterable[str]) -> Scenario:
    """Return a scenario with more texts for both keys.

    Raises:
        BadRequest: an empty text would allow each failure.
    """
    allowed = (*scenario.drill.allow_error, *allow_error)
    if not all(map(str.strip, allowed)):
        raise BadRequest(
            "an allowed error must not be empty, because it would match any failure",
            hint="give --allow-error, or allow_error, a part of the test's output",
        )
    return scenario.with_keys(fail_on=(*scenario.drill.fail_on, *fail_on), allow_error=allowed)


def _titled(
    drill: Drill, steps: Mapping[str, Step], settings: Mapping[str, str], setup: Iterable[Step]
) -> Scenario:
    checked = from_drill(replace(drill, steps=tuple(steps.values())), settings)
    titles = dict(enumerate(steps, 1))
    return dataclasses.replace(checked.with_keys(setup=tuple(setup)), titles=titles)


def _with_tests_as_services(drill: Drill) -> Drill:
    """Only the requests of a service pass the proxy."""
    services, steps = dict[str, ServicePlan](), list[Step]()
    for step in drill.steps:
        if not isinstance(step, Test):
            steps.append(step)
            continue
        name = f"{TEST}{len(services) + 1}" if services else TEST
        services[name] = ServicePlan(run=step.command, restart="never")
        own = OneShotTest(service=name, command=step.command)
        steps.append(replace(own, timeout_ms=given_timeout_ms(step) or own.timeout_ms))
    return replace(drill, services=services, steps=tuple(steps))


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
                branches = tuple(
                    _flat(branch, f"{key}.parallel[{index}]", selectors)
                    for index, branch in enumerate(step.branches)
                )
                if any(is_test(each) for branch in branches for each in branch):
                    raise BadDrill(
                        "a scenario cannot have a test within 'parallel'",
                        hint="make the test a step of its own",
                        data={"key": key},
                    )
                yield Parallel(branches=branches)
            case Shell() | Sleep() | Wait() | Function() | OneShot():
                yield step
            case Start() | Stop() | Restart() if _names_services(step.nodes, selectors):
                yield step
            case _:
                text = describe_step(step) if isinstance(step, Command) else type(step).__name__
                raise BadDrill(
                    f"a scenario cannot have the step '{text.lower()}': explore injects the faults",
                    hint="use exec, expect, test, wait, sleep, repeat and parallel, and start,"
                    " stop or restart with the name of a service",
                    data={"key": key},
                )


def _names_services(nodes: Iterable[str], selectors: frozenset[str]) -> bool:
    return all(word.strip() in selectors for each in nodes for word in each.split(","))


def _without_control_plane(drill: Drill) -> Drill:
    """Replace the services that run `conclave kube exec` by the key `kubernetes`. A search starts
    its control plane once, so they are not among the services of its runs."""
    parts = {name: plan for name, plan in drill.services.items() if part_of(plan)}
    if not parts:
        return drill
    usual = drill.kubernetes or KubernetesPlan()
    try:
        words = {part_of(plan): shlex.split(plan.run) for plan in parts.values()}
        server = words.get(APISERVER.name, [])
        server_flags = server[server.index("--") + 1 :] if "--" in server else []
        kubernetes = replace(
            usual,
            nodes=int(_option(words.get(FAKE_NODES, []), "--nodes") or usual.nodes),
            flags=(*usual.flags, *server_flags),
            bin=_option(server, "--bin") or usual.bin,
        )
    except ValueError as error:
        raise BadDrill(
            f"cannot parse 'run' of the services {', '.join(parts)}: {error}",
            hint="replace these services with 'kubernetes: true'",
            data={"key": "services"},
        ) from error
    services = dict[str, ServicePlan]()
    for name, plan in drill.services.items():
        if name not in parts:
            depends_on = tuple(each for each in plan.depends_on if each not in parts)
            services[name] = replace(plan, depends_on=depends_on)
    return replace(drill, services=services, kubernetes=kubernetes)


def _option(words: Sequence[str], name: str) -> str | None:
    """Return the value of `--name value` or `--name=value`."""
    apart = [each for word in words for each in word.split("=", 1)]
    return apart[apart.index(name) + 1] if name in apart[:-1] else None


def _unused_keys(drill: Drill) -> Iterator[str]:
    """Yield the keys that only drills use, as a file spells them. The report names them."""
    usual = Drill(name="", steps=())
    for key in OF_DRILLS:
        if getattr(drill, key) != getattr(usual, key):
            yield key.removesuffix("_ms")
    if drill.always != usual.always:
        for step in drill.always:
            if not isinstance(step, Shell):
                yield f"'{step_name(step)}' in always"
    for name, plan in drill.services.items():
        yield from (f"services.{name}.{key}" for key in UNUSED_CHECKS if getattr(plan, key))
        for key in plan.budget.limits:
            if not (plan.leads and key in OF_LEADERS):
                yield f"services.{name}.budget.{key.removesuffix('_ms')}"


def _read_entry(given: object) -> AcceptEntry:
    try:
        entry = msgspec.convert(json.loads(given) if isinstance(given, str) else given, AcceptEntry)
    except (ValueError, msgspec.ValidationError, RecursionError) as error:
        raise BadRequest(f"invalid entry of 'accept': {error}", hint=ENTRY_HINT) from error
    return _checked_entry(entry)


def _checked_entries(entries: Iterable[AcceptEntry]) -> Iterator[AcceptEntry]:
    """An error names the entry's place in the file."""
    for number, entry in enumerate(entries):
        try:
            yield _checked_entry(entry)
        except BadRequest as error:
            place = {"key": f"accept[{number}]"}
            raise BadDrill(error.message, hint=error.advice, data=place) from error


def _checked_entry(entry: AcceptEntry) -> AcceptEntry:
    """Return an entry with plain texts, which have the names of variables, as reports do."""
    if not entry.reason.strip():
        raise BadRequest("an entry of 'accept' needs a reason", hint=ENTRY_HINT)
    if not entry.symptom.strip("* "):
        raise BadRequest("an entry of 'accept' needs a symptom", hint=ENTRY_HINT)
    if not entry.runs:
        raise BadRequest("an entry of 'accept' needs runs", hint=ENTRY_HINT)
    runs = tuple(map(for_shell, entry.runs))
    for name in runs:
        read_selection(name)  # raises if it is invalid
    return AcceptEntry(reason=for_shell(entry.reason), symptom=for_shell(entry.symptom), runs=runs)
