"""Runs the services of a drill beside the nodes, and measures them.

A service with a command is started before the load begins, and removed at the end. One without a
command belongs to the cluster. If a step has stopped it, it is started again.
"""

from __future__ import annotations

import os
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any, Final

from msgspec.structs import replace

from conclave.cluster.client.client import ClusterClient
from conclave.cluster.document import ServiceDocument, StatusDocument, exit_reason
from conclave.cluster.errors import ClusterError, NoSuchNode, StartFailed, WaitTimeout
from conclave.cluster.service_settings import ServiceSettings, start_order
from conclave.cluster.state import State
from conclave.cluster.variables import TLS_VARIABLES, program_variables
from conclave.tools.drill.judge.service import ServiceRun, is_death
from conclave.tools.drill.judge.users import ProbeResult
from conclave.tools.drill.plan.service import ServicePlan, settings_of
from conclave.tools.drill.run.requirements import in_order, part_of
from conclave.tools.kube.control_plane.files import PlaneFiles
from conclave.tools.kube.control_plane.part import APISERVER, FAKE_NODES, FAKE_NODES_PATTERN
from conclave.tools.kube.control_plane.plane import last_port

SERVED_MS: Final = 15_000.0
"""A service has this long to serve its users again after the last fault."""
POLL_S: Final = 0.1
ENDED: Final = frozenset({State.EXITED.value, State.FAILED.value, State.STOPPED.value})
"""States in which a service stays until a command starts it."""
LINES_BEFORE: Final = 6
LINES_AFTER: Final = 6
LINE_MAX: Final = 400
LOG_BYTES: Final = 16_384
"""Read before and after the position in the log."""
LOGS_MAX: Final = 100
"""Failures of one service with log lines."""


@contextmanager
def running_services(
    plans: Mapping[str, ServicePlan], client: ClusterClient, set_up: Callable[[], object]
) -> Iterator[None]:
    """Start the services of a drill: a control plane and what it needs, then `set_up`, then the
    others.

    Raises:
        ClusterError: a service did not start, or the cluster has none of that name.
    """
    to_end = {name: plan for name, plan in plans.items() if not plan.added}

    def start(names: Sequence[str]) -> None:
        for name in names:
            plan = plans[name]
            if plan.added:  # refused if the cluster has one of this name, which then stays
                _add(client, fitted(settings_of(name, plan), plan, client))
                to_end[name] = plan

    try:
        needs = {name: plan.depends_on for name, plan in in_order(plans).items()}
        names = start_order(needs)
        early = max((n for n, name in enumerate(names, 1) if part_of(plans[name])), default=0)
        start(names[:early])
        set_up()
        start(names[early:])
        yield
    finally:
        end_services(to_end, client)


def fitted(settings: ServiceSettings, plan: ServicePlan, client: ClusterClient) -> ServiceSettings:
    """Add what the parts of a control plane need besides their command."""
    name = part_of(plan)
    if not name:
        return settings
    settings = replace(settings, caches=True)
    if name == FAKE_NODES:
        return replace(settings, parts=FAKE_NODES_PATTERN)
    if name == APISERVER.name and not settings.port:
        # The kubeconfigs of the cluster may name a port already.
        status = client.status()
        return replace(settings, port=last_port(PlaneFiles(Path(status["directory"])), status))
    return settings


def _add(client: ClusterClient, settings: ServiceSettings) -> None:
    try:
        client.add_service(settings)
    except (StartFailed, WaitTimeout) as error:
        # The log may be deleted with the cluster of the drill. The error has its last lines.
        error.hint = "check its command and its 'ready' check"
        raise


def end_services(plans: Mapping[str, ServicePlan], client: ClusterClient) -> None:
    """Remove the services that the drill has started, and repair the others."""
    for name, plan in plans.items():
        with suppress(ClusterError):  # it is gone already, or the cluster is
            if plan.added:
                client.remove_service(name)
            else:
                client.resume([name])
                client.start([name])


def rows_of(plans: Mapping[str, ServicePlan], status: StatusDocument) -> dict[str, ServiceDocument]:
    """Return the status of the drill's services.

    Raises:
        NoSuchNode: the cluster has no such service.
    """
    rows = {row["name"]: row for row in status["services"]}
    for name in plans:
        if name not in rows:
            raise NoSuchNode(
                f"the cluster has no service {name!r}",
                hint=f"add 'run' to the drill's service {name}, or start it: conclave service add",
            )
    return {name: rows[name] for name in plans}


