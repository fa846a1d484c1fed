"""The work of `conclave health`."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from conclave.tools.cli.framework.exit import Exit
from conclave.tools.cli.framework.session import Session
from conclave.tools.cli.quick.source import source_of
from conclave.tools.terminal.view.health_view import health_lines

EXITS = {"healthy": Exit.DONE, "degraded": Exit.PARTLY_DONE, "unavailable": Exit.DEGRADED}


def health(session: Session, options: Mapping[str, Any]) -> Exit:
    """Print the health, and return the exit code."""
    source = source_of(session, options)
    document = source.health(heartbeat_max_ms=options["heartbeat_max"], strict=options["strict"])
    session.done(document, health_lines(document, session.out))
    return EXITS[document["state"]]
