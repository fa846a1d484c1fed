"""Draws the samples of a diagnosis as SVG: leaders and absent members, then one plot for each
signal, with a line for each member. Pure.

A signal that was not measured is a gap in its line, or has no plot at all.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from functools import partial
from itertools import cycle, groupby
from math import ceil
from typing import Final, NamedTuple

from markupsafe import Markup
from msgspec.structs import replace

from conclave.cluster.diagnosis.sample import Durations, MemberSample, Sample
from conclave.tools.report.drawing import (
    AXIS,
    LANE,
    MARGIN,
    NAME_MAX,
    NARROW,
    OF_PAGE,
    POINTS_MAX,
    WIDTH,
    Bar,
    Lane,
    Pen,
    lane,
    latency_scale,
    path_through,
    round_step,
    svg,
)
from conclave.tools.report.markup import element, join
from conclave.tools.report.word import short

HEIGHT: Final = 90
"""Of one plot, in pixels."""
LANES: Final = "Leaders, and members that are down or out of touch"
MEMBERS_MAX: Final = 12
COLOURS: Final = {**OF_PAGE, "green": "var(--green)"}
STROKES: Final = [
    (colour, dashes)
    for dashes in ("none", "5 4")
    for colour in ("load", "fault", "green", "late", "gap", "ink")
]
"""The colour and the dashes of each member's line."""
SIZES: Final = (("GiB", 1 << 30), ("MiB", 1 << 20), ("KiB", 1 << 10), ("B", 1))


class Signal(NamedTuple):
    """The subject of one plot."""

    title: str
    unit: str
    """`ms` has a logarithmic scale, and `B` has multiples."""
    read: Callable[[MemberSample], float | None]
    """None = not measured."""
    is_sum: bool = False
    """The value is divided by the sample's length. Samples omit a sum of 0, so 0 counts as measured
    only for a running member that has another value at some time."""


def _mean(values: Sequence[float]) -> float | None:
    return sum(values) / len(values) if values else None


def _mean_ms(*all_durations: Durations) -> float | None:
    total = sum(all_durations, Durations())
    return total.mean_ms if total.count else None


SIGNALS: Final = (
    Signal("Response time of pings, mean", "ms", lambda m: _mean(m.pings_ms)),
    Signal("Lateness of the process, mean", "ms", lambda m: _mean_ms(m.lateness)),
    Signal("Linearizable reads, mean", "ms", lambda m: _mean(m.reads_ms)),
    Signal("Round trips to each member, mean", "ms", lambda m: _mean_ms(*m.round_trips.values())),
    Signal("Disk syncs, mean", "ms", lambda m: _mean_ms(m.syncs)),
    Signal("Age of the oldest write that is not on disk", "ms", lambda m: m.disk_wait_ms or None),
    Signal("CPU, of one core", "%", lambda m: None if m.cpu_ms is None else m.cpu_ms / 10, True),
    Signal("Requests per second", "", lambda m: sum(m.requests.values()), True),
    Signal("Client traffic per second", "B", lambda m: m.sent_bytes + m.received_bytes, True),
    Signal("Database size", "B", lambda m: m.database_bytes or None),
)
Lines = Mapping[str, Sequence[float | None]]
"""The values of each member, one for each sample."""


