"""The work of `conclave health`."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from conclave.cluster.model.hints import Hint, command
from conclave.tools.cli.framework.exit import Exit
from conclave.tools.cli.framework.session import Session
from conclave.tools.cli.quick.source import source_of
from conclave.tools.terminal.view.health_view import cause_notes, health_lines

EXITS = {"healthy": Exit.DONE, "degraded": Exit.PARTLY_DONE, "unavailable": Exit.DEGRADED}


def health(session: Session, options: Mapping[str, Any]) -> Exit:
    """Print the health, and return the exit code."""
    source = source_of(session, options)
    document = source.health(heartbeat_max_ms=options["heartbeat_max"], strict=options["strict"])
    notes = cause_notes(document, diagnosis_command(session.chosen))
    session.done(document, health_lines(document, session.out, notes))
    return EXITS[document["state"]]


def diagnosis_command(cluster: str) -> Hint:
    """The command that diagnoses a cluster; "" = the one at `--endpoints`."""
    if not cluster:
        return Hint(command("diagnose"), ", with the same --endpoints")
    return command("diagnose").on(cluster)
