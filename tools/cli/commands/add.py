"""`conclave add`: add a node to the cluster."""

from __future__ import annotations

import click

from conclave.tools.cli.framework.chosen_cluster import connect
from conclave.tools.cli.framework.command import Command
from conclave.tools.cli.framework.session import Session, pass_session
from conclave.tools.cli.member_changes import changing, root_option
from conclave.tools.cli.node_actions import member_timeout_option
from conclave.tools.terminal.progress_bar import WorkBar
from conclave.tools.terminal.view.table import printable
from conclave.wording import format_duration


@click.command("add", cls=Command)
@click.option("--learner", is_flag=True, help="Add the node as a learner (non-voting member).")
@member_timeout_option
@root_option
@pass_session
def add_command(session: Session, learner: bool, timeout_ms: int | None, user: str | None) -> None:
    """Add a node, and wait until it has caught up and become a voting member."""
    with changing(session, "add", user), WorkBar("adding a node", shown=session.draws):
        added = connect(session).add(learner=learner, timeout_ms=timeout_ms)
    took = format_duration(added["ms"])
    line = f"add → {added['node']} at {added['client']}, {added['role']} ({took})"
    session.done({"schema": "conclave/add.v1", **added}, [printable(line)])
