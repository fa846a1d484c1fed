"""`conclave top`: a live view of the cluster in the terminal."""

from __future__ import annotations

import os
import sys

import click

from conclave.cluster.directories.known_clusters import describe, stored_capabilities
from conclave.cluster.model.hints import Hint, command, either
from conclave.tools.cli.framework.chosen_cluster import connect
from conclave.tools.cli.framework.command import Command
from conclave.tools.cli.framework.exit import Exit, Failure
from conclave.tools.cli.framework.session import Session, pass_session
from conclave.tools.settings.click_types import duration
from conclave.tools.terminal.view.colour import TEXT_ALONE


@click.command("top", cls=Command)
@click.option(
    "--refresh", type=duration, default="250ms", show_default=True, help="Refresh interval."
)
@click.option("--read-only", is_flag=True, help="Disable the shortcuts that modify the cluster.")
@pass_session
def top_command(session: Session, refresh: float, read_only: bool) -> None:
    """Show a live view of nodes, links and events.

    Keyboard shortcuts act on the selected node or link. Press ? to list them.
    """
    if session.json:
        raise Failure(
            "`conclave top` is interactive and has no JSON output",
            code=Exit.USAGE,
            hint=command("status", watch=True, json=True),
        )
    if not (sys.stdin.isatty() and sys.stdout.isatty()):
        raise Failure(
            "`conclave top` requires a terminal",
            code=Exit.USAGE,
            hint=Hint(command("status", watch=True), "; add --json for machine-readable output"),
        )
    if os.environ.get("TERM", "") in TEXT_ALONE:
        raise Failure(
            "`conclave top` requires a terminal with cursor movement",
            cause=f"TERM is {os.environ.get('TERM', '')!r}",
            code=Exit.USAGE,
            hint=either(command("status"), "set TERM"),
        )
    client = connect(session)
    read_only = read_only or not stored_capabilities(describe(client.name)).injects_faults
    client.ping()
    from conclave.tools.terminal.top.app import Top

    app = Top(client, refresh_ms=int(refresh), read_only=read_only)
    app.run()
    sys.exit(app.return_code)
