"""Writes a report as GitHub's Markdown: report.md, and a summary for GitHub Actions. Pure.

Keys, logs and findings are escaped, so that they cannot break a table or add markup.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Final

from conclave.tools.drill.report.document import Report
from conclave.tools.drill.view.block import (
    Block,
    Cell,
    Chart,
    Depth,
    Item,
    Items,
    Lanes,
    Lines,
    Note,
    Row,
    Section,
    Table,
)
from conclave.tools.drill.view.chart import service_strips
from conclave.tools.drill.view.content import load_summary, sections, verdict
from conclave.tools.drill.view.story import course_rows
from conclave.tools.drill.view.trace import is_problem, left_out_text, moment, row_text
from conclave.tools.report.markdown import FINDINGS_MAX, bullets, fenced, plain
from conclave.tools.report.markup import put
from conclave.tools.report.verdict import Tone
from conclave.tools.report.word import clipped, first
from conclave.tools.terminal.view.status_view import number

CELLS: Final = 72
ROWS_MAX: Final = 50
TRACE_ROW_MAX: Final = 800
TITLE_MAX: Final = 200
MEANING_MAX: Final = 2_000
VERDICT: Final = frozenset({"disasters", "power", "services", "cost", "promises"})
"""Sections that a GitHub summary of a passed drill has."""


def markdown_text(report: Report) -> str:
    """Return report.md. Events and logs of nodes are only in report.html."""
    return "\n\n".join([*opening(report), *written(report, sections(report))]) + "\n"


def github_summary(report: Report) -> str:
    """Return the text to append to the file `$GITHUB_STEP_SUMMARY`.

    If the drill did not pass, it includes the faults and the plan.
    """
    shown = [one for one in sections(report) if report.exit_code or one.name in VERDICT]
    return "\n\n".join([*opening(report), *written(report, shown)]) + "\n\n"


def opening(report: Report) -> list[str]:
    """Return outcome, reasons and the most important results."""
    found = verdict(report)
    facts = (plain(found.title), *found.facts, f"exit code {report.exit_code}")
    reasons, more = first(found.reasons[1:], FINDINGS_MAX, "report.json")
    warnings, more_warnings = first(found.warnings, FINDINGS_MAX, "report.json")
    highlights = [f"{plain(one.label)} **{one.value}** ({one.below})" for one in found.highlights]
    blocks = [
        f"## {found.tone.glyph} {plain(found.name)}: {found.tone.word.lower()}",
        *(f"**{plain(text, MEANING_MAX).strip()}**" for text in found.reasons[:1]),
        " · ".join(filter(None, facts)),
        bullets([*map(plain, reasons), more]),
        plain(found.meaning, MEANING_MAX),
        bullets([*(f"Warning: {plain(text)}" for text in warnings), more_warnings]),
        " · ".join(highlights),
    ]
    return [block for block in blocks if block]


def written(report: Report, shown: Sequence[Section]) -> list[str]:
    """Return the blocks of some sections. The folded ones come last, together."""
    blocks = blocks_of(report, (section for section in shown if not section.folded))
    if load := blocks_of(report, (section for section in shown if section.folded)):
        summary = f"<details><summary>{put(load_summary(report))}</summary>"
        blocks += [summary, *load, "</details>"]
    return blocks


def blocks_of(report: Report, shown: Iterable[Section]) -> list[str]:
    """Return the blocks that have content."""
    blocks = [
        block_text(report, block)
        for section in shown
        for block in section.blocks
        if block.depth <= Depth.REPORT
    ]
    return [block for block in blocks if block]


def block_text(report: Report, block: Block) -> str:
    """Return a block; "" = it has no content."""
    match block:
        case Table():
            return table(block)
        case Items():
            return items_text(block)
        case Lines():
            return folded(block) if any(block.lines) else ""
        case Lanes():
            return lanes_text(block)
        case Note():
            return plain(block.sentence)
        case Chart(services=True):
            strips = service_strips(report, CELLS)
            return (
                fenced("\n".join(f"{name:<17}{strip}" for name, strip in strips)) if strips else ""
            )
        case Chart():
            rows = course_rows(report, CELLS)
            return fenced("\n".join(f"{name:<9}{bars}" for name, _, bars in rows)) if rows else ""


def table(block: Table) -> str:
    """Return a table of escaped cells."""
    chosen, hidden = block.choose(ROWS_MAX)
    if not chosen:
        return ""
    titles = [column.title for column in block.columns]
    rules = ["---:" if column.number else "---" for column in block.columns]
    rows = [titles, rules, *map(cells_of, chosen)]
    more = f"\n\n{number(hidden)} more are in {block.whole}." if hidden else ""
    return "\n".join(f"| {' | '.join(row)} |" for row in rows) + more


def lanes_text(block: Lanes) -> str:
    """Return the rows around a finding as a table. Faults and problems are bold."""
    finding = block.finding.shortened(ROWS_MAX)
    rows = [["at", "replica", "member", "request or event"], ["---:", *["---"] * 3]]
    for row in finding.rows:
        text, bold = plain(row_text(row), TRACE_ROW_MAX), is_problem(row) or row.kind == "fault"
        cells = (moment(row.at_ms), plain(row.replica), plain(row.member))
        rows.append([*cells, f"**{text}**" if bold else text])
    lines = "\n".join(f"| {' | '.join(row)} |" for row in rows)
    return "\n\n".join(filter(None, (f"### {plain(block.title)}", lines, left_out_text(finding))))


def cells_of(row: Row) -> list[str]:
    """Return the cells of a row. A dot marks a part of the row above."""
    name, *cells = map(cell_text, row.cells)
    return [f"· {name}" if row.part else name, *cells]


def cell_text(cell: Cell) -> str:
    """Return a cell, with limits one below the other."""
    if isinstance(cell, str):
        return plain(cell)
    return "<br>".join(f"{plain(each.text)} {sign(each.tone)}" for each in cell)


def sign(state: Tone) -> str:
    """Return the symbol and the word of a state. Problems are bold."""
    word = f"**{state.word}**" if state.word and state.colour == "red" else state.word
    return f"{state.glyph} {word}".rstrip()


def items_text(block: Items) -> str:
    """Return a list: entries without findings on one line, each other one on its own."""
    short = [item_text(item) for item in block.items if not item.findings]
    long = [finding_text(item) for item in block.items if item.findings]
    line = f"{plain(block.label)}: {' · '.join(short)}" if short else ""
    return "\n\n".join(filter(None, (line, bullets(long))))


def item_text(item: Item) -> str:
    """Return an entry with its state."""
    return plain(item.text) if item.tone is None else f"{plain(item.text)} {sign(item.tone)}"


def finding_text(item: Item) -> str:
    """Return a line such as `linearizability ✗ **VIOLATED**: what was found`."""
    findings, more = first(item.findings, FINDINGS_MAX, "report.json")
    said = "; ".join(filter(None, (plain(item.meaning), *map(plain, findings), more)))
    return f"{item_text(item)}: {said}"


def folded(block: Lines) -> str:
    """Return text that is shown on request."""
    title = put(" ".join(clipped(block.title, TITLE_MAX).split()))  # Markdown ends at the tag
    summary = f"<details><summary>{title}</summary>"
    return "\n\n".join([summary, fenced("\n".join(block.lines), block.language), "</details>"])
