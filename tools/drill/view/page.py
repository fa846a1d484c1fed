"""Writes a drill's report as report.html, in the frame of `tools.report.page`. Pure.

The outcome comes first, then the user's services, the drawing, then costs, then evidence. With
services, conclave's own load comes last.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Sequence
from typing import Final

from markupsafe import Markup

from conclave.tools.drill.report.document import REPORT_SCHEMA, Report
from conclave.tools.drill.view.block import (
    Block,
    Cell,
    Chart,
    Item,
    Items,
    Lanes,
    Lines,
    Note,
    Row,
    Section,
    Table,
    few_logs,
)
from conclave.tools.drill.view.chart import (
    latency_svg,
    service_lanes,
    service_svg,
    timeline_svg,
)
from conclave.tools.drill.view.content import load_summary, sections, verdict
from conclave.tools.drill.view.lanes import lanes_html
from conclave.tools.report.drawing import NARROW, OF_PAGE, WIDTH, Colours
from conclave.tools.report.markup import details, element, join, note, section, table
from conclave.tools.report.page import FINDINGS_MAX, badge, header, tiles, whole_page
from conclave.tools.report.word import clipped, first
from conclave.tools.terminal.view.status_view import number

ROWS_MAX: Final = 300
EVENTS_MAX: Final = 1_500
LINES_MAX: Final = 500
LINE_MAX: Final = 400
CELL_MAX: Final = 400
LOGS_MAX: Final = 50
FIRST: Final = ("disasters", "power", "services", "requests")


def html_page(report: Report) -> str:
    found = verdict(report)
    shown = sorted(
        sections(report), key=lambda one: (one.name not in FIRST, one.name != "timeline")
    )
    parts = [(one, section_html(report, one)) for one in shown if not one.folded]
    if folded := [section_html(report, one) for one in shown if one.folded]:
        load = Section("load", "Built-in workload", ())
        parts.append((load, section(load.name, load.title, details(load_summary(report), *folded))))
    return whole_page(
        found,
        header(found, report.began, report.exit_code),
        [(one.name, one.title.partition(" ")[0]) for one, part in parts if part],
        join([tiles(found), *(part for _, part in parts)]),
        "report.json",
        REPORT_SCHEMA,
    )


def section_html(report: Report, shown: Section) -> Markup:
    """Return a section; nothing if its blocks have no content."""
    blocks, hidden = few_logs(shown.blocks, LOGS_MAX)
    more = f"{number(hidden)} more are in report.json." if hidden else ""
    content = (block_html(report, block) for block in blocks)
    return section(shown.name, shown.title, *content, note(more))


def block_html(report: Report, block: Block) -> Markup:
    """Return a block; nothing if it has no content."""
    match block:
        case Table():
            return table_html(block)
        case Items():
            return items_html(block)
        case Lines():
            return lines_html(block)
        case Lanes():
            return lanes_html(block)
        case Note():
            return note(block.sentence)
        case Chart(services=True):
            return drawings(report, [service_svg] if service_lanes(report) else [])
        case Chart():
            return drawings(report, [timeline_svg, latency_svg] if report.slices else [])


def drawings(report: Report, plots: Sequence[Callable[[Report, Colours, int], str]]) -> Markup:
    """Return drawings on a common time axis. The style shows the width that fits the screen."""
    return join(
        element("div", plot(report, OF_PAGE, width), class_=f"plot {name}")
        for plot in plots
        for name, width in (("wide", WIDTH), ("narrow", NARROW))
    )


def table_html(block: Table) -> Markup:
    """Return a table, with a filter if it shows events."""
    events = block.name == "events"
    chosen, hidden = block.choose(EVENTS_MAX if events else ROWS_MAX)
    titles = [f"#{each.title}" if each.number else each.title for each in block.columns]
    shown = table(block.name.capitalize(), titles, map(row_html, chosen))
    more = note(f"{number(hidden)} more are in {block.whole}." if hidden else "")
    if block.folded:
        return details(f"{number(len(chosen) + hidden)} {block.name}", shown, more)
    return join([filters(chosen) if events and chosen else "", shown, more])


def row_html(row: Row) -> list[Markup]:
    """Return the cells of a row. The first one has its meaning below."""
    name, *cells = map(cell_html, row.cells)
    if row.meaning:
        small = element("small", row.meaning)
        name = element("span", name, " ", small, class_="part" if row.part else "")
    return [name, *cells]


def cell_html(cell: Cell) -> Markup:
    """Return a cell, with limits one below the other."""
    if isinstance(cell, str):
        return join([clipped(cell, CELL_MAX)])
    return join(
        (join([clipped(each.text, CELL_MAX), " ", badge(each.tone)]) for each in cell), "<br>"
    )


def filters(events: Sequence[Row]) -> Markup:
    """Return the filters by kind and text. They stay hidden until the script runs."""
    kinds = Counter(str(row.cells[1]) for row in events)
    choices = [element("option", f"all types ({number(len(events))})", value="")]
    choices += [
        element("option", f"{kind} ({number(count)})", value=kind)
        for kind, count in sorted(kinds.items())
    ]
    return join(
        [
            Markup('<form id="filter" hidden>'),
            element("label", "Type ", element("select", *choices, id="kind")),
            element("label", "Contains ", Markup('<input type="search" id="words">')),
            element("output", id="shown"),
            Markup("</form>"),
        ]
    )


def items_html(block: Items) -> Markup:
    """Return a list with its label."""
    if not block.items:
        return Markup()
    return join(
        [
            element("h3", block.label),
            element("ul", *map(item_html, block.items), class_="checks"),
        ]
    )


def item_html(item: Item) -> Markup:
    """Return an entry with its state, its meaning and all that was found."""
    chosen, more = first(item.findings, FINDINGS_MAX, "report.json")
    findings = [element("li", clipped(finding)) for finding in chosen]
    state = join([" ", badge(item.tone)]) if item.tone else ""
    return element(
        "li",
        element("strong", clipped(item.text, CELL_MAX)),
        state,
        " ",
        element("small", clipped(item.meaning)) if item.meaning else "",
        element("ul", *findings) if findings else "",
        note(more),
    )


def lines_html(block: Lines) -> Markup:
    """Return text that is shown as it is."""
    chosen, more = first(block.lines, LINES_MAX, "report.json")
    text = "\n".join(clipped(line, LINE_MAX) for line in chosen)
    if not text.strip():
        return Markup()
    written = element("pre", text, tabindex=0)
    return details(clipped(block.title, 200), written, note(more)) if block.folded else written
