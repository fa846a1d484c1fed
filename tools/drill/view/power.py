"""The section of a report on the data that power losses have dropped. Pure."""

from __future__ import annotations

from typing import Final

from conclave.tools.drill.report.document import PowerLoss, Report
from conclave.tools.drill.view.block import Block, Column, Depth, Note, Row, Table
from conclave.tools.report.word import NONE, short
from conclave.wording import format_size, listed

NAMES_MAX: Final = 80
"""Characters of a list of nodes."""


def power_blocks(report: Report) -> list[Block]:
    """Return whether any data was dropped, and how much by each fault on each node."""
    losses = report.power_losses
    if not losses:
        return []
    faults: dict[int | None, str] = {
        each.number: f"{place}  {each.label}" for place, each in enumerate(report.faults, 1)
    }
    rows = [
        Row((faults.get(each.injection, NONE), each.node, _amount(each)), each.dropped_bytes or 0)
        for each in sorted(losses, key=lambda each: (each.injection or 0, each.node))
    ]
    columns = [Column("fault"), Column("node"), Column("dropped", number=True)]
    is_plain = all(each.dropped_bytes == 0 for each in losses)
    return [
        Note(_summary(losses)),
        Table("power losses", columns, rows, Depth.REPORT if is_plain else Depth.SUMMARY),
    ]


def _amount(loss: PowerLoss) -> str:
    if loss.dropped_bytes is None:
        return "not known"
    return format_size(loss.dropped_bytes) if loss.dropped_bytes else "nothing"


def _summary(losses: tuple[PowerLoss, ...]) -> str:
    def names(chosen: list[PowerLoss]) -> str:
        return short(listed(sorted({each.node for each in chosen})), NAMES_MAX)

    parts = []
    if dropped := [each for each in losses if each.dropped_bytes]:
        size = format_size(sum(each.dropped_bytes or 0 for each in dropped))
        parts.append(f"dropped {size} of unsynced data on {names(dropped)}")
    elif known := [each for each in losses if each.dropped_bytes == 0]:
        parts.append(f"dropped no data on {names(known)}, so it had the effect of a kill")
    if unknown := [each for each in losses if each.dropped_bytes is None]:
        parts.append(f"only killed {names(unknown)}, whose unsynced data is not known")
    return f"power loss {'; it '.join(parts)}"
