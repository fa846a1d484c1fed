"""Writes a report for the terminal. Pure.

Lines have at most 80 columns, except commands and the headline, which a search of a log must find
whole. `-` stands for a figure that is not known. Colour only repeats what a word or symbol says.
"""

from __future__ import annotations

import textwrap
from collections.abc import Iterable, Sequence
from itertools import groupby, zip_longest
from typing import Final

from conclave.tools.drill.report.document import Report
from conclave.tools.drill.view.block import (
    Block,
    Cell,
    Chart,
    Depth,
    Item,
    Items,
    Judged,
    Lanes,
    Lines,
    Note,
    Table,
    few_logs,
)
from conclave.tools.drill.view.chart import service_strips
from conclave.tools.drill.view.content import load_is_folded, load_summary, sections, verdict
from conclave.tools.drill.view.story import course_rows
from conclave.tools.drill.view.trace import gist, is_problem, left_out_text, moment, row_text
from conclave.tools.report.verdict import Tone, Verdict
from conclave.tools.report.word import abridged, plural, short
from conclave.tools.terminal.view.colour import PLAIN, Paint
from conclave.tools.terminal.view.table import GAP, columns, printable, width

WIDTH: Final = 80
NAME_WIDTH: Final = 24
ITEM_WIDTH: Final = 48
BOUND_WIDTH: Final = 24
CELL_MIN: Final = 8
"""A column of text is not made narrower."""
REASONS_MAX: Final = 4
"""In addition to the first one."""
REASON_MAX: Final = 300
ROWS_MAX: Final = 10
LABEL_WIDTH: Final = 12
LOGS_MAX: Final = 3


def report_lines(report: Report, paint: Paint = PLAIN) -> list[str]:
    """Return the summary."""
    lines = headlines(report, paint)
    for warning in report.warnings[:REASONS_MAX]:
        text = f"warning: {short(warning, REASON_MAX)}"
        lines += [paint(line, "yellow") for line in wrapped(text, "  ")]
    if (more := len(report.warnings) - REASONS_MAX) > 0:
        lines.append(f"  {plural(more, 'more warning')} in the report")
    for section in (each for each in sections(report) if not each.folded):
        summary = [block for block in section.blocks if block.depth is Depth.SUMMARY]
        blocks, hidden = few_logs(summary, LOGS_MAX)
        for block in blocks:
            lines += block_lines(report, block, paint)
        lines += [f"  {plural(hidden, 'more log')} in the report"] if hidden else []
    return [*lines, load_summary(report)] if load_is_folded(report) else lines


def headlines(report: Report, paint: Paint = PLAIN) -> list[str]:
    """Return the verdict, its reasons, and the data of the run. If all is well, this is one line:

    leader-kill  ✓ PASSED  seed 42  5 faults  3 nodes  32.0 s

    leader-kill  ? INCONCLUSIVE  the machine was too busy: load 18 on 2 CPUs
      seed 42  5 faults  3 nodes  32.0 s
    """
    found = verdict(report)
    state, facts = found.tone, "  ".join(found.facts)
    name, word = short(found.name, NAME_WIDTH), f"{state.glyph} {state.word}"
    opening = f"{paint(name, 'bold')}  {paint(word, state.colour, 'bold')}"
    cause, *others = found.reasons or ("",)
    if not cause:
        return [f"{opening}  {facts}"]
    first = f"{opening}  {paint(abridged(cause, REASON_MAX), state.colour)}"
    return [first, f"  {facts}", *reason_lines(others, found, paint)]


def reason_lines(reasons: Sequence[str], found: Verdict, paint: Paint) -> list[str]:
    """Return why the drill did not pass, wrapped."""
    lines = [
        paint(line, found.tone.colour)
        for reason in reasons[:REASONS_MAX]
        for line in wrapped(abridged(reason, REASON_MAX), "  ")
    ]
    more = len(reasons) - REASONS_MAX
    return [*lines, f"  and {more} more"] if more > 0 else lines


def block_lines(report: Report, block: Block, paint: Paint) -> list[str]:
    match block:
        case Table():
            return table_lines(block, paint)
        case Items():
            return flowing(block.label, [item_text(item, paint) for item in block.items])
        case Lines():
            return log_lines(block, paint)
        case Lanes():
            return lanes_lines(block, paint)
        case Note():
            return list(wrapped(block.text, "  "))
        case Chart(services=True):
            strips = service_strips(report, WIDTH - 20)
            return [f"{name:<18}{paint(strip, 'cyan')}" for name, strip in strips]
        case Chart():
            rows = course_rows(report, WIDTH - 20)
            return [f"{label:<8}{most:>8}  {paint(bars, 'cyan')}" for label, most, bars in rows]


