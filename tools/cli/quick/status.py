"""The work of `conclave status`."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from conclave.tools.cli.framework.chosen_cluster import connect
from conclave.tools.cli.framework.exit import Exit
from conclave.tools.cli.framework.session import Session
from conclave.tools.terminal.view.status_view import status_lines


def status(session: Session, options: Mapping[str, Any]) -> Exit:
    """Print the status once, and return the exit code."""
    document = connect(session).status()
    session.result(document, status_lines(document, session.out, wide=options["output"] == "wide"))
    return Exit.DONE if document["state"] == "READY" else Exit.DEGRADED
