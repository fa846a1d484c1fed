"""Shows what a command would do on the machines of a connected cluster, and asks."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any, Final, cast

import click

from conclave.cluster.client.client import ClusterClient
from conclave.cluster.directories.known_clusters import describe
from conclave.cluster.model.machine_plan import MachinePlan, PlannedStep
from conclave.cluster.settings.config import load
from conclave.tools.cli.deletion import confirm
from conclave.tools.cli.framework.chosen_cluster import connect
from conclave.tools.cli.framework.session import Session
from conclave.tools.terminal.progress_bar import WorkBar
from conclave.tools.terminal.view.table import printable

SCHEMA: Final = "conclave/plan.v1"
PLAN_OPTIONS: Final[tuple[Callable[..., Any], ...]] = (
    click.option("--dry-run", is_flag=True, help="Only print the plan."),
    click.option(
        "--yes", is_flag=True, help="Do not prompt for confirmation on a connected cluster."
    ),
)


def is_connected(client: ClusterClient) -> bool:
    """By the stored settings, so that the supervisor of a local cluster gets no further call."""
    found = load(describe(client.name).directory / "cluster.json")
    return found is not None and found[0].is_connected


def plan_of(client: ClusterClient, command: str, nodes: Sequence[str] = ()) -> MachinePlan:
    return cast("MachinePlan", client.call("plan", command=command, nodes=nodes))


def step_lines(steps: Sequence[PlannedStep]) -> list[str]:
    """One line for each command, behind the machine that runs it."""
    places = [
        f"{each['node']} ({each['via']}{', sudo' * each['sudo']})" if each["node"] else "etcd"
        for each in steps
    ]
    width = max(map(len, places), default=0)
    return [
        printable(f"  {place:{width}}  {line}")
        for place, step in zip(places, steps, strict=True)
        for command in step["commands"]
        for line in command.splitlines()
    ]


def agreed_nodes(
    session: Session, command: str, selectors: Sequence[str], *, dry_run: bool, yes: bool
) -> Sequence[str] | None:
    """The nodes for `start` or `replace`; None = it was a dry run. A selector may match other
    nodes after the question, so those of the plan are returned."""
    client = connect(session, writes=command == "replace" and not dry_run)
    plan: MachinePlan
    if is_connected(client):
        with WorkBar("checking the machines", shown=session.draws):
            plan = plan_of(client, command, selectors)
    elif dry_run:
        names = client.call("resolve", selector=",".join(selectors))["resolved"]
        plan = {"command": command, "nodes": names, "steps": []}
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
        confirm(session, f"{what} in {client.name}", yes, no="nothing was changed")
    return plan["nodes"] or selectors
