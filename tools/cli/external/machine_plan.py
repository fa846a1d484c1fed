"""Shows what a command would do on the machines of a connected cluster, and asks."""

from __future__ import annotations

import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from typing import Any, Final, cast

import click

from conclave.cluster.client.client import ClusterClient
from conclave.cluster.directories.known_clusters import describe
from conclave.cluster.model import hints
from conclave.cluster.model.document import StatusDocument, service_rows
from conclave.cluster.model.errors import NoSuchNode, NotRunning
from conclave.cluster.model.external import check_may_maintain
from conclave.cluster.model.machine_plan import MachinePlan, PlannedStep
from conclave.cluster.settings.config import load
from conclave.tools.cli.deletion import confirm
from conclave.tools.cli.framework.chosen_cluster import connect
from conclave.tools.cli.framework.session import Session
from conclave.tools.cli.recorded import is_name
from conclave.tools.terminal.progress_bar import WorkBar
from conclave.tools.terminal.view.table import printable
from conclave.wording import listed

SCHEMA: Final = "conclave/plan.v1"
UNCHANGED: Final = "nothing was changed"
RESUME_S: Final = 60.0
"""After this time, a change that is still unfinished is taken over by the command."""
POLL_S: Final = 0.2
PLAN_OPTIONS: Final[tuple[Callable[..., Any], ...]] = (
    click.option("--dry-run", is_flag=True, help="Only print the plan."),
    click.option(
        "--yes", is_flag=True, help="Do not prompt for confirmation on a connected cluster."
    ),
)


def needs_plan(client: ClusterClient) -> bool:
    """Whether changes run commands on machines. The stored settings tell that, so the supervisor
    of a local cluster gets no further call."""
    found = load(describe(client.name).directory / "cluster.json")
    return found is not None and found[0].capabilities.plans_changes


def reconnect(session: Session, client: ClusterClient, *, dry_run: bool, yes: bool) -> list[str]:
    """Start the supervisor of a connected cluster again, which an interruption may have ended.

    Returns the unfinished operations, which it then completes. So a dry run starts none for them.
    """
    with suppress(NotRunning):
        client.status()
        return []
    from conclave.cluster.entry import inspection
    from conclave.tools.cli.external.connection import Connection

    name = client.name
    unfinished = [*filter(None, [inspection.unfinished_replacement(name)])]
    unfinished += inspection.unfinished_changes(name)
    what = listed([f"'{each}'" for each in unfinished]) if unfinished else ""
    if unfinished and dry_run:
        text = f"the supervisor of {name!r} does not run, and its next start completes {what}"
        raise NotRunning(text, hint=hints.command("connect", name))
    if unfinished:
        confirm(session, f"complete the unfinished {what} in {name}", yes, no=UNCHANGED)
    Connection(name, accepts_other=False).reopen()
    return unfinished


def _replaced(session: Session, client: ClusterClient, unfinished: Sequence[str]) -> list[str]:
    """Wait for the attempts of a new supervisor, and return the nodes that it has replaced."""
    end_s = time.monotonic() + RESUME_S
    with WorkBar(f"completing {listed(unfinished)}", shown=session.draws):
        while client.status()["operation"] and time.monotonic() < end_s:
            time.sleep(POLL_S)
    names: list[str] = []
    for event in client.events():
        if event["type"] == "cluster.starting":
            names.clear()
        elif event["type"] == "change.finished":
            names.append(event["node"])
    return names


def machine_lines(client: ClusterClient, command: str) -> tuple[list[PlannedStep], list[str]]:
    """The steps of a recovery or a restore, and their lines. A local cluster has none."""
    steps = plan_of(client, command)["steps"] if needs_plan(client) else []
    return steps, ["On the machines:", *step_lines(steps)] if steps else []


def plan_of(client: ClusterClient, command: str, nodes: Sequence[str] = ()) -> MachinePlan:
    return client.plan(cast("Any", command), nodes)  # the supervisor checks the name


def step_lines(steps: Sequence[PlannedStep]) -> list[str]:
    """One line for each command, behind the machine that runs it."""
    places = list(map(_place_of, steps))
    width = max(map(len, places), default=0)
    return [
        printable(f"  {place:{width}}  {line}")
        for place, step in zip(places, steps, strict=True)
        for command in step["commands"]
        for line in command.splitlines()
    ]


def _place_of(step: PlannedStep) -> str:
    if not step["node"]:
        return "etcd"
    way = f"{step['via']}, sudo" if step["sudo"] else step["via"]
    return f"{step['node']} ({way})"


def _check_names(status: StatusDocument, selectors: Sequence[str]) -> None:
    """Raise `NoSuchNode` for a name that is neither a node nor a service."""
    names = [each["name"] for each in status["nodes"]]
    for selector in map(str.lower, selectors):
        if is_name(selector) and selector not in names and selector not in service_rows(status):
            data = {"selector": selector, "nodes": names}
            raise NoSuchNode(
                f"no node matches {selector!r}", hint=hints.command("status"), data=data
            )


def agreed_nodes(
    session: Session, command: str, selectors: Sequence[str], *, dry_run: bool, yes: bool
) -> Sequence[str] | None:
    """The nodes for `start` or `replace`; None = nothing is left to do. A selector may match other
    nodes after the question, so those of the plan are returned."""
    client = connect(session, writes=command == "replace" and not dry_run)
    plan: MachinePlan
    if needs_plan(client):
        unfinished = reconnect(session, client, dry_run=dry_run, yes=yes)
        check_may_maintain(client.status(), command)
        replaced = _replaced(session, client, unfinished) if unfinished else []
        done = [each for each in selectors if each in replaced and command == "replace"]
        if done and not (selectors := [each for each in selectors if each not in done]):
            result = {"resolved": done, "done": done, "unchanged": [], "failed": {}, "ms": 0.0}
            document = {"schema": "conclave/replace.v1", "selector": " ".join(done), **result}
            session.done(document, [f"the unfinished 'replace {' '.join(done)}' is complete"])
            return None
        with WorkBar("checking the machines", shown=session.draws):
            plan = plan_of(client, command, selectors)
    elif dry_run:
        _check_names(client.status(), selectors)  # a local cluster resolves others when it acts
        plan = {"command": command, "nodes": [*selectors], "steps": []}
    else:
        return selectors
    what = f"{command} {' '.join(plan['nodes']) or 'no node'}"
    lines = [printable(f"Plan: {what}."), *step_lines(plan["steps"])]
    if dry_run:
        session.result({"schema": SCHEMA, **plan}, lines)
        return None
    if plan["steps"]:
        if not session.json:
            (session.done if yes else session.result)(plan, lines)
        confirm(session, f"{what} in {client.name}", yes, no=UNCHANGED)
    return plan["nodes"] or selectors
