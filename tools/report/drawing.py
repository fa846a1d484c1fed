"""The parts of SVG drawings on a time axis: lanes of bars, scales and lines. Pure."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from itertools import pairwise
from math import ceil, floor, log10
from typing import Final, NamedTuple

from markupsafe import Markup

from conclave.tools.report.markup import element, join
from conclave.tools.report.word import abridged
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
STACK_MAX: Final = 10
"""Rows with texts in a stacked lane."""
SPACE: Final = 4
"""Between a bar and its text."""
TOOLTIP_MAX: Final = 200
TICK: Final = 82
"""The smallest distance of ticks on the time axis."""
LATENCY_MIN_MS: Final = 0.01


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

    def ends(self, bar: Bar) -> tuple[float, float]:
        """Return the places at which a bar begins and ends."""
        left = self.x(bar.began_ms)
        return left, max(self.x(bar.began_ms + bar.length_ms), left + BAR_MIN)

    def style(self, **colours: str) -> str:
        """Return a style such as `fill:#c9443e` from names of colours."""
        return ";".join(f"{what}:{self._colours[name]}" for what, name in colours.items())

    def text(
        self, x: float, y: float, words: str, anchor: str = "start", ink: str = "muted"
    ) -> Markup:
        """Return a text whose baseline is at `y`."""
        shown = printable(words)
        return element(
            "text", shown, x=x, y=round(y, 1), text_anchor=anchor, style=self.style(fill=ink)
        )

    def area(self, x: float, y: float, wide: float, high: float, colour: str) -> Markup:
        """Return a filled rectangle."""
        size = {"width": round(wide, 1), "height": round(high, 1)}
        return element("rect", x=x, y=round(y, 1), **size, style=self.style(fill=colour))

    def line(
        self, ends: tuple[float, float, float, float], colour: str, dashes: str = "none"
    ) -> Markup:
        """Return a thin line from (x, y) to (x, y)."""
        x1, y1, x2, y2 = (round(end, 1) for end in ends)
        style = f"{self.style(stroke=colour)};stroke-dasharray:{dashes}"
        return element("line", x1=x1, y1=y1, x2=x2, y2=y2, style=style)

    def level(self, y: float, label: str) -> list[Markup]:
        """Return a horizontal line of a scale, with its label."""
        return [
            self.line((LEFT, y, self.right, y), "line"),
            self.text(LEFT - 8, y + 4, label, "end"),
        ]

    def seconds(self, top: float, bottom: float, marks_ms: Sequence[float]) -> list[Markup]:
        """Return the time axis below a drawing, and a line at each mark."""
        step = round_step(self._duration_ms / 1e3 / ((self.right - LEFT) // TICK))
        count = floor(self._duration_ms / 1e3 / step + 1e-9)
        at = [self.x(mark) for mark in marks_ms[:BARS_MAX]]
        return [
            *(self.line((x, top, x, bottom), "fault", "2 2") for x in at),
            self.line((LEFT, bottom, self.right, bottom), "line"),
            *(
                self.text(self.x(place * step * 1e3), bottom + 15, f"{place * step:g} s", "middle")
                for place in range(count + 1)
            ),
        ]

    def legend(self, y: float, entries: Sequence[tuple[str, str]]) -> list[Markup]:
        """Return names with their colours, aligned to the right."""
        found: list[Markup] = []
        x = float(self.right)
        for name, colour in reversed(entries):
            found.append(self.text(x, y, name, "end"))
            x -= len(name) * LETTER + 14
            found.append(self.area(x, y - 8, 10, 8, colour))
            x -= 14
        return found


def round_step(least: float) -> float:
    """Return the next larger distance of ticks: 1, 2 or 5 times a power of ten."""
    power = 10.0 ** floor(log10(max(least, 1e-3)))
    return next(factor * power for factor in (1, 2, 5, 10) if factor * power >= least - 1e-9)


def latency_text(milliseconds: float) -> str:
    """Return a latency as an axis label: `10 ms`, `1 s`."""
    return f"{milliseconds / 1e3:g} s" if milliseconds >= 1e3 else f"{milliseconds:g} ms"


def latency_scale(
    pen: Pen, bottom: float, height: float, known_ms: Sequence[float]
) -> tuple[Callable[[float], float], list[Markup]]:
    """Return the place of a latency on a logarithmic scale, and the lines and labels of that."""
    known = [max(each, LATENCY_MIN_MS) for each in known_ms]
    low, high = floor(log10(min(known, default=1.0))), ceil(log10(max(known, default=1.0)))
    high = max(high, low + 1)

    def y(milliseconds: float) -> float:
        share = (log10(max(milliseconds, LATENCY_MIN_MS)) - low) / (high - low)
        return round(bottom - share * height, 1)

    levels = (10.0**power for power in range(low, high + 1))
    return y, [part for each in levels for part in pen.level(y(each), latency_text(each))]


def lane(pen: Pen, y: float, row: Lane) -> list[Markup]:
    """Return the name of a lane, its longest bars, and the texts that fit into them."""
    bars, texts = sorted(_longest(row.bars)), list[Markup]()
    ink = "paper" if row.colour == "gap" else "ink"
    for bar in bars:
        left, right = pen.ends(bar)
        if bar.text and len(texts) < LABELS_MAX and right - left > LETTER * len(bar.text):
            middle = round((left + right) / 2, 1)
            texts.append(pen.text(middle, y + LANE / 2 + 4, bar.text, "middle", ink))
    return [_name(pen, y, row), *(_bar(pen, y, bar, row.colour) for bar in bars), *texts]


def stacked_lane(pen: Pen, row: Lane) -> tuple[list[Markup], int]:
    """Return a lane at the top of a drawing in which the bars have their texts, and its height.

    A text that does not fit into its bar stands beside it. In their order, the bars take the first
    row that has room for both. The rest share a last row, and have their texts only as tooltips.
    """
    parts, rows = [_name(pen, 0, row)], 1
    taken: list[list[tuple[float, float]]] = [[] for _ in range(STACK_MAX)]
    for bar in _longest(row.bars):
        left, right = pen.ends(bar)
        x, text = _label(pen, left, right, bar.text)
        low, high = min(left, x), max(right, x + LETTER * len(text)) + SPACE
        is_free = [all(high <= a or b <= low for a, b in spans) for spans in taken]
        place = [*is_free, True].index(True)
        parts.append(_bar(pen, place * LANE, bar, row.colour))
        if place < STACK_MAX:
            taken[place].append((low, high))
            parts.append(pen.text(x, place * LANE + LANE / 2 + 4, text, ink="ink"))
        rows = max(rows, place + 1)
    return parts, rows * LANE


def _name(pen: Pen, y: float, row: Lane) -> Markup:
    return pen.text(LEFT - 8, y + LANE / 2 + 4, row.name[:NAME_MAX], "end")


def _label(pen: Pen, left: float, right: float, text: str) -> tuple[float, str]:
    """Return where the text of a bar begins, and as much of it as fits."""
    inside, after = right - left - 2 * SPACE, pen.right - right - SPACE
    before = left - LEFT - SPACE
    widest = max(inside, after, before)
    text = abridged(text, int(widest // LETTER))
    wide = LETTER * len(text)
    if wide <= inside:
        return round(left + SPACE, 1), text
    return round(right + SPACE if wide <= after else left - SPACE - wide, 1), text


def _longest(bars: Sequence[Bar]) -> list[Bar]:
    """Return the longest bars, in their given order."""
    places = sorted(range(len(bars)), key=lambda place: -bars[place].length_ms)[:BARS_MAX]
    return [bars[place] for place in sorted(places)]


def _bar(pen: Pen, y: float, bar: Bar, colour: str) -> Markup:
    left, right = pen.ends(bar)
    area = pen.area(left, y + 4, right - left, LANE - 8, colour)
    if not bar.text:
        return area
    return element("g", element("title", abridged(bar.text, TOOLTIP_MAX)), area)


def path_through(points: Sequence[tuple[float, float] | None]) -> str:
    """Return a line through the known points, with a gap where one is not known."""
    steps: list[str] = []
    for before, point in pairwise([None, *points]):
        if point is not None:
            steps.append(f"{'M' if before is None else 'L'}{point[0]} {point[1]}")
    return "".join(steps)


def svg(width: int, height: float, title: str, parts: Sequence[Markup], colours: Colours) -> Markup:
    """Return a whole drawing."""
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
