"""Writes the rows around a finding as a table of the page, with a *lane* (a column) for each
replica. Pure."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from markupsafe import Markup

from conclave.tools.drill.report.document import ServiceFinding, TraceRow
from conclave.tools.drill.view.block import Lanes
from conclave.tools.drill.view.trace import gist, is_problem, left_out_text, moment, row_text
from conclave.tools.report.markup import details, element, join, note
from conclave.tools.report.word import clipped, plural
from conclave.tools.terminal.view.table import printable

ROWS_MAX: Final = 300
LANES_MAX: Final = 8
"""With more replicas, only those that have a row get a lane."""
TEXT_MAX: Final = 800


def lanes_html(block: Lanes) -> Markup:
    """Return the rows that say most, and on request all rows."""
    whole = block.finding.shortened(ROWS_MAX)
    short = gist(whole)
    title = element("h3", clipped(block.title, TEXT_MAX), class_="finding")
    if short.rows == whole.rows:
        return join([title, _table(block, whole), note(left_out_text(whole))])
    summary = f"{plural(len(whole.rows), 'row')} around this finding"
    more = details(summary, _table(block, whole), note(left_out_text(whole)))
    return join([title, _table(block, short), more])


def _table(block: Lanes, finding: ServiceFinding) -> Markup:
    active = [row.replica for row in finding.rows if row.replica]
    names = block.replicas if len(block.replicas) <= LANES_MAX else ()
    lanes = list(dict.fromkeys([*names, *sorted(active)]))
    titles = (element("th", clipped(name, TEXT_MAX), scope="col") for name in lanes)
    head = element("tr", element("th", "at", scope="col", class_="n"), *titles)
    body = (_row(row, lanes) for row in finding.rows)
    return element(
        "div",
        element("table", element("thead", head), element("tbody", *body)),
        class_="scroll lanes",
        style=f"--lanes: {len(lanes)}",
        role="region",
        tabindex=0,
        aria_label=f"{clipped(block.title, TEXT_MAX)}, {plural(len(finding.rows), 'row')}",
    )


def _row(row: TraceRow, lanes: Sequence[str]) -> Markup:
    """A row without a replica spans all lanes."""
    text = clipped(printable(row_text(row)), TEXT_MAX)
    if row.replica:
        member = join([element("small", row.member), " "]) if row.member else ""
        cells = [
            element("td", member, text, data_title=name) if name == row.replica else element("td")
            for name in lanes
        ]
    else:
        cells = [element("td", text, colspan=max(1, len(lanes)))]
    at = element("th", moment(row.at_ms), scope="row", class_="n")
    return element("tr", at, *cells, class_=f"{row.kind} problem" if is_problem(row) else row.kind)