class Timeline:
    """The drawings of some samples, on one time axis."""

    def __init__(self, samples: Sequence[Sample], mark: float | None = None) -> None:
        """`samples` is not empty. `mark` gets a vertical line; it is in seconds since the epoch."""
        self._samples = [_with_incoming_trips(each) for each in samples[-POINTS_MAX:]]
        self.began = self._samples[0].at - self._samples[0].seconds
        self._marks_ms = [] if mark is None else [self._ms(mark)]
        names = sorted({name for each in self._samples for name in each.members})
        self._strokes = dict(zip(names[:MEMBERS_MAX], cycle(STROKES)))

    def html(self) -> Markup:
        """Return each drawing in two widths. The style shows the one that fits the screen."""
        parts = [self._figure(LANES, self._lanes)]
        for signal in SIGNALS:
            if lines := self.lines(signal):
                parts.append(self._figure(signal.title, partial(self._plot, signal, lines), lines))
        return join(parts)

    def lines(self, signal: Signal) -> Lines:
        """Return the values of those members at which a signal was measured."""
        found = {
            name: [_value(signal, each, name) for each in self._samples] for name in self._strokes
        }
        return {
            name: values
            for name, values in found.items()
            if any(value if signal.is_sum else value is not None for value in values)
        }

    def lanes(self) -> list[Lane]:
        """Return the leaders, and a row for each member that did not always run."""
        leaders = (each.leader and f"{each.leader}, term {each.term}" for each in self._samples)
        rows = [Lane("leader", "reign", list(self._bars(leaders)))]
        for name in self._strokes:
            states = (_absence(each.members.get(name)) for each in self._samples)
            if bars := list(self._bars(states)):
                rows.append(Lane(name[-NAME_MAX:], "fault", bars))
        return rows

    def _ms(self, at: float) -> float:
        return 1e3 * (at - self.began)

    def _bars(self, texts: Iterable[str | None]) -> Iterator[Bar]:
        """Join the samples that have the same text."""
        for text, pairs in groupby(zip(texts, self._samples, strict=True), lambda pair: pair[0]):
            run = [sample for _, sample in pairs]
            began_ms = self._ms(run[0].at - run[0].seconds)
            if text:
                yield Bar(began_ms, self._ms(run[-1].at) - began_ms, text)

    def _legend(self, name: str) -> Markup:
        colour, dashes = self._strokes[name]
        sign = element("b", "━" if dashes == "none" else "╍", style=f"color:{COLOURS[colour]}")
        return element("span", sign, " ", short(name, 64))

    def _figure(
        self,
        title: str,
        draw: Callable[[Pen], tuple[float, list[Markup]]],
        names: Iterable[str] = (),
    ) -> Markup:
        """The legend is not a part of the drawing, so that long names can wrap."""
        legend = map(self._legend, names)
        drawings = [element("div", element("h3", title), *legend, class_="caption")]
        for name, width in (("wide", WIDTH), ("narrow", NARROW)):
            pen = Pen(self._ms(self._samples[-1].at), COLOURS, width)
            bottom, parts = draw(pen)
            parts += pen.seconds(0, bottom, self._marks_ms)
            drawing = svg(width, bottom + AXIS, title, parts, COLOURS)
            drawings.append(element("div", drawing, class_=f"plot {name}"))
        return join(drawings)

    def _lanes(self, pen: Pen) -> tuple[float, list[Markup]]:
        rows = self.lanes()
        parts = [part for place, row in enumerate(rows) for part in lane(pen, place * LANE, row)]
        # A gap separates two leaders, whose bars have the same colour.
        parts += [pen.area(pen.x(bar.began_ms), 0, 2, LANE, "paper") for bar in rows[0].bars[1:]]
        return LANE * len(rows), parts

    def _plot(self, signal: Signal, lines: Lines, pen: Pen) -> tuple[float, list[Markup]]:
        bottom = MARGIN + HEIGHT
        known = [value for values in lines.values() for value in values if value is not None]
        if signal.unit == "ms":
            y, parts = latency_scale(pen, bottom, HEIGHT, known)
        else:
            y, parts = _linear_scale(pen, bottom, max(known), signal.unit)
        places = [pen.x(self._ms(each.at - each.seconds / 2)) for each in self._samples]
        for name, values in lines.items():
            colour, dashes = self._strokes[name]
            points = [None if v is None else (x, y(v)) for x, v in zip(places, values, strict=True)]
            stroke = f"{pen.style(stroke=colour)};fill:none;stroke-linecap:round"
            style = f"{stroke};stroke-width:1.5;stroke-dasharray:{dashes}"
            parts.append(
                element("path", element("title", name), d=path_through(points), style=style)
            )
            if dots := _dots(points):
                parts.append(element("path", d=dots, style=f"{stroke};stroke-width:4"))
        return bottom, parts


def _with_incoming_trips(sample: Sample) -> Sample:
    """Give each member the round trips that its peers have measured to it. The mean of a leader's
    own would hide which follower is slow."""
    members = {}
    for name, member in sample.members.items():
        trips = {peer: each.round_trips.get(name) for peer, each in sample.members.items()}
        members[name] = replace(member, round_trips={p: trip for p, trip in trips.items() if trip})
    return replace(sample, members=members)


def _value(signal: Signal, sample: Sample, name: str) -> float | None:
    member = sample.members.get(name)
    if member is None or member.presence == "down":
        return None
    value = signal.read(member)
    if value is None or not signal.is_sum:
        return value
    if sample.seconds <= 0 or (not value and member.presence != "running"):
        return None
    return value / sample.seconds


def _absence(member: MemberSample | None) -> str | None:
    """Why a member does not take part; None if it does."""
    if member is None:
        return None
    if member.presence != "running":
        return member.presence
    return None if member.has_contact else "out of touch"


def _linear_scale(
    pen: Pen, bottom: float, highest: float, unit: str
) -> tuple[Callable[[float], float], list[Markup]]:
    """As `latency_scale`, for a scale that begins at 0."""
    factor = 1
    if unit == "B":
        unit, factor = next((each for each in SIZES if highest >= each[1]), SIZES[-1])
    step = round_step(highest / factor / 3)
    count = max(ceil(highest / factor / step), 1)

    def y(value: float) -> float:
        return round(bottom - HEIGHT * value / (count * step * factor), 1)

    levels = [place * step for place in range(count + 1)]
    labelled = (pen.level(y(each * factor), f"{each:g} {unit}".rstrip()) for each in levels)
    return y, [part for level in labelled for part in level]


def _dots(points: Sequence[tuple[float, float] | None]) -> str:
    """Return a path of the points without a neighbour, which a line does not show."""
    padded = [None, *points, None]
    return "".join(
        f"M{point[0]} {point[1]}h0"
        for before, point, after in zip(padded, padded[1:], padded[2:], strict=False)
        if point and not before and not after
    )
