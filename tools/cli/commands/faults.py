"""`conclave faults`: list active faults."""

from __future__ import annotations

import click

from conclave.tools.cli.framework.chosen_cluster import connect
from conclave.tools.cli.framework.command import Command
from conclave.tools.cli.framework.session import Session, pass_session
from conclave.tools.terminal.view.fault_view import fault_lines


@click.command("faults", cls=Command)
@pass_session
def faults_command(session: Session) -> None:
    """List active faults, with their age, remaining time and number of times triggered (HITS)."""
    document = connect(session).faults()
    session.result(document, fault_lines(document["faults"], document["now_ms"], session.out))
