"""`conclave failpoint`: panic, sleep or fail at a named point of the code."""

from __future__ import annotations

import re
from typing import Any

import click

from conclave.tools.cli.fault_actions import change_faults, for_option
from conclave.tools.cli.framework.command import Command
from conclave.tools.cli.framework.completion import complete_failpoint
from conclave.tools.cli.framework.session import Session, pass_session
from conclave.tools.cli.node_actions import joined
from conclave.tools.settings.click_types import duration
from conclave.tools.terminal.view.table import columns


@click.command("failpoint", cls=Command)
@click.argument(
    "words",
    metavar="NODE... POINT=ACTION | ls",
    nargs=-1,
    required=True,
    shell_complete=complete_failpoint,
)
@click.option("--count", type=click.IntRange(min=1), help="Trigger at most this many times.")
@for_option
@pass_session
def failpoint_command(session: Session, /, words: tuple[str, ...], **params: Any) -> None:
    """Trigger ACTION whenever the nodes reach a failpoint.

    ACTION is `panic` (the process exits immediately), `sleep:200ms` (the process sleeps) or `error`
    (the disk operation fails). `conclave failpoint ls` lists the failpoints.
    """
    if words == ("ls",):
        list_failpoints(session)
        return
    failure = parse_failpoint(words[-1])
    change_faults(session, "failpoint", nodes=joined(words[:-1]), **failure, **params)


def parse_failpoint(text: str) -> dict[str, Any]:
    """The parameters in `raft.before-save=sleep:200ms` or `…=sleep(200ms)`.

    Raises:
        click.BadParameter: `text` has another form.
    """
    point, _, action = text.partition("=")
    sleep = re.fullmatch(r"sleep(?::(.+)|\((.+)\))", action)
    if sleep is not None:
        return {"point": point, "action": "sleep", "sleep_ms": duration(sleep[1] or sleep[2])}
    if action not in ("panic", "error"):
        raise click.BadParameter(
            f"{text!r}: expected POINT=panic, POINT=error or POINT=sleep:200ms"
        )
    return {"point": point, "action": action}


def list_failpoints(session: Session) -> None:
    """Print each failpoint and when nodes reach it."""
    from conclave.node.faults.failpoint_list import POINTS

    points = [{"point": name, "text": point.text} for name, point in POINTS.items()]
    rows = [["POINT", "WHEN"], *([row["point"], row["text"]] for row in points)]
    lines = columns(rows, session.out.width)
    session.result({"schema": "conclave/failpoints.v1", "points": points}, lines)
