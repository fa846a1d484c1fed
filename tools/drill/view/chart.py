"""Draws timeline and latency of a run as SVG. Pure: equal reports, equal bytes.

Both drawings have the same time axis, so that they can be read one below the other. The timeline
has rows, called *lanes*, with causes above effects:

    faults     ▌1 kill leader → n1
                    ▌2 pause leader → n2
    leader     n1 ████ n2 ██
    outage     ▐    ▐
    load       ▇▇▅▇▇▅▇▇▇▇▇      answers and failures per second
               0 s   5 s  10 s
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Sequence
from math import floor
from typing import Final

from markupsafe import Markup

from conclave.tools.drill.report.document import FAILOVER, Report, Window
from conclave.tools.drill.view.service_summary import SPANS
from conclave.tools.drill.view.story import (
    Fault,
    Stretch,
    course,
    faults,
    leaderships,
    marks,
    moment,
)
from conclave.tools.report.drawing import (
    AXIS,
    COLOURS,
    LANE,
    LEFT,
    LEGEND,
    NAME_MAX,
    POINTS_MAX,
    WIDTH,
    Bar,
    Colours,
    Lane,
    Pen,
    lane,
    latency_scale,
    path_through,
    round_step,
    stacked_lane,
    svg,
)
from conclave.tools.report.markup import element
from conclave.tools.report.word import short
from conclave.wording import format_measured

LOAD: Final = 110
LATENCY: Final = 140
"""Heights in pixels."""
CLIENTS_MAX: Final = 12
LOOPBACK: Final = "127.0.0.1"


def service_svg(report: Report, colours: Colours = COLOURS, width: int = WIDTH) -> Markup:
    """Return the faults above what they have done to services."""
    pen = Pen(report.duration_ms, colours, width)
    drawn, bottom = _drawn(pen, service_lanes(report))
    parts = [*pen.seconds(0, bottom, _marks(report)), *drawn]
    title = "Timeline of faults and of service leaders, outages and stale data"
    return svg(width, bottom + AXIS, title, parts, colours)


def service_lanes(report: Report) -> list[Lane]:
    """Return the faults, and a row for each state of a service; [] = no service had any."""
    rows: dict[tuple[str, str], list[Bar]] = defaultdict(list)
    for service in report.services[:CLIENTS_MAX]:
        own = f"{service.name} " if len(report.services) > 1 else ""
        for span in service.spans:
            leads = span.kind == "leader"
            name = f"{span.replicas[0]} leads" if leads else own + SPANS[span.kind]
            length_ms = span.length_ms(report.duration_ms)
            bar = (
                Bar(span.began_ms, length_ms)
                if leads
                else _timed(span.began_ms, length_ms, *span.replicas)
            )
            rows[name, "reign" if leads else "gap"].append(bar)
        for one in service.outages:
            bar = _timed(one.began_ms, one.length_ms(report.duration_ms))
            rows[f"{own}outage {one.probe}".rstrip(), "gap"].append(bar)
    keys = sorted(rows, key=lambda key: key[1] != "reign")[: 2 * CLIENTS_MAX]
    return [_fault_lane(report), *(Lane(*key, rows[key]) for key in keys)] if rows else []


def service_strips(report: Report, cells: int) -> list[tuple[str, str]]:
    """Return the rows of `service_lanes` as names and characters, below the faults' texts."""
    cell_ms = max(report.duration_ms, 1.0) / cells

    def strip(bars: Sequence[Bar]) -> str:
        spans = [(b.began_ms // cell_ms, (b.began_ms + b.length_ms) // cell_ms) for b in bars]
        return "".join("█" if any(a <= n <= b for a, b in spans) else "·" for n in range(cells))

    rows = [(short(row.name, NAME_MAX), strip(row.bars)) for row in service_lanes(report)]
    names = marks(report, cells)
    return [("", names), *rows] if rows and names else rows


def timeline_svg(report: Report, colours: Colours = COLOURS, width: int = WIDTH) -> Markup:
    """Return faults, leaders, campaigns and outages above the load, on one time axis."""
    pen = Pen(report.duration_ms, colours, width)
    parts, bottom = _drawn(pen, lanes(report))
    top = bottom + LEGEND
    parts += _load(pen, top, course(report, POINTS_MAX))
    parts += pen.seconds(top, top + LOAD, _marks(report))
    parts += pen.legend(top - 5, [("acked/s", "load"), ("failed/s", "gap")])
    title = "Timeline of faults, leaders, elections, client outages and throughput"
    return svg(width, top + LOAD + AXIS, title, parts, colours)


def latency_svg(report: Report, colours: Colours = COLOURS, width: int = WIDTH) -> Markup:
    """Return p50 and p99 over the run, on a logarithmic scale."""
    pen, intervals = Pen(report.duration_ms, colours, width), course(report, POINTS_MAX)
    lines = (
        ("p50", "load", [one.p50_ms for one in intervals]),
        ("p99", "late", [one.p99_ms for one in intervals]),
    )
    known = [x for *_, values in lines for x in values if x is not None]
    bottom = LEGEND + LATENCY
    y, parts = latency_scale(pen, bottom, LATENCY, known)
    for _, colour, values in lines:
        points = [
            None if value is None else (pen.x(one.at_ms + one.length_ms / 2), y(value))
            for one, value in zip(intervals, values, strict=True)
        ]
        style = f"{pen.style(stroke=colour)};fill:none;stroke-width:1.5"
        parts.append(element("path", d=path_through(points), style=style))
    parts += pen.seconds(LEGEND, bottom, _marks(report))
    parts += pen.legend(LEGEND - 5, [(name, colour) for name, colour, _ in lines])
    return svg(width, bottom + AXIS, "Latency over time, p50 and p99", parts, colours)


def lanes(report: Report) -> list[Lane]:
    """Return the rows of the timeline, causes above effects. Empty rows are left out."""
    rows = [
        _fault_lane(report),
        Lane(
            "leader",
            "reign",
            [
                Bar(one.began_ms, one.ended_ms - one.began_ms, one.node)
                for one in leaderships(report)
            ],
        ),
        Lane(
            "campaigns",
            "ink",
            [Bar(moment(one), 0.0) for one in report.events if one.get("type") == "raft.campaign"],
        ),
    ]
    clients = sorted(
        {one.client for one in report.windows}, key=lambda name: (name != FAILOVER, len(name), name)
    )
    for client in clients[:CLIENTS_MAX]:
        gaps = [
            Bar(one.began_ms, one.ended_ms - one.began_ms, _gap_text(report, one))
            for one in report.windows
            if one.client == client and one.kind == "write"
        ]
        rows.append(
            Lane(
                f"outage {report.endpoints.get(client, client).removeprefix(LOOPBACK)}", "gap", gaps
            )
        )
    for service in report.services[:CLIENTS_MAX]:
        outages = [
            _timed(one.began_ms, one.length_ms(report.duration_ms)) for one in service.outages
        ]
        rows.append(Lane(f"outage {service.name}", "gap", outages))
    return [row for row in rows if row.bars]


def _drawn(pen: Pen, rows: Sequence[Lane]) -> tuple[list[Markup], int]:
    """Return the lanes, and their height. The faults come first."""
    parts, y = list[Markup](), 0
    for row in rows:
        drawn, height = (
            stacked_lane(pen, row) if row.colour == "fault" else (lane(pen, y, row), LANE)
        )
        parts, y = parts + drawn, y + height
    return parts, y


def _timed(began_ms: float, length_ms: float, *replicas: str) -> Bar:
    return Bar(began_ms, length_ms, ", ".join([format_measured(length_ms), *replicas]))


def _gap_text(report: Report, gap: Window) -> str:
    """Only the outages of the client that fails over have a budget."""
    if gap.client != FAILOVER:
        return ""
    return format_measured(gap.length_ms) + ("" if report.is_judged(gap) else ", not judged")


def _marks(report: Report) -> list[float]:
    return [fault.injection.at_ms for fault in faults(report)]


def _fault_lane(report: Report) -> Lane:
    """The faults of findings come first, so that they have a text even among many."""
    named = {each.injection for each in report.findings}
    numbered = list(enumerate(faults(report), 1))
    numbered.sort(key=lambda row: row[1].injection.number not in named)
    return Lane("faults", "fault", [_fault_bar(report, place, fault) for place, fault in numbered])


def _fault_bar(report: Report, place: int, fault: Fault) -> Bar:
    began, ended = fault.injection.at_ms, fault.injection.ended_ms
    length_ms = (report.duration_ms if ended is None else ended) - began
    return Bar(began, length_ms, f"{place} {fault.injection.label}")


def _load(pen: Pen, top: float, intervals: Sequence[Stretch]) -> list[Markup]:
    """Return the failures above the answers, as two filled steps."""
    acked = [one.per_second(one.acked) for one in intervals]
    asked = [one.per_second(one.acked + one.failed) for one in intervals]
    highest = max(asked, default=0.0) or 1.0
    step = round_step(highest / 3)
    parts: list[Markup] = []
    for place in range(1, floor(highest / step + 1e-9) + 1):
        level = top + LOAD * (1 - place * step / highest)
        parts += pen.level(level, f"{place * step:g}")
    for rates, colour in ((asked, "gap"), (acked, "load")):
        path = [f"M{LEFT} {top + LOAD}"]
        for one, rate in zip(intervals, rates, strict=True):
            level = round(top + LOAD * (1 - rate / highest), 1)
            path.append(f"L{pen.x(one.at_ms)} {level}H{pen.x(one.at_ms + one.length_ms)}")
        path.append(f"V{top + LOAD}Z")
        parts.append(element("path", d="".join(path), style=pen.style(fill=colour)))
    return parts
