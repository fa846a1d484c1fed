"""The work of `conclave leader`."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from conclave.tools.cli.framework.exit import Exit
from conclave.tools.cli.framework.session import Session
from conclave.tools.cli.quick.source import is_single_look, source_of
from conclave.tools.terminal.view.leader_view import leader_lines


def leader(session: Session, options: Mapping[str, Any]) -> Exit:
    """Print the leader.

    Raises:
        Degraded: there is none.
    """
    document = source_of(session, options).leader()
    lines = leader_lines(document, session.out, has_past=not is_single_look(options))
    session.done(document, lines)
    return Exit.DONE
