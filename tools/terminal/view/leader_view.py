"""The output of `conclave leader`."""

from __future__ import annotations

from typing import TYPE_CHECKING

from conclave.tools.terminal.view.colour import PLAIN, Paint
from conclave.tools.terminal.view.table import flowing, printable
from conclave.wording import format_duration

if TYPE_CHECKING:
    from conclave.cluster.model.document import LeaderDocument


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
