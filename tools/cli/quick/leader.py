"""The work of `conclave leader`."""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING, Any

from conclave.tools.cli.framework.exit import Exit
from conclave.tools.cli.framework.session import Session
from conclave.tools.cli.quick.source import is_single_look, source_of
from conclave.tools.terminal.view.colour import PLAIN, Paint
from conclave.tools.terminal.view.table import flowing, printable
from conclave.wording import format_duration

if TYPE_CHECKING:
    from conclave.cluster.model.document import LeaderDocument


def leader(session: Session, options: Mapping[str, Any]) -> Exit:
    """Print the leader.

    Raises:
        Degraded: there is none.
    """
    document = source_of(session, options).leader()
    lines = leader_lines(document, session.out, has_past=not is_single_look(options))
    session.done(document, lines)
    return Exit.DONE


def leader_lines(
    leader: LeaderDocument, paint: Paint = PLAIN, *, has_past: bool = True
) -> list[str]:
    """`n1  term 2  127.0.0.1:2379  since 2026-01-05T08:55:44.511Z (2s ago)`. Scripts take the name
    from the first word. A single look does not know the past."""
    parts = [
        paint(printable(leader["name"]), "cyan", "bold"),
        f"term {leader['term']}",
        printable(leader["endpoint"] or "-"),
    ]
    since = f"since {printable(leader['since'])} ({format_duration(leader['duration_ms'])} ago)"
    return flowing([*parts, since] if has_past else parts, paint.width)
