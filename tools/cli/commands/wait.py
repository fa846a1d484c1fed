"""`conclave wait`: wait until a condition holds."""

from __future__ import annotations

import click

from conclave.cluster.model.errors import NotRunning
from conclave.tools.cli.framework.chosen_cluster import connect
from conclave.tools.cli.framework.command import Command
from conclave.tools.cli.framework.completion import complete_condition
from conclave.tools.cli.framework.session import Session, pass_session
from conclave.tools.settings.click_types import duration
from conclave.wording import format_duration


@click.command("wait", cls=Command)
@click.argument(
    "condition", metavar="COND...", nargs=-1, required=True, shell_complete=complete_condition
)
@click.option(
    "--timeout",
    type=duration,
    default="30s",
    show_default=True,
    help="Maximum time to wait. On timeout, the exit code is 4.",
)
@click.option(
    "--for",
    "period",
    type=duration,
    default="0",
    help="Require the condition to hold for this duration.",
)
@click.option(
    "--heartbeat-max",
    type=duration,
    help="With healthy: the limit on heartbeat latency, as for `conclave health`.",
)
@pass_session
def wait_command(
    session: Session,
    condition: tuple[str, ...],
    timeout: float,
    period: float,
    heartbeat_max: float | None,
) -> None:
    """Wait until the condition COND is met.

    COND is healthy, ready, leader, no-leader, converged, down, node n2=paused, service
    NAME=running, term>7 or event TYPE. Quote 'term>7', because the shell treats `>` as a
    redirection.
    """
    text = " ".join(condition)
    try:
        met = connect(session).wait(
            text, timeout_ms=int(timeout), for_ms=int(period), heartbeat_max_ms=heartbeat_max
        )
    except NotRunning:
        if text != "down":
            raise
        met = {"condition": text, "waited_ms": 0.0}
    document = {"schema": "conclave/wait.v1", **met}
    session.done(document, [f"{met['condition']} ({format_duration(met['waited_ms'])})"])
