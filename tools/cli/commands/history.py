"""`conclave history`: past and present leaders."""

from __future__ import annotations

import click

from conclave.cluster.model.document import HISTORY_SCHEMA, HistoryDocument
from conclave.cluster.model.errors import NotRunning
from conclave.cluster.supervisor.leadership import reigns
from conclave.tools.cli.framework.chosen_cluster import connect
from conclave.tools.cli.framework.command import Command
from conclave.tools.cli.framework.session import Session, pass_session
from conclave.tools.cli.recorded import paths_of, recorded_events
from conclave.tools.terminal.view.event_view import history_lines


@click.command("history", cls=Command)
@pass_session
def history_command(session: Session) -> None:
    """List the cluster's leaders, oldest first. Also works when the cluster is stopped.

    Below the table are the known causes of elections, such as a slow disk. `conclave diagnose
    --since 1h` shows their evidence.
    """
    client = connect(session)
    try:
        document = client.history()
    except NotRunning:
        document = history_on_disk(client.name)
    session.result(document, history_lines(document["reigns"], session.out))


def history_on_disk(name: str) -> HistoryDocument:
    """The history of a cluster that is stopped, from its recorded events."""
    from conclave.cluster.measurement.records.incidents import (
        with_causes,  # a running one needs less
    )

    found = with_causes(reigns(recorded_events(name)), paths_of(name), name)
    return {"schema": HISTORY_SCHEMA, "cluster": name, "reigns": found}
