"""Runs the services of a drill beside the nodes, and measures them.

A service with a command is started before the load begins, and removed at the end. One without a
command belongs to the cluster. If a step has stopped it, it is started again.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager, suppress
from math import inf
from pathlib import Path
from typing import Any, Final

from msgspec.structs import replace

from conclave.cluster.client.client import ClusterClient
from conclave.cluster.model.capabilities import capabilities_of
from conclave.cluster.model.document import ServiceDocument, StatusDocument, service_rows
from conclave.cluster.model.errors import ClusterError, NoSuchNode, StartFailed, WaitTimeout
from conclave.cluster.model.hints import Hint, command
from conclave.cluster.model.service_settings.settings import ServiceSettings
from conclave.cluster.settings.variables import (
    kube_variables,
)
from conclave.tools.drill.judge.service import ServiceRun
from conclave.tools.drill.judge.users import ProbeResult
from conclave.tools.drill.run.service_log import lines_around, timed_lines
from conclave.tools.kube.control_plane.files import PlaneFiles
from conclave.tools.kube.control_plane.part import APISERVER, FAKE_NODES, FAKE_NODES_PATTERN
from conclave.tools.kube.control_plane.plane import last_port
from conclave.tools.kube.stand_in.report import read_report
from conclave.tools.scenario.measure.events import is_death
from conclave.tools.scenario.measure.leaders import PromiseRun
from conclave.tools.scenario.plan.service import (
    ServiceBudget,
    ServicePlan,
    is_traced,
    part_of,
    service_order,
    settings_of,
)

RECORD_MS: Final = 24 * 3_600_000
"""The supervisor ends a recording after a day if neither the drill nor its guardian does."""
LOGS_MAX: Final = 100
"""Failures of one service with log lines."""


@contextmanager
def running_services(
    plans: Mapping[str, ServicePlan],
    client: ClusterClient,
    set_up: Callable[[], object],
    *,
    kubernetes: bool = False,
    has_images: bool = False,
) -> Iterator[None]:
    """Start the services of a drill: a control plane and what it needs, then `set_up`, then the
    others.

    Args:
        kubernetes: the drill has this key. Otherwise, only services with `trace: true` reach a
            control plane through the proxy.
        has_images: as for `settings_of`.

    Raises:
        ClusterError: a service did not start.
    """
    status = client.status()
    to_end = {name: plan for name, plan in plans.items() if not plan.added}

    def start(names: Sequence[str]) -> None:
        for name in names:
            plan = plans[name]
            if plan.added:  # refused if the cluster has one of this name, which then stays
                settings = fitted(settings_of(name, plan, has_images=has_images), plan, status)
                if settings.trace and not (kubernetes or plan.trace):
                    direct = kube_variables(Path(status["directory"]))
                    settings = replace(settings, environment={**direct, **settings.environment})
                _add(client, settings)
                to_end[name] = plan

    try:
        names = service_order(in_order(plans))
        early = max((n for n, name in enumerate(names, 1) if part_of(plans[name])), default=0)
        start(names[:early])
        set_up()
        start(names[early:])
        yield
    finally:
        end_services(to_end, client)


def in_order(plans: Mapping[str, ServicePlan]) -> dict[str, ServicePlan]:
    """Put the control plane first, and its API server before the others: they all need it."""

    def place(row: tuple[str, ServicePlan]) -> int:
        part = part_of(row[1])
        return 0 if part == APISERVER.name else 1 if part else 2

    return dict(sorted(plans.items(), key=place))


def fitted(settings: ServiceSettings, plan: ServicePlan, status: StatusDocument) -> ServiceSettings:
    """Add the default of `trace`, and what the parts of a control plane need besides their
    command."""
    # The programs of a target have the proxy's certificates, with or without a trace.
    tls = None if capabilities_of(status).needs_consent else status["tls"]
    traced = is_traced(plan, client_certificates=bool(tls and tls["cert"]))
    settings = replace(settings, trace=traced)
    name = part_of(plan)
    if not name:
        return settings
    settings = replace(settings, caches=True)
    if name == FAKE_NODES:
        return replace(settings, parts=FAKE_NODES_PATTERN)
    if name == APISERVER.name and not settings.port:
        # The kubeconfigs of the cluster may name a port already.
        return replace(settings, port=last_port(PlaneFiles(Path(status["directory"])), status))
    return settings


def _add(client: ClusterClient, settings: ServiceSettings) -> None:
    try:
        client.add_service(settings)
    except (StartFailed, WaitTimeout) as error:
        # The log may be deleted with the cluster of the drill. The error has its last lines.
        cause = read_report(client.status(), *settings.replica_names).hint
        error.advice = Hint(cause or "check its command and its 'ready' check")
        raise


def end_services(plans: Mapping[str, ServicePlan], client: ClusterClient) -> None:
    """Remove the services that the drill has started, and repair the others, unless their owner
    has paused or stopped them."""
    for name, plan in plans.items():
        with suppress(ClusterError):  # it is gone already, or the cluster is
            if plan.added:
                client.service_rm(name)
            else:
                _stop_recording(client, name)
                rows = client.status()["services"]
                if any(row["name"] == name and row.get("by_owner") for row in rows):
                    continue
                client.resume([name])
                client.start([name])


def rows_of(plans: Mapping[str, ServicePlan], status: StatusDocument) -> dict[str, ServiceDocument]:
    """Return the status of the drill's services.

    Raises:
        NoSuchNode: the cluster has no such service.
    """
    rows = service_rows(status)
    for name in plans:
        if name not in rows:
            raise NoSuchNode(
                f"service {name!r} not found in the cluster",
                hint=Hint(
                    f"add 'run' to the drill's service {name}, or start it: ",
                    command("service.add", name, run="COMMAND"),
                ),
            )
    return {name: rows[name] for name in plans}


def budget_of(plan: ServicePlan, row: ServiceDocument) -> ServiceBudget:
    """Return the limits of a drill, and where it sets none, those of the cluster's service."""
    return ServiceBudget(**{**row.get("budget", {}), **plan.budget.limits})