def service_runs(
    plans: Mapping[str, ServicePlan],
    before: Mapping[str, ServiceDocument],
    after: Mapping[str, ServiceDocument],
    events: Sequence[Mapping[str, Any]],
    logs: Mapping[str, str],
    hide: Callable[[str], str],
    answers: Mapping[str, tuple[ProbeResult, ...]],
    down: Mapping[str, str],
) -> Iterator[ServiceRun]:
    """Yield what the verdict has to know about each service.

    Args:
        logs: the paths of the services' log files.
        hide: removes secrets from a line.
        answers: the results of their probes.
        down: as `silent_services`.
    """
    for name, plan in plans.items():
        failures = [
            event
            for event in events
            if event.get("node") == name
            and (event["type"] == "service.unavailable" or is_death(event))
        ]
        yield ServiceRun(
            name=name,
            budget=plan.budget,
            probes=after[name]["probes"] - before[name]["probes"],
            failed=after[name]["failed"] - before[name]["failed"],
            answers=answers[name],
            down=hide(down.get(name, "")),
            logs={
                event["seq"]: lines_around(Path(logs[name]), event["log_offset"], hide)
                for event in failures[:LOGS_MAX]
            },
        )


def lines_around(path: Path, offset: int, hide: Callable[[str], str] = str) -> tuple[str, ...]:
    """Return the lines of a log before and after an offset in bytes, without secrets."""
    try:
        with open(path, "rb") as file:
            # A log that was begun again is shorter.
            offset = min(offset, os.fstat(file.fileno()).st_size)
            file.seek(max(0, offset - LOG_BYTES))
            before, after = file.read(min(offset, LOG_BYTES)), file.read(LOG_BYTES)
    except OSError:
        return ()
    whole = before.rfind(b"\n") + 1  # the last line may go on after the offset
    earlier = before[:whole].decode(errors="replace").splitlines()[-LINES_BEFORE:]
    later = (before[whole:] + after).decode(errors="replace").splitlines()[:LINES_AFTER]
    return tuple(hide(line)[:LINE_MAX] for line in [*earlier, *later])


def exec_variables(status: StatusDocument) -> dict[str, str]:
    """Return the environment of a drill's commands: where the cluster and its services are."""
    ports = {
        f"{row['name'].replace('-', '_').upper()}_PORT": str(row["port"])
        for row in status["services"]
    }
    kept = {name: text for name, text in os.environ.items() if name not in TLS_VARIABLES}
    return {**kept, **program_variables(status), **ports}


def ended_service(plans: Mapping[str, ServicePlan], status: StatusDocument) -> str:
    """Return which service has ended for good; "" = none."""
    for name, row in rows_of(plans, status).items():
        if row["state"] in ENDED and row["exit"] is not None:
            return f"service {name} has ended: {exit_reason(row['exit'])}"
    return ""


def service_trouble(plans: Mapping[str, ServicePlan], status: StatusDocument) -> str:
    """Return why a service does not serve its users; "" = all do."""
    for name, row in rows_of(plans, status).items():
        if row["state"] != "running":
            return f"service {name} is {row['state']}"
        if row["available"] and not row["probes"]:
            return f"service {name} has not answered its first probe yet"
        if row["available"] is False:
            return f"service {name} does not answer its probe: {row['outages'][-1]['error']}"
    return ""


def silent_services(
    plans: Mapping[str, ServicePlan], client: ClusterClient, now_ms: Callable[[], float]
) -> dict[str, str]:
    """End the pauses of services, and wait until the probes of all are answered again. Return
    those that were not, each with the reason.

    Args:
        now_ms: returns the time on the clock of the supervisor's events.
    """
    if plans:
        client.resume(list(plans))
    began_ms = now_ms()
    waiting = {
        name: {probe for probe, *_ in client.service_answers(name)}
        for name, row in rows_of(plans, client.status()).items()
        if row["state"] not in ENDED
    }
    while waiting:
        for name, probes in tuple(waiting.items()):
            probes -= {probe for probe, _, _, ok in client.service_answers(name, began_ms) if ok}
            if not probes:
                del waiting[name]
        if not waiting or now_ms() - began_ms > SERVED_MS:
            break
        time.sleep(POLL_S)
    rows = rows_of(plans, client.status())
    return {name: _last_error(rows[name]) for name in sorted(waiting)}


def _last_error(row: ServiceDocument) -> str:
    """Return what a service that does not answer did last."""
    outages = row["outages"]
    why = outages[-1]["error"] if outages and outages[-1]["ended_ms"] is None else "no answer"
    return f"it did not answer any more after the last fault had ended: {why}"
