"""`conclave leader`: the current leader."""

from __future__ import annotations

import click

from conclave.tools.cli.framework.command import Command
from conclave.tools.cli.framework.session import Session
from conclave.tools.cli.quick.leader import leader


@click.command("leader", cls=Command)
@click.pass_context
def leader_command(ctx: click.Context) -> None:
    """Print the leader's name, term and client endpoint, and when it was elected.

    A majority has to confirm the leader, so one that is paused or cut off is not printed. The exit
    code is 6 if there is no leader. To wait for one, use `conclave wait leader`.
    """
    ctx.exit(leader(ctx.ensure_object(Session), {}))
