"""Runs the search of a fixture's `explore`, and turns its report into the result of a test."""

from __future__ import annotations

import asyncio
import inspect
import os
import shlex
import warnings
from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from dataclasses import replace
from typing import Any, TypeAlias

import pytest

from conclave.cluster.client.client import ClusterClient
from conclave.cluster.model.errors import BadRequest
from conclave.cluster.model.service_settings.settings import PORT
from conclave.tools.api.cluster import Cluster
from conclave.tools.api.handle import Duration, seconds
from conclave.tools.api.kube import KubeControlPlane
from conclave.tools.api.service_handle import ServiceHandle
from conclave.tools.explore.backend.choose import backend_for
from conclave.tools.explore.backend.workspace import open_workspace
from conclave.tools.explore.model.scenario import ExpectFunction, Function, FunctionTest, Scenario
from conclave.tools.explore.model.waits import READY_MS
from conclave.tools.explore.plan.choice import Choice, read_choice, with_properties
from conclave.tools.explore.plan.scenario import (
    PROGRAM,
    from_one_shot,
    from_program,
    from_test,
    with_entries,
    with_texts,
)
from conclave.tools.explore.plan.selector import Selector, read_selection
from conclave.tools.explore.report.document import SearchReport
from conclave.tools.explore.report.outcome import with_min_coverage
from conclave.tools.explore.report.view.progress import stuck_lines
from conclave.tools.explore.report.view.text import finding_lines, obsolete_texts, summary_lines
from conclave.tools.explore.search import Search
from conclave.tools.scenario.errors import ExecFailed
from conclave.tools.scenario.plan.drill import KubernetesPlan
from conclave.tools.scenario.plan.service import ServicePlan
from conclave.tools.scenario.plan.step import Exec, Expect, Step, Test
from conclave.tools.settings.service_declaration import plan_of

Words: TypeAlias = str | Sequence[str | os.PathLike[str]]
Sources: TypeAlias = str | os.PathLike[str] | Iterable[str | os.PathLike[str]]
Use: TypeAlias = Callable[[Cluster, ServiceHandle], object]
Act: TypeAlias = Callable[[ClusterClient], None]
KubeStep: TypeAlias = str | Callable[..., object]
KubeSteps: TypeAlias = KubeStep | Iterable[KubeStep]


class SearchFailed(AssertionError):
    """A search has a finding, or is inconclusive."""

    def __init__(self, report: SearchReport) -> None:
        findings = (line for each in report.findings for line in finding_lines(each))
        hint = [report.hint] if report.count("unclear") or report.has_tried_nothing else []
        super().__init__("\n".join([*findings, *summary_lines(report, whole=False), *hint]))
        self.report = report


def service_plan(command: Words | None, keys: Mapping[str, Any]) -> ServicePlan | None:
    """Return the plan of a service with the keys of `Cluster.service`; None = there is no command.

    Raises:
        BadRequest: a key is unknown, or its value cannot be read.
    """
    if command is None:
        if keys:
            raise BadRequest(
                f"{', '.join(keys)} requires a command", hint="test='cd DIR && A=1 ./test'"
            )
        return None
    run = command if isinstance(command, str) else shlex.join(os.fspath(it) for it in command)
    usual = {
        "ready": f"tcp://127.0.0.1:{PORT}" if PORT in run else None,
        "ready_timeout": READY_MS / 1e3,
    }
    directory = os.fspath(keys.get("directory", "."))
    given = {**usual, **keys, "run": run, "directory": directory}
    return plan_of(PROGRAM, given, lambda duration: 1e3 * seconds(duration))


def scenario_of(
    plan: ServicePlan | None,
    settings: Mapping[str, str],
    *,
    use: Use | None,
    setup: Callable[[Cluster], object] | None,
    expect: Use | None,
    allow_failure: bool,
    timeout: Duration | None,
    test: str | Use | None = None,
) -> Scenario:
    """Return the scenario of the arguments of `explore`.

    Raises:
        BadRequest, BadDrill: they cannot work.
    """
    for name, function in (("scenario", use), ("setup", setup), ("expect", expect)):
        if function is not None:
            _require_function(name, function)
    limit: dict[str, Any] = {} if timeout is None else {"timeout_ms": 1e3 * seconds(timeout)}
    first = [] if setup is None else [Function(act=_act(lambda cluster, _: setup(cluster)))]
    check = None if expect is None else ExpectFunction(act=_act(expect, is_check=True), **limit)
    if use is None and allow_failure:
        raise BadRequest("allow_failure requires a scenario")
    if test is not None or plan is None:
        step = _test_step(test, plan, _act, limit, has_scenario=use is not None)
        return _of_test(plan, step, check, settings, setup=first)
    if use is None:
        return from_one_shot(plan, settings, setup=first, check=check, **limit)
    action = Function(act=_act(use), allow_failure=allow_failure, **limit)
    steps: dict[str, Step] = {"the scenario": action}
    steps |= {} if check is None else {"the expectation": check}
    return from_program(plan, steps, settings, setup=first)


