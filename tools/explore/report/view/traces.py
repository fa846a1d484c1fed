"""Writes the trace of a finding beside that of a clean run, aligned at the point. Pure."""

from __future__ import annotations

from collections.abc import Sequence
from math import inf, nextafter
from typing import Final, NamedTuple

from conclave.cluster.model.trace import CONNECT, DISCONNECT
from conclave.tools.drill.view.markup import Html, details, element, join, note
from conclave.tools.drill.view.word import clipped, plural
from conclave.tools.explore.report.document import Finding, Trace
from conclave.tools.terminal.view.table import printable
from conclave.tools.terminal.view.trace_view import Repeated, folded, summary

ROWS_BEFORE: Final = 8
ROWS_AFTER: Final = 16
"""Further rows are shown on request."""
TEXT_MAX: Final = 800
FAULT: Final = "fault: "
"""The mark of a fault begins with this."""


class Row(NamedTuple):
    """A record, several equal ones, or a mark."""

    time_ms: float
    kind: str
    """Its class in the style sheet."""
    content: Html


def traces_html(finding: Finding) -> Html:
    """Return both traces."""
    sides = _side("With the fault", finding.trace), _side("A clean run", finding.clean_trace)
    return element("div", *sides, class_="traces")


def _side(title: str, trace: Trace) -> Html:
    rows = _rows(trace)
    points = (place for place, row in enumerate(rows) if row.kind == "point")
    middle = next(points, sum(row.time_ms < trace.time_ms for row in rows))
    first, end = max(0, middle - ROWS_BEFORE), middle + ROWS_AFTER
    earlier, later = rows[:first], rows[end:]
    omitted = f"Omitted: {plural(trace.omitted, 'record')} far from the point."
    return element(
        "div",
        element("h3", title),
        element(
            "div",
            details(plural(len(earlier), "earlier row"), _list(earlier, trace)),
            _list(rows[first:middle], trace),
            class_="before",
        ),
        element(
            "div",
            _list(rows[middle:end], trace),
            details(plural(len(later), "later row"), _list(later, trace)),
            note(omitted if trace.omitted else ""),
        ),
    )


def _rows(trace: Trace) -> list[Row]:
    """The point has a row of its own, also among equal requests."""
    point = None if trace.point is None else trace.records[trace.point]
    breaks_ms = [mark.time_ms for mark in trace.marks]
    breaks_ms += [] if point is None else [point.time_ms, nextafter(point.time_ms, inf)]
    rows = [
        Row(mark.time_ms, "fault" if mark.text.startswith(FAULT) else "mark", _text(mark.text))
        for mark in trace.marks
    ]
    rows += (
        _record_row(each, is_point=each.first is point)
        for each in folded(trace.records, breaks_ms, polls=True)
    )
    return sorted(rows, key=lambda row: row.time_ms)


def _record_row(row: Repeated, *, is_point: bool) -> Row:
    record = row.first
    kind = "routine" if record.verb in (CONNECT, DISCONNECT) else "request"
    parts = (
        element("small", _text(record.service)),
        element("b", _text(f"{record.verb} {record.key}".rstrip())),
        element("span", _text(summary(row)), class_="" if record.outcome == "ok" else "red"),
    )
    content = join(parts, " ")
    if is_point:
        return Row(record.time_ms, "point", element("mark", content))
    return Row(record.time_ms, kind, content)


def _list(rows: Sequence[Row], trace: Trace) -> Html:
    """Times count from the point."""
    items = [
        element(
            "li",
            element("small", f"{(row.time_ms - trace.time_ms) / 1e3:+.3f} s", class_="n"),
            element("span", row.content),
            class_=row.kind,
        )
        for row in rows
    ]
    return element("ol", *items) if items else Html("")


def _text(text: str) -> Html:
    return join([clipped(printable(text), TEXT_MAX)])
