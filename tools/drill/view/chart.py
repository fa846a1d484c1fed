"""Draws timeline and latency of a run as SVG. Pure: equal reports, equal bytes.

Both drawings have the same time axis, so that they can be read one below the other. The timeline
has rows, called *lanes*, with causes above effects:

    faults     ▌1   ▌2
    leader     n1 ████ n2 ██
    outage     ▐    ▐
    load       ▇▇▅▇▇▅▇▇▇▇▇      answers and failures per second
               0 s   5 s  10 s
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Mapping, Sequence
from itertools import pairwise
from math import ceil, floor, log10
from typing import Final, NamedTuple

from conclave.tools.drill.report.document import FAILOVER, Report
from conclave.tools.drill.view.service_summary import SPANS
from conclave.tools.drill.view.story import Fault, Stretch, course, faults, leaderships, moment
from conclave.tools.report.markup import Html, element, join
from conclave.tools.report.word import short
from conclave.tools.terminal.view.table import printable

Colours = Mapping[str, str]
COLOURS: Final[Colours] = {
    "paper": "#ffffff",
    "ink": "#20252e",
    "muted": "#667081",
    "line": "#dce0e6",
    "fault": "#d08a1d",
    "gap": "#c9443e",
    "load": "#3b74ad",
    "late": "#7b5ea7",
    "reign": "#8fb3a1",
}
"""The colours of stand-alone SVG files. `reign` is the time in which one node or replica leads."""
OF_PAGE: Final[Colours] = {name: f"var(--{name})" for name in COLOURS}
"""Variables of the page, so that drawings follow its light and dark mode."""

WIDTH: Final = 960
"""This and the following sizes are in pixels. `LEFT` is the room for the names of lanes. `LANE` to
`LEGEND` are heights."""
NARROW: Final = 380
"""The width for a phone, on which the letters of a wide drawing would be too small."""
LEFT: Final = 120
MARGIN: Final = 12
LANE: Final = 24
LOAD: Final = 110
LATENCY: Final = 140
AXIS: Final = 22
LEGEND: Final = 18
BAR_MIN: Final = 1.2
"""Shorter bars are widened, so that they stay visible."""
LETTER: Final = 7
"""The width of one character."""
POINTS_MAX: Final = 600
BARS_MAX: Final = 400
"""In one lane. If there are more, the longest are drawn."""
NAME_MAX: Final = 16
LABELS_MAX: Final = 40
CLIENTS_MAX: Final = 12
TICK: Final = 82
"""The smallest distance of ticks on the time axis."""
LATENCY_MIN_MS: Final = 0.01
LOOPBACK: Final = "127.0.0.1"


class Bar(NamedTuple):
    """A bar in a lane, in milliseconds, with its text."""

    began_ms: float
    length_ms: float
    text: str = ""


class Lane(NamedTuple):
    """One row of the timeline."""

    name: str
    colour: str
    bars: Sequence[Bar]


class Pen:
    """Draws on one time axis, in the colours of a file or of the page."""

    def __init__(self, duration_ms: float, colours: Colours, width: int = WIDTH) -> None:
        self.right = width - MARGIN
        self._scale = (self.right - LEFT) / max(duration_ms, 1.0)
        self._duration_ms = duration_ms
        self._colours = colours

    def x(self, at_ms: float) -> float:
        """Return the place of a moment."""
        return round(LEFT + min(max(at_ms, 0.0), self._duration_ms) * self._scale, 1)

    def style(self, **colours: str) -> str:
        """Return a style such as `fill:#c9443e` from names of colours."""
        return ";".join(f"{what}:{self._colours[name]}" for what, name in colours.items())

    def text(
        self, x: float, y: float, words: str, anchor: str = "start", ink: str = "muted"
    ) -> Html:
        """Return a text whose baseline is at `y`."""
        shown = printable(words)
        return element(
            "text", shown, x=x, y=round(y, 1), text_anchor=anchor, style=self.style(fill=ink)
        )

    def area(self, x: float, y: float, wide: float, high: float, colour: str) -> Html:
        """Return a filled rectangle."""
        size = {"width": round(wide, 1), "height": round(high, 1)}
        return element("rect", x=x, y=round(y, 1), **size, style=self.style(fill=colour))

    def line(
        self, ends: tuple[float, float, float, float], colour: str, dashes: str = "none"
    ) -> Html:
        """Return a thin line from (x, y) to (x, y)."""
        x1, y1, x2, y2 = (round(end, 1) for end in ends)
        style = f"{self.style(stroke=colour)};stroke-dasharray:{dashes}"
        return element("line", x1=x1, y1=y1, x2=x2, y2=y2, style=style)

    def seconds(self, top: float, bottom: float, shown: Sequence[Fault]) -> list[Html]:
        """Return the time axis below a drawing, and a line where each fault began."""
        step = round_step(self._duration_ms / 1e3 / ((self.right - LEFT) // TICK))
        count = floor(self._duration_ms / 1e3 / step + 1e-9)
        at = [self.x(fault.injection.at_ms) for fault in shown[:BARS_MAX]]
        return [
            *(self.line((x, top, x, bottom), "fault", "2 2") for x in at),
            self.line((LEFT, bottom, self.right, bottom), "line"),
            *(
                self.text(self.x(place * step * 1e3), bottom + 15, f"{place * step:g} s", "middle")
                for place in range(count + 1)
            ),
        ]

    def legend(self, y: float, entries: Sequence[tuple[str, str]]) -> list[Html]:
        """Return names with their colours, aligned to the right."""
        found: list[Html] = []
        x = float(self.right)
        for name, colour in reversed(entries):
            found.append(self.text(x, y, name, "end"))
            x -= len(name) * LETTER + 14
            found.append(self.area(x, y - 8, 10, 8, colour))
            x -= 14
        return found


def service_svg(report: Report, colours: Colours = COLOURS, width: int = WIDTH) -> str:
    """Return the faults above what they have done to services."""
    pen, rows = Pen(report.duration_ms, colours, width), service_lanes(report)
    parts = [part for place, row in enumerate(rows) for part in _lane(pen, place * LANE, row)]
    parts += pen.seconds(0, LANE * len(rows), faults(report))
    title = "Timeline of faults and of service leaders, outages and stale data"
    return _svg(width, LANE * len(rows) + AXIS, title, parts, colours)


def service_lanes(report: Report) -> list[Lane]:
    """Return the faults, and a row for each state of a service; [] = no service had any."""
    rows: dict[tuple[str, str], list[Bar]] = defaultdict(list)
    for service in report.services[:CLIENTS_MAX]:
        own = f"{service.name} " if len(report.services) > 1 else ""
        for span in service.spans:
            leads = span.kind == "leader"
            name = f"{span.replicas[0]} leads" if leads else own + SPANS[span.kind]
            bar = Bar(span.began_ms, span.length_ms(report.duration_ms))
            rows[name, "reign" if leads else "gap"].append(bar)
        for one in service.outages:
            bar = Bar(one.began_ms, one.length_ms(report.duration_ms))
            rows[f"{own}outage {one.probe}".rstrip(), "gap"].append(bar)
    keys = sorted(rows, key=lambda key: key[1] != "reign")[: 2 * CLIENTS_MAX]
    return [_fault_lane(report), *(Lane(*key, rows[key]) for key in keys)] if rows else []


def service_strips(report: Report, cells: int) -> list[tuple[str, str]]:
    """Return the rows of `service_lanes` as names and characters."""
    cell_ms = max(report.duration_ms, 1.0) / cells

    def strip(bars: Sequence[Bar]) -> str:
        spans = [(b.began_ms // cell_ms, (b.began_ms + b.length_ms) // cell_ms) for b in bars]
        return "".join("█" if any(a <= n <= b for a, b in spans) else "·" for n in range(cells))

    return [(short(row.name, NAME_MAX), strip(row.bars)) for row in service_lanes(report)]


def timeline_svg(report: Report, colours: Colours = COLOURS, width: int = WIDTH) -> str:
    """Return faults, leaders, campaigns and outages above the load, on one time axis."""
    pen, rows = Pen(report.duration_ms, colours, width), lanes(report)
    top = LANE * len(rows) + LEGEND
    parts = [part for place, row in enumerate(rows) for part in _lane(pen, place * LANE, row)]
    parts += _load(pen, top, course(report, POINTS_MAX))
    parts += pen.seconds(top, top + LOAD, faults(report))
    parts += pen.legend(top - 5, [("acked/s", "load"), ("failed/s", "gap")])
    title = "Timeline of faults, leaders, elections, client outages and throughput"
    return _svg(width, top + LOAD + AXIS, title, parts, colours)


def latency_svg(report: Report, colours: Colours = COLOURS, width: int = WIDTH) -> str:
    """Return p50 and p99 over the run, on a logarithmic scale."""
    pen, intervals = Pen(report.duration_ms, colours, width), course(report, POINTS_MAX)
    lines = (
        ("p50", "load", [one.p50_ms for one in intervals]),
        ("p99", "late", [one.p99_ms for one in intervals]),
    )
    known = [max(x, LATENCY_MIN_MS) for *_, values in lines for x in values if x is not None]
    low, high = floor(log10(min(known, default=1.0))), ceil(log10(max(known, default=1.0)))
    high = max(high, low + 1)
    bottom = LEGEND + LATENCY

    def y(milliseconds: float) -> float:
        share = (log10(max(milliseconds, LATENCY_MIN_MS)) - low) / (high - low)
        return round(bottom - share * LATENCY, 1)

    parts: list[Html] = []
    for power in range(low, high + 1):
        level = y(10.0**power)
        parts.append(pen.line((LEFT, level, pen.right, level), "line"))
        parts.append(pen.text(LEFT - 8, level + 4, latency_text(10.0**power), "end"))
    for _, colour, values in lines:
        points = [
            None if value is None else (pen.x(one.at_ms + one.length_ms / 2), y(value))
            for one, value in zip(intervals, values, strict=True)
        ]
        style = f"{pen.style(stroke=colour)};fill:none;stroke-width:1.5"
        parts.append(element("path", d=_path(points), style=style))
    parts += pen.seconds(LEGEND, bottom, faults(report))
    parts += pen.legend(LEGEND - 5, [(name, colour) for name, colour, _ in lines])
    return _svg(width, bottom + AXIS, "Latency over time, p50 and p99", parts, colours)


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
            Bar(one.began_ms, one.ended_ms - one.began_ms)
            for one in report.windows
            if one.client == client and one.kind == "write"
        ]
        rows.append(
            Lane(
                f"outage {report.endpoints.get(client, client).removeprefix(LOOPBACK)}", "gap", gaps
            )
        )
    for service in report.services[:CLIENTS_MAX]:
        outages = [Bar(one.began_ms, one.length_ms(report.duration_ms)) for one in service.outages]
        rows.append(Lane(f"outage {service.name}", "gap", outages))
    return [row for row in rows if row.bars]


def round_step(least: float) -> float:
    """Return the next larger distance of ticks: 1, 2 or 5 times a power of ten."""
    power = 10.0 ** floor(log10(max(least, 1e-3)))
    return next(factor * power for factor in (1, 2, 5, 10) if factor * power >= least - 1e-9)


def latency_text(milliseconds: float) -> str:
    """Return a latency as an axis label: `10 ms`, `1 s`."""
    return f"{milliseconds / 1e3:g} s" if milliseconds >= 1e3 else f"{milliseconds:g} ms"


def _fault_lane(report: Report) -> Lane:
    numbered = enumerate(faults(report), 1)
    return Lane("faults", "fault", [_fault_bar(report, place, fault) for place, fault in numbered])


def _fault_bar(report: Report, place: int, fault: Fault) -> Bar:
    began, ended = fault.injection.at_ms, fault.injection.ended_ms
    return Bar(began, (report.duration_ms if ended is None else ended) - began, str(place))


def _lane(pen: Pen, y: float, row: Lane) -> list[Html]:
    """Return the name of a lane, its longest bars, and the texts that fit into them."""
    parts = [pen.text(LEFT - 8, y + LANE / 2 + 4, row.name[:NAME_MAX], "end")]
    labels = LABELS_MAX
    for bar in sorted(sorted(row.bars, key=lambda bar: -bar.length_ms)[:BARS_MAX]):
        left, right = pen.x(bar.began_ms), pen.x(bar.began_ms + bar.length_ms)
        parts.append(pen.area(left, y + 4, max(right - left, BAR_MIN), LANE - 8, row.colour))
        if bar.text and labels and right - left > LETTER * len(bar.text):
            labels -= 1
            middle = round((left + right) / 2, 1)
            parts.append(pen.text(middle, y + LANE / 2 + 4, bar.text, "middle", "ink"))
    return parts


def _load(pen: Pen, top: float, intervals: Sequence[Stretch]) -> list[Html]:
    """Return the failures above the answers, as two filled steps."""
    acked = [one.per_second(one.acked) for one in intervals]
    asked = [one.per_second(one.acked + one.failed) for one in intervals]
    highest = max(asked, default=0.0) or 1.0
    step = round_step(highest / 3)
    parts: list[Html] = []
    for place in range(1, floor(highest / step + 1e-9) + 1):
        level = top + LOAD * (1 - place * step / highest)
        parts.append(pen.line((LEFT, level, pen.right, level), "line"))
        parts.append(pen.text(LEFT - 8, level + 4, f"{place * step:g}", "end"))
    for rates, colour in ((asked, "gap"), (acked, "load")):
        path = [f"M{LEFT} {top + LOAD}"]
        for one, rate in zip(intervals, rates, strict=True):
            level = round(top + LOAD * (1 - rate / highest), 1)
            path.append(f"L{pen.x(one.at_ms)} {level}H{pen.x(one.at_ms + one.length_ms)}")
        path.append(f"V{top + LOAD}Z")
        parts.append(element("path", d="".join(path), style=pen.style(fill=colour)))
    return parts


def _path(points: Sequence[tuple[float, float] | None]) -> str:
    """Return a line through the known points, with a gap where one is not known."""
    steps: list[str] = []
    for before, point in pairwise([None, *points]):
        if point is not None:
            steps.append(f"{'M' if before is None else 'L'}{point[0]} {point[1]}")
    return "".join(steps)


def _svg(width: int, height: float, title: str, parts: Sequence[Html], colours: Colours) -> str:
    paper = element("rect", width="100%", height="100%", style=f"fill:{colours['paper']}")
    return element(
        "svg",
        paper,
        join(parts, "\n"),
        xmlns="http://www.w3.org/2000/svg",
        viewBox=f"0 0 {width} {height:g}",
        font_family="system-ui, sans-serif",
        font_size=12,
        role="img",
        aria_label=title,
    )