def kube_scenario_of(
    plan: ServicePlan | None,
    kube: KubeControlPlane[Any],
    *,
    steps: KubeSteps,
    test: KubeStep | None,
    install: Sources,
    images: Mapping[str, str],
    setup: KubeSteps,
    expect: KubeStep | None,
    ignore: str | Iterable[str],
    timeout: Duration | None,
    recovery: Duration | None,
) -> Scenario:
    """Return the scenario of the arguments of `conclave_kube.explore`.

    Raises:
        BadRequest, BadDrill: they cannot work.
    """
    limit: dict[str, Any] = {} if timeout is None else {"timeout_ms": 1e3 * seconds(timeout)}

    def act_of(given: Callable[..., object], *, is_check: bool = False) -> Act:
        parameters = inspect.signature(given).parameters.values()
        taken = sum(each.default is each.empty for each in parameters)
        return _act(lambda _, service: given(*(kube, service)[:taken]), is_check=is_check)

    def step_of(name: str, given: KubeStep, *, is_check: bool = False) -> Step:
        if isinstance(given, str):
            return (Expect if is_check else Exec)(command=given, **limit)
        _require_function(name, given)
        act = act_of(given, is_check=is_check)
        return (ExpectFunction if is_check else Function)(act=act, **limit)

    first = [step_of("setup", each) for each in _listed(setup)]
    named = {f"step {n}": step_of("a step", it) for n, it in enumerate(_listed(steps), 1)}
    check = None if expect is None else step_of("expect", expect, is_check=True)
    kubernetes = KubernetesPlan(
        nodes=len(kube.nodes), install=tuple(map(os.fspath, _listed(install))), images=dict(images)
    )
    if test is not None or plan is None:
        step = _test_step(test, plan, act_of, limit, has_scenario=bool(named))
        found = _of_test(plan, step, check, {}, setup=first, kubernetes=kubernetes)
    elif named:
        named |= {} if check is None else {"the expectation": check}
        found = from_program(plan, named, {}, setup=first, kubernetes=kubernetes)
    else:
        found = from_one_shot(plan, {}, setup=first, check=check, kubernetes=kubernetes, **limit)
    found = found.with_keys(ignore=tuple(map(str, _listed(ignore))))
    return found if recovery is None else found.with_keys(recovery_ms=1e3 * seconds(recovery))


def _test_step(
    test: KubeStep | None,
    plan: ServicePlan | None,
    act_of: Callable[[Any], Act],
    limit: Mapping[str, Any],
    *,
    has_scenario: bool,
) -> Step:
    if test is None:
        raise BadRequest("explore requires a command, a test, or both")
    if has_scenario:
        raise BadRequest("test and scenario cannot be used together")
    if isinstance(test, str):
        return Test(command=test, **limit)
    if not callable(test):
        raise BadRequest(
            f"test must be one shell command or one function, got {test!r}",
            hint="for several tests, use pytest.mark.parametrize",
        )
    _require_function("test", test)
    if plan is None:
        raise BadRequest(
            "a test without a program must be a command, because only a process gets faults",
            hint="test='pytest tests/test_shop.py::test_sell'",
        )
    return FunctionTest(act=act_of(test), **limit)


def _of_test(
    plan: ServicePlan | None,
    test: Step,
    check: Step | None,
    settings: Mapping[str, str],
    **keys: Any,
) -> Scenario:
    steps = {"the test": test} | ({} if check is None else {"the expectation": check})
    return (
        from_program(plan, steps, settings, **keys) if plan else from_test(steps, settings, **keys)
    )


def choice_of(only: str | Iterable[str], faults: str | Iterable[str]) -> Choice:
    """Read which runs a test wants.

    Raises:
        BadRequest: a name cannot be read.
    """
    return read_choice(_listed(only), _listed(faults))


def search(
    scenario: Scenario,
    choice: Choice,
    fail_on: str | Iterable[str],
    allow_error: str | Iterable[str],
    accept: Iterable[Mapping[str, object]],
    kube: KubeControlPlane[Any] | None = None,
    properties: str | Iterable[str] = (),
) -> SearchReport:
    """Perform a search, on the control plane of a test if there is one."""
    scenario = with_properties(scenario, _listed(properties), choice)
    scenario = with_texts(scenario, map(str, _listed(fail_on)), map(str, _listed(allow_error)))
    entries = [accept] if isinstance(accept, Mapping) else _listed(accept)
    scenario = replace(with_entries(scenario, entries), source="pytest")
    with open_workspace() as workspace:
        report = Search(backend_for(scenario, workspace, kube), choice, _repeats).run()
    return with_min_coverage(report)


def require_pass(report: SearchReport) -> None:
    """Warn about all that a search without findings has not shown.

    Raises:
        SearchFailed: it has not passed.
    """
    __tracebackhide__ = True
    if report.outcome != "passed":
        raise SearchFailed(report)
    if (
        report.main_notes
        or report.masks
        or report.stuck
        or obsolete_texts(report)
        or any(row.note or row.panics for row in report.runs)
    ):
        lines = *stuck_lines(report.stuck, whole=True), *summary_lines(report, whole=False)
        text = "\n".join(["`conclave explore` has passed, with warnings:", *lines])
        warnings.warn(text, pytest.PytestWarning, stacklevel=3)  # the line of the test


def _require_function(name: str, function: object) -> None:
    if not callable(function) or inspect.isgeneratorfunction(function):
        raise BadRequest(f"{name} must be a function without yield, got {function!r}")


def _listed(given: Any) -> list[Any]:
    return list(given) if isinstance(given, Iterable) and not isinstance(given, str) else [given]


def _repeats(name: str) -> str:
    label = "" if isinstance(read_selection(name), Selector) else "To reproduce: "
    return f"{label}explore(…, only={name!r})"


def _act(function: Use, *, is_check: bool = False) -> Act:
    """Return a step that calls a function with the cluster and the service of a run."""

    def act(client: ClusterClient) -> None:
        result = function(Cluster(client.name), ServiceHandle(client, PROGRAM))
        if inspect.isawaitable(result):
            result = asyncio.run(_awaited(result))
        if is_check and result is False:
            raise ExecFailed("it returned False")

    return act


async def _awaited(result: Awaitable[object]) -> object:
    return await result