@contextmanager
def recording_promises(
    plans: Mapping[str, ServicePlan], client: ClusterClient, hold_fresh_ms: float
) -> Iterator[None]:
    """Let the supervisor ask `writes` and `fresh` of these services while the block lasts."""
    with ExitStack() as exits:
        for name, row in rows_of(plans, client.status()).items():
            if row.get("promises"):
                exits.callback(_stop_recording, client, name)
                client.service_record(name, RECORD_MS, round(hold_fresh_ms))
        yield


def _stop_recording(client: ClusterClient, name: str) -> None:
    with suppress(ClusterError):  # it is gone already, or the cluster is
        client.service_record(name, 0)


def service_run(
    client: ClusterClient,
    row: ServiceDocument,
    events: Sequence[Mapping[str, Any]],
    offset_ms: float,
    began_at_ms: float,
    hide: Callable[[str], str],
) -> ServiceRun:
    """End the recording of a service, and return its answers and its log.

    Args:
        offset_ms: turns a time of the supervisor's events into one of the report.
        began_at_ms: when the load began, in milliseconds since the epoch.
        hide: removes secrets from a line.
    """
    name, replicas = row["name"], tuple(row.get("replicas", ()))
    promises = _promises(client, row, offset_ms, hide) if row.get("promises") else PromiseRun()
    answers = tuple(
        ProbeResult(probe, sent_ms + offset_ms, took_ms, ok)
        for probe, sent_ms, took_ms, ok in client.service_answers(name, since_ms=-offset_ms)[
            "answers"
        ]
    )
    known = [each for each in answers if each.took_ms is not None]
    paths = client.logs([name])["paths"]
    failures = [
        event
        for event in events
        if event.get("node") in paths
        and (event["type"] == "service.unavailable" or is_death(event))
    ]
    return ServiceRun(
        name=name,
        replicas=replicas,
        probes=len(known),
        failed=sum(not each.ok for each in known),
        answers=answers,
        early_errors={
            each.get("probe", ""): hide(each["error"])
            for each in row["outages"]
            if each["began_ms"] <= -offset_ms < (each["ended_ms"] or inf)
        },
        promises=promises,
        lines=timed_lines(paths, began_at_ms, hide),
        logs={
            event["seq"]: lines_around(Path(paths[event["node"]]), event["log_offset"], hide)
            for event in failures[:LOGS_MAX]
        },
    )


def _promises(
    client: ClusterClient, row: ServiceDocument, offset_ms: float, hide: Callable[[str], str]
) -> PromiseRun:
    found = client.service_promises(row["name"], -offset_ms, final=True)
    return PromiseRun(
        keys=tuple(row["promises"]),
        leads=tuple(
            (each, sent + offset_ms, known + offset_ms, yes)
            for each, sent, known, yes in found["leads"]
        ),
        timeouts=tuple((each, at_ms + offset_ms) for each, at_ms in found["timeouts"]),
        commits=tuple((number, at_ms + offset_ms) for number, at_ms in found["commits"]),
        fresh=tuple((each, at_ms + offset_ms, number) for each, at_ms, number in found["fresh"]),
        writes=None if found["writes"] is None else tuple(found["writes"]),
        write_times=tuple(
            (number, sent + offset_ms, acked + offset_ms)
            for number, sent, acked in found["write_times"]
        ),
        list_error=hide(found["errors"].get("list", "")),
    )
