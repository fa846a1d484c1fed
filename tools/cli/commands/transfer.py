"""`conclave transfer`: move leadership to another node."""

from __future__ import annotations

import click

from conclave.tools.cli.framework.chosen_cluster import connect
from conclave.tools.cli.framework.command import Command
from conclave.tools.cli.framework.completion import complete_node
from conclave.tools.cli.framework.session import Session, pass_session
from conclave.tools.cli.member_changes import changing, root_option
from conclave.tools.settings.click_types import duration
from conclave.wording import format_duration


@click.command("transfer", cls=Command)
@click.argument("to", metavar="[TO]", required=False, shell_complete=complete_node)
@click.option(
    "--timeout",
    type=duration,
    default="5s",
    show_default=True,
    help="Maximum time to wait for the transfer.",
)
@root_option
@pass_session
def transfer_command(session: Session, to: str | None, timeout: float, user: str | None) -> None:
    """Transfer leadership to node TO (default: the most up-to-date follower)."""
    with changing(session, "transfer", user):
        done = connect(session).transfer(to, timeout_ms=int(timeout))
    took = format_duration(done.get("ms") or 0)
    line = f"transfer → {done.get('to')} (term {done.get('term')}, {took})"
    session.done({"schema": "conclave/transfer.v1", **done}, [line])
