"""`conclave logs`: log lines of all nodes, merged by time."""

from __future__ import annotations

import re
import time
from collections import deque
from collections.abc import Callable, Sequence
from datetime import datetime
from pathlib import Path

import click

from conclave.cluster.model.errors import NoSuchNode, NotRunning
from conclave.cluster.model.hints import command
from conclave.tools.cli.framework.chosen_cluster import connect
from conclave.tools.cli.framework.command import Command
from conclave.tools.cli.framework.completion import complete_selector
from conclave.tools.cli.framework.exit import Exit, Failure
from conclave.tools.cli.framework.session import Session, encode
from conclave.tools.cli.recorded import directory_of, is_name, moment_before
from conclave.tools.settings.click_types import duration
from conclave.tools.terminal.view.log_view import LogLine, Tail, log_text, merged

SUPERVISOR = "supervisor"
"""The name of the supervisor's log in `conclave logs`."""
NODE_COLOURS = ("cyan", "green", "yellow", "red")


@click.command("logs", cls=Command)
@click.argument("nodes", metavar="[NODE]...", nargs=-1, shell_complete=complete_selector)
@click.option("-f", "--follow", is_flag=True, help="Stream new log lines.")
@click.option(
    "-n",
    "--lines",
    type=click.IntRange(0),
    default=100,
    show_default=True,
    help="Number of recent lines to show.",
)
@click.option(
    "--since", type=duration, help="Only show lines newer than this duration, such as 5m."
)
@click.option("--grep", metavar="REGEX", help="Only show lines that match this regular expression.")
@click.pass_context
def logs_command(
    ctx: click.Context,
    nodes: tuple[str, ...],
    follow: bool,
    lines: int,
    since: float | None,
    grep: str | None,
) -> None:
    """Print the nodes' most recent log lines. Also works when the cluster is stopped.

    NODE can also be a service or `supervisor`. The default is all nodes.
    """
    session = ctx.ensure_object(Session)
    passes = line_filter(grep, moment_before(since))
    paths = log_paths(session, nodes or ("all",))
    tails = [Tail(node, path, from_end=True) for node, path in paths.items()] if follow else []
    show = line_writer(session, list(paths))
    for line in deque(filter(passes, merged(paths)), maxlen=lines):
        show(line)
    while tails:
        for line in sorted(line for tail in tails for line in tail.poll()):
            if passes(line):
                show(line)
        time.sleep(0.1)


def log_paths(session: Session, selectors: Sequence[str]) -> dict[str, Path]:
    """The log file of each node, from the supervisor or, while that is down, from the directory.

    Raises:
        Failure: there is no such cluster, or a selector needs a running one.
        NoSuchNode: there is no such node.
    """
    client = connect(session)
    own = (
        {SUPERVISOR: directory_of(client.name) / "supervisor.log"}
        if SUPERVISOR in selectors
        else {}
    )
    nodes = [selector for selector in selectors if selector != SUPERVISOR]
    if not nodes:
        return own
    try:
        return {node: Path(path) for node, path in client.logs(nodes)["paths"].items()} | own
    except NotRunning:
        return logs_on_disk(client.name, nodes) | own


def logs_on_disk(name: str, nodes: Sequence[str]) -> dict[str, Path]:
    """Log files of a cluster that does not run.

    Raises:
        Failure: there is no such cluster, or a selector needs a running one.
        NoSuchNode: there is no such node.
    """
    directory = directory_of(name)
    found = {path.parent.name: path for path in sorted(directory.glob("n*/log"))}
    chosen = list(found) if list(nodes) == ["all"] else nodes
    found |= {path.parent.name: path for path in sorted(directory.glob("services/*/log"))}
    missing = [node for node in chosen if node not in found]
    if not missing and chosen:
        return {node: found[node] for node in chosen}
    text = f"no logs found for {' '.join(missing) or 'any node'} in stopped cluster {name!r}"
    if not found:
        raise Failure(text, code=Exit.NOT_RUNNING, hint=command("up"))
    hint = command("logs", *found)
    if unknown := next(filter(is_name, missing), None):
        raise NoSuchNode(text, hint=hint, data={"selector": unknown, "nodes": list(found)})
    cause = "a stopped cluster has no roles; use node names"
    raise Failure(text, code=Exit.NOT_RUNNING, cause=cause, hint=hint)


def line_filter(grep: str | None, since: datetime | None) -> Callable[[LogLine], bool]:
    """Whether a line passes `--grep` and `--since`.

    Raises:
        click.BadParameter: not a regular expression.
    """
    try:
        pattern = re.compile(grep or "")
    except re.error as error:
        raise click.BadParameter(str(error), param_hint="--grep") from error

    def passes(line: LogLine) -> bool:
        young = since is None or line.moment >= since
        return young and pattern.search(line.text) is not None

    return passes


def line_writer(session: Session, nodes: Sequence[str]) -> Callable[[LogLine], None]:
    """Prints a line as JSON, or after the name of its node if there are several."""
    paint = session.out
    width = max(map(len, nodes), default=0)
    colours = {node: NODE_COLOURS[i % len(NODE_COLOURS)] for i, node in enumerate(nodes)}

    def show(line: LogLine) -> None:
        if session.json:
            schema = {"schema": "conclave/log.v1", "node": line.node, "text": line.text}
            session.line(encode(schema))
            return
        prefix = (
            f"{paint(f'{line.node:<{width}}', colours[line.node])} │ " if len(nodes) > 1 else ""
        )
        session.line(prefix + log_text(line.text))

    return show
