"""`conclave leader`: the current leader."""

from __future__ import annotations

from typing import Any

import click

from conclave.tools.cli.external.options import external_options
from conclave.tools.cli.framework.command import Command
from conclave.tools.cli.framework.session import Session
from conclave.tools.cli.quick.leader import leader


@click.command("leader", cls=Command)
@external_options
@click.pass_context
def leader_command(ctx: click.Context, /, **options: Any) -> None:
    """Print the leader's name, term and client endpoint, and when it was elected.

    A majority has to confirm the leader, so one that is paused or cut off is not printed. The exit
    code is 6 if there is no leader. To wait for one, use `conclave wait leader`.
    """
    ctx.exit(leader(ctx.ensure_object(Session), options))
