"""The `NODE...` argument, and the result of a command that acts on nodes.

A selector (`n2`, `n[1-3]`, `leader`, `2 of followers`, `!leader`) goes to the supervisor as typed.
The supervisor resolves it at the moment of acting, and the output names the nodes.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, cast

import click

from conclave.cluster.client.interruption import report_lines, report_of
from conclave.cluster.model.document import Affected
from conclave.cluster.model.errors import ClusterError, NoSuchNode
from conclave.cluster.model.hints import Hint, command, separated
from conclave.tools.cli.framework.chosen_cluster import connect
from conclave.tools.cli.framework.completion import complete_selector
from conclave.tools.cli.framework.exit import Exit, Failure
from conclave.tools.cli.framework.session import Session, encode
from conclave.tools.settings.click_types import whole_duration
from conclave.tools.terminal.progress_bar import WorkBar
from conclave.tools.terminal.signals import Terminated
from conclave.tools.terminal.view.table import printable
from conclave.wording import format_duration

SHOW_STATUS = command("status")
OTHER_REMOVALS = Hint(
    "for a cluster: ", command("rm", "NAME"), "; for a service: ", command("service.rm", "NAME")
)


def joined(words: Sequence[str]) -> tuple[str, ...]:
    """Selectors from words of the command line: `2 of followers` is one, also without quotes."""
    found: list[str] = []
    rest = list(words)
    while rest:
        taken = 3 if len(rest) >= 3 and rest[0].isdecimal() and rest[1] == "of" else 1
        found.append(" ".join(rest[:taken]))
        rest = rest[taken:]
    return tuple(found)


nodes_argument = click.argument(
    "nodes",
    metavar="NODE...",
    nargs=-1,
    required=True,
    callback=lambda _, __, words: joined(words),
    shell_complete=complete_selector,
)
stop_timeout_option = click.option(
    "--timeout",
    "timeout_ms",
    type=whole_duration,
    default="10s",
    show_default=True,
    help="Time to wait for a graceful shutdown before sending SIGKILL.",
)
member_timeout_option = click.option(
    "--timeout",
    "timeout_ms",
    type=whole_duration,
    help="Maximum time to wait for the membership change.  [default: 30s without progress]",
)


def run_on_nodes(session: Session, method: str, **params: Any) -> None:
    """Run a management command, and print the nodes that it affected, also if some of them failed.

    Raises:
        Failure: nodes failed. Its code is PARTLY_DONE if others did not.
    """
    failure, client = None, connect(session, writes=bool(params.get("lose_disk")))
    try:
        with WorkBar(" ".join([method, *params.get("nodes", ())]), shown=session.draws):
            affected = cast(Affected, client.call(method, **params))
    except (KeyboardInterrupt, Terminated) as interruption:
        if params.get("rolling") or params.get("gap_ms"):
            report_interruption(session, method, interruption, params.get("restart_after_ms"))
        raise
    except ClusterError as error:
        if method == "remove" and isinstance(error, NoSuchNode):
            error.advice = separated("; ", error.advice, OTHER_REMOVALS)
        if "failed" not in error.data:
            raise
        affected = cast(Affected, error.data)
        failure = failure_of(method, affected, error)
    document = {"schema": f"conclave/{method}.v1", **affected}
    session.done(document, affected_lines(method, affected))
    if failure is not None:
        raise failure


def interruption_failure(method: str, interruption: KeyboardInterrupt | Terminated) -> Failure:
    """The failure of an interrupted command. The caller adds the cause."""
    code = Exit(interruption.code) if isinstance(interruption, Terminated) else Exit.INTERRUPTED
    return Failure(f"{method} was interrupted", code=code, hint=SHOW_STATUS)


def report_interruption(
    session: Session,
    method: str,
    interruption: KeyboardInterrupt | Terminated,
    restart_after_ms: int | None,
) -> None:
    """Print what an interrupted rolling command has done."""
    failure = interruption_failure(method, interruption)
    if (affected := report_of(interruption)) is None:
        failure.cause = "the supervisor did not report which nodes were completed"
    else:
        lines = report_lines(affected)
        if restart_after_ms and affected["done"]:
            delay = format_duration(restart_after_ms)
            lines.append(f"the supervisor restarts each node {delay} after it was killed")
        failure.cause = "\n".join(lines)
        failure.data = {"done": affected["done"], "failed": affected["failed"]}
        if session.json:
            session.line(encode({"schema": f"conclave/{method}.v1", **affected}))
    session.fail(failure)


def affected_lines(method: str, affected: Affected) -> list[str]:
    """`kill leader → n2 (3 ms)`, and a line for nodes that were in the wanted state already."""
    nodes = " ".join(affected["resolved"]) or "no node"
    head = f"{method} {affected['selector']} → {nodes} ({format_duration(affected['ms'])})"
    lines = [printable(head)]
    skipped = affected.get("skipped", {})
    lines += [printable(f"  skipped {name}: {why}") for name, why in skipped.items()]
    if unchanged := [name for name in affected["unchanged"] if name not in skipped]:
        lines.append(printable(f"  nothing to do for {' '.join(unchanged)}"))
    if lost := affected.get("lost_disks"):
        where = f"  the data of {' '.join(lost['nodes'])} was set aside in {lost['set_aside']}"
        lines += [printable(where), printable(f"  next: {lost['next']}")]
    return lines


def failure_of(method: str, affected: Affected, error: ClusterError) -> Failure:
    """The failure of a command on some or all of its nodes, with the reason of each."""
    failed = affected["failed"]
    return Failure(
        f"{method} failed on {', '.join(failed)}",
        code=Exit(error.exit_code),
        cause="\n".join(f"{name}: {reason}" for name, reason in failed.items()),
        hint=error.advice,
        data={"done": affected["done"], "failed": failed},
        socket_code=error.code,
    )