def table_lines(table: Table, paint: Paint) -> list[str]:
    """Return a table with aligned columns. Long texts are cut until a row fits."""
    chosen, hidden = table.choose(ROWS_MAX)
    if not chosen:
        return []
    places = [place for place, column in enumerate(table.columns) if not column.wide]
    titles = [table.columns[place].title for place in places]
    found = [[row.cells[place] for place in places] for row in chosen]
    for cells, row in zip(found, chosen, strict=True):
        cells[0] = f"  {cells[0]}" if row.part else cells[0]
    rows: list[Sequence[Cell]] = [titles, *found]
    if sum(widths := widths_of(rows)) + len(GAP) * (len(places) - 1) > WIDTH:
        rows = [titles, *(line for cells in found for line in limits_apart(cells))]
        widths = widths_of(rows)
    numbers = [table.columns[place].number for place in places]
    texts = [at for at, number in enumerate(numbers) if not number]
    while (excess := sum(widths) + len(GAP) * (len(widths) - 1) - WIDTH) > 0:
        longest = max(texts, key=lambda at: widths[at])
        if widths[longest] <= CELL_MIN:
            break
        widths[longest] = max(CELL_MIN, widths[longest] - excess)
    written = [
        [
            fitted(cell, size, number=number, paint=paint, title=not place)
            for cell, size, number in zip(row, widths, numbers, strict=True)
        ]
        for place, row in enumerate(rows)
    ]
    more = [f"  {plural(hidden, 'more row')} in the report"] if hidden else []
    return [*columns(written), *more]


def widths_of(rows: Sequence[Sequence[Cell]]) -> list[int]:
    """Return the width of each column."""
    return [
        max(width(cell_text(cell, PLAIN)) for cell in column) for column in zip(*rows, strict=True)
    ]


def limits_apart(cells: Sequence[Cell]) -> list[Sequence[Cell]]:
    """Split a row into lines, so that each limit of a cell has a line of its own."""
    apart = [
        [(each,) for each in cell] or [""] if isinstance(cell, tuple) else [cell] for cell in cells
    ]
    return list(zip_longest(*apart, fillvalue=""))


def fitted(cell: Cell, size: int, *, number: bool, paint: Paint, title: bool) -> str:
    """Return a cell with the width of its column."""
    if isinstance(cell, tuple):
        return cell_text(cell, paint)
    text = short(cell, size)
    text = " " * (size - width(text)) + text if number else text
    return paint(text, "dim") if title else text


def cell_text(cell: Cell, paint: Paint) -> str:
    """Return a cell as text: `max ≤ 1.5s ✓`, or `max 2.2s > 1.5s ✗ exceeded`."""
    if isinstance(cell, str):
        return cell
    return GAP.join(judged(each, BOUND_WIDTH, paint) for each in cell)


def item_text(item: Item, paint: Paint) -> str:
    """Return an entry of a list, with its state."""
    if item.tone is None:
        return short(item.text, ITEM_WIDTH)
    return judged(Judged(item.text, item.tone), ITEM_WIDTH, paint)


def judged(each: Judged, length_max: int, paint: Paint) -> str:
    """Return a text and its state."""
    return f"{short(each.text, length_max)} {sign(each.tone, paint)}"


def sign(state: Tone, paint: Paint) -> str:
    """Return a symbol, and the word for anything but a success."""
    shown = state.glyph if state.glyph == "✓" else f"{state.glyph} {state.word}".rstrip()
    return paint(shown, state.colour)


def log_lines(log: Lines, paint: Paint) -> list[str]:
    """Return the lines of a log. A repeated line is shown once, with its number."""
    shown = [paint(short(log.title, WIDTH), "dim")]
    if log.commands:
        return [*shown, *(f"  {printable(line)}" for line in log.lines)]
    for line, same in groupby(filter(str.strip, log.lines)):
        count = len(list(same))
        times = f"  ({count} times)" if count > 1 else ""
        shown.append(f"  {short(line, WIDTH - 2 - len(times))}{times}")
    return shown


def lanes_lines(lanes: Lanes, paint: Paint) -> list[str]:
    """Return the rows that say most about a finding. Long rows are wrapped."""
    finding, several = gist(lanes.finding), len(lanes.replicas) > 1
    heads = [
        (
            moment(row.at_ms),
            short(row.replica, LABEL_WIDTH) if several else "",
            short(row.member, CELL_MIN),
        )
        for row in finding.rows
    ]
    sizes = [max((width(head[place]) for head in heads), default=0) for place in range(3)]
    lines = [paint(line, "bold") for line in wrapped(short(lanes.title, REASON_MAX), "")]
    for row, (at, *names) in zip(finding.rows, heads, strict=True):
        padded = (f"{name:<{size}} " for name, size in zip(names, sizes[1:], strict=True) if size)
        head = f"  {at:>{sizes[0]}} {''.join(padded) if row.replica else '── '}"
        parts = textwrap.wrap(
            printable(row_text(row)),
            WIDTH - len(head),
            subsequent_indent="  ",
            break_on_hyphens=False,
        )
        for place, part in enumerate(map(printable, parts)):
            shown = paint(part, "red") if is_problem(row) else part
            lines.append(f"{' ' * len(head) if place else head}{shown}")
    more = left_out_text(finding)
    return [*lines, paint(f"  {more}; see report.html", "dim")] if more else lines


def flowing(label: str, items: Sequence[str]) -> list[str]:
    """Return a label and its items in as many lines as needed. Colour codes do not count as
    width."""
    lines: list[str] = []
    for item in items:
        if lines and width(lines[-1]) + len(" · ") + width(item) <= WIDTH:
            lines[-1] += f" · {item}"
        else:
            lines.append(f"{'' if lines else label:<{LABEL_WIDTH}}{item}")
    return lines


def wrapped(text: str, indent: str) -> Iterable[str]:
    """Wrap `text` without losing any of it."""
    return textwrap.wrap(text, WIDTH, initial_indent=indent, subsequent_indent=indent + "  ")
