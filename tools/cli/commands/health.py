"""`conclave health`: whether all is well, and if not, why."""

from __future__ import annotations

import click

from conclave.tools.cli.framework.chosen_cluster import connect
from conclave.tools.cli.framework.command import Command
from conclave.tools.cli.framework.exit import Exit
from conclave.tools.cli.framework.session import Session
from conclave.tools.terminal.view.health_view import health_lines

EXITS = {"healthy": Exit.DONE, "degraded": Exit.PARTLY_DONE, "unavailable": Exit.DEGRADED}


@click.command("health", cls=Command, short_help="Tell whether all is well, and if not, why.")
@click.pass_context
def health_command(ctx: click.Context) -> None:
    """Print the health of the cluster, how many more members may fail, and the reasons.

    The exit code is 0 if it is healthy, 5 if it is degraded (it serves, but a member is not
    healthy, a link is cut or an alarm is raised), and 6 if it is unavailable.
    """
    session = ctx.ensure_object(Session)
    health = connect(session).health()
    session.done(health, health_lines(health, session.out))
    ctx.exit(EXITS[health["state"]])
