"""The output of `conclave leader`."""

from __future__ import annotations

from typing import TYPE_CHECKING

from conclave.tools.settings.quantity import format_duration
from conclave.tools.terminal.view.colour import PLAIN, Paint
from conclave.tools.terminal.view.table import flowing, printable

if TYPE_CHECKING:
    from conclave.cluster.model.document import LeaderDocument


def leader_lines(leader: LeaderDocument, paint: Paint = PLAIN) -> list[str]:
    """`n1  term 2  127.0.0.1:2379  since 2026-01-05T08:55:44.511Z (2s ago)`. Scripts take the name
    from the first word."""
    parts = [
        paint(printable(leader["name"]), "cyan", "bold"),
        f"term {leader['term']}",
        printable(leader["endpoint"] or "-"),
        f"since {printable(leader['since'])} ({format_duration(leader['duration_ms'])} ago)",
    ]
    return flowing(parts, paint.width)
