"""The building blocks of a report (tables, lists, notes), independent of the output format. Pure.

`tools.drill.view.content` turns a report into sections of blocks, and is the only place that reads
figures out of it. The three writers (`text`, `markdown`, and `page` for HTML) know blocks only, so
a new figure is one row or one block in `content`.
"""

from __future__ import annotations

from collections.abc import Sequence
from enum import IntEnum
from typing import NamedTuple

from conclave.tools.drill.report.document import ServiceFinding
from conclave.tools.report.verdict import Tone


class Depth(IntEnum):
    """Which forms of a report show a block."""

    SUMMARY = 1
    """All forms: the terminal, report.md and report.html."""
    REPORT = 2
    """report.md and report.html."""
    EVIDENCE = 3
    """report.html only."""


class Judged(NamedTuple):
    """A text with its state: a limit that was kept, or a check that failed."""

    text: str
    tone: Tone


Cell = str | tuple[Judged, ...]


class Column(NamedTuple):
    """A column of a table."""

    title: str
    number: bool = False
    """Aligned to the right."""
    wide: bool = False
    """Left out in the terminal, which has 80 columns."""


class Row(NamedTuple):
    """A row of a table."""

    cells: Sequence[Cell]
    weight: float = 0.0
    """If there is no room for all rows, those with the largest weight are shown."""
    meaning: str = ""
    """The row's explanation, in small print on the page."""
    part: bool = False
    """The row is a part of the row above it, and indented."""


class Table(NamedTuple):
    """Rows with a title for each column. A table without rows is not shown."""

    name: str
    """The noun for the rows, in the plural: "faults"."""
    columns: Sequence[Column]
    rows: Sequence[Row]
    depth: Depth = Depth.SUMMARY
    folded: bool = False
    """The page shows the table only on request."""
    whole: str = "report.json"
    """The file that has all rows."""
    left_out: int = 0
    """Number of further rows that are only in the file `whole`."""

    def choose(self, rows_max: int) -> tuple[Sequence[Row], int]:
        """Return the heaviest rows in their order, and the number of all others."""
        kept = self.rows
        if len(kept) > rows_max:
            heaviest = sorted(range(len(kept)), key=lambda place: -kept[place].weight)[:rows_max]
            kept = [kept[place] for place in sorted(heaviest)]
        return kept, self.left_out + len(self.rows) - len(kept)


class Item(NamedTuple):
    """One entry of a list, such as the result of a check."""

    text: str
    tone: Tone | None = None
    meaning: str = ""
    findings: Sequence[str] = ()
    """The findings, one line each. The terminal leaves them out."""


class Items(NamedTuple):
    """A short list with a label: `operations  11904 acked · 61 failed`."""

    label: str
    items: Sequence[Item]
    depth: Depth = Depth.SUMMARY


class Lines(NamedTuple):
    """Text that is shown as it is, such as lines of a log, below its title."""

    title: str
    lines: Sequence[str]
    depth: Depth = Depth.SUMMARY
    language: str = ""
    folded: bool = True
    commands: bool = False
    """The lines are to be pasted, so every form shows all of them at full length."""


class Note(NamedTuple):
    """A remark that explains the block before it."""

    text: str
    depth: Depth = Depth.SUMMARY

    @property
    def sentence(self) -> str:
        """The text with a capital letter, for a paragraph of its own."""
        return self.text[:1].upper() + self.text[1:]


class Chart(NamedTuple):
    """The course of the run: bars of characters, on the page a drawing."""

    depth: Depth = Depth.SUMMARY
    services: bool = False
    """The chart shows the user's services, instead of etcd."""


class Lanes(NamedTuple):
    """The rows around a finding. On the page, each replica has a column."""

    title: str
    replicas: Sequence[str]
    finding: ServiceFinding
    depth: Depth = Depth.SUMMARY


Block = Table | Items | Lines | Note | Chart | Lanes


def few_logs(blocks: Sequence[Block], logs_max: int) -> tuple[list[Block], int]:
    """Return the blocks with the first logs only, and the number of the others."""
    kept: list[Block] = []
    logs = 0
    for block in blocks:
        is_log = isinstance(block, Lines) and not block.commands
        logs += is_log
        if not is_log or logs <= logs_max:
            kept.append(block)
    return kept, max(0, logs - logs_max)


class Section(NamedTuple):
    """Blocks on one topic. Links of the page point to its name."""

    name: str
    title: str
    blocks: Sequence[Block]
    folded: bool = False
    """The section shows conclave's own load, not the user's. Such sections come last, on request;
    the terminal has one line for all of them."""
