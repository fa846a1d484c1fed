"""Derives what all views of a report show from its raw figures: outcomes, faults with their times,
leaders, and the load over time. Pure.

The report has the duration of each part of a failover. Here, all times count from the fault: detect
158 ms and elect 38 ms become detect +158 and elect +196.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from itertools import accumulate, pairwise
from statistics import median
from typing import Any, Final, NamedTuple

from conclave.tools.drill.report.document import (
    Failover,
    Injection,
    Report,
    Slice,
    gaps_of,
)
from conclave.tools.report.verdict import Tone
from conclave.tools.report.word import short
from conclave.wording import format_measured

OUTCOMES: Final[Mapping[str, Tone]] = {
    "passed": Tone("PASSED", "✓", "green"),
    "budget": Tone("OVER BUDGET", "✗", "yellow"),
    "violated": Tone("VIOLATED", "✗", "red"),
    "void": Tone("INCONCLUSIVE", "?", "yellow"),
    "aborted": Tone("ABORTED", "✗", "yellow"),
}
RESULTS: Final[Mapping[str, Tone]] = {
    "ok": Tone("ok", "✓", "green"),
    "violated": Tone("VIOLATED", "✗", "red"),
    "unknown": Tone("inconclusive", "?", "yellow"),
    "unchecked": Tone("not checked", "?", "yellow"),
}
KEPT: Final = Tone("met", "✓", "green")
BROKEN: Final = Tone("exceeded", "✗", "red")


class Spread(NamedTuple):
    """Minimum, median and maximum."""

    low: float
    middle: float
    high: float


class Fault(NamedTuple):
    """A fault and its consequences. Times are milliseconds since the fault."""

    injection: Injection
    failover: Failover | None
    detect_ms: float | None = None
    elect_ms: float | None = None
    commit_ms: float | None = None
    client_ms: float | None = None
    leader: str = ""
    """The next leader, such as "n3, term 5"; "" = not known."""


class Leadership(NamedTuple):
    """A part of the run with one leader."""

    node: str
    term: int | None
    began_ms: float
    ended_ms: float


class Stretch(NamedTuple):
    """Several slices (short intervals) of the run, combined."""

    at_ms: float
    length_ms: float
    acked: int
    failed: int
    p50_ms: float | None
    p99_ms: float | None

    def per_second(self, count: int) -> float:
        """Return the rate of something that happened `count` times in this interval."""
        return count * 1e3 / self.length_ms if self.length_ms else 0.0


def spread(values: Iterable[float | None]) -> Spread | None:
    """Return the spread of the known values; None if there are none."""
    known = [value for value in values if value is not None]
    return Spread(min(known), median(known), max(known)) if known else None


def tone(report: Report) -> Tone:
    """Return the state of the outcome. An outcome of a later version is shown by its name."""
    return OUTCOMES.get(report.outcome, Tone(report.outcome.upper(), "?", "yellow"))


def faults(report: Report) -> list[Fault]:
    """Return the faults in order, with all known times."""
    failovers = {failover.injection: failover for failover in report.failovers}
    return [
        _fault(report, injection, failovers.get(injection.number))
        for injection in report.injections
        if injection.harmful
    ]


def _fault(report: Report, injection: Injection, failover: Failover | None) -> Fault:
    if failover is None:
        return Fault(injection, None)
    steps = (failover.detect_ms, failover.elect_ms, failover.commit_ms, failover.client_ms)
    detect, elect, commit, client = accumulate(steps, _plus)
    # A kill may first have waited for an earlier election.
    elected_ms = injection.at_ms + (elect or 0.0) - 0.001
    new_leaders = (
        f"{event.get('node')}, term {event.get('term')}"
        for event in report.events
        if event.get("type") == "leader.elected" and elected_ms <= moment(event)
    )
    new_leader = next(new_leaders, "") if failover.elections else ""
    if client is None:
        client = _client_again(report, injection)
    return Fault(injection, failover, detect, elect, commit, client, new_leader)


def _plus(passed: float | None, step: float | None) -> float | None:
    """Add two times; None if one of them is not known."""
    return None if passed is None or step is None else passed + step


def _client_again(report: Report, injection: Injection) -> float | None:
    """Return how long after the fault the client that fails over was served again, if there was no
    election. It is taken from the outage that began with the fault."""
    gaps = gaps_of(report.windows, injection.number)
    for gap in [each for each in gaps if each.ended_ms >= injection.at_ms][:1]:
        if gap.began_ms <= injection.at_ms + report.stall_ms:
            return gap.ended_ms - injection.at_ms
    return None


def moment(event: Mapping[str, Any]) -> float:
    """Return when an event happened, in milliseconds since the load began; 0 = not known."""
    at = event.get("at_ms")
    return float(at) if isinstance(at, int | float) else 0.0


def leaderships(report: Report) -> list[Leadership]:
    """Return the leaders over time. The first node that loses leadership had it from the
    beginning."""
    rows: list[Leadership] = []
    leader: Leadership | None = None
    for event in report.events:
        kind, node, at = event.get("type"), str(event.get("node")), max(0.0, moment(event))
        if kind == "leader.lost":
            before = leader or (None if rows else Leadership(node, event.get("term"), 0.0, at))
            rows += [before._replace(ended_ms=at)] if before else []
            leader = None
        elif kind in ("leader.elected", "leader.regained"):
            rows += [leader._replace(ended_ms=at)] if leader else []
            leader = Leadership(node, event.get("term"), at, report.duration_ms)
    return [*rows, leader] if leader else rows


def course(report: Report, count_max: int) -> list[Stretch]:
    """Combine the slices of the run into `count_max` intervals at most.

    Counts are added. The worst latency is kept, because a mean would hide it.
    """
    slices = report.slices
    if not slices:
        return []
    step = slices[1].at_ms - slices[0].at_ms if len(slices) > 1 else 1e3
    end = slices[-1].at_ms + step
    if slices[-1].at_ms < report.duration_ms < end:
        end = report.duration_ms
    # A very short last interval would show a false rate, so it is merged with the one before.
    whole = len(slices) - (len(slices) > 1 and end - slices[-1].at_ms < step / 5)
    count = min(count_max, whole)
    edges = [*(index * whole // count for index in range(count)), len(slices)]
    ends = [*(slices[edge].at_ms for edge in edges[1:-1]), end]
    parts = [slices[lo:hi] for lo, hi in pairwise(edges)]
    return [_stretch(part, end) for part, end in zip(parts, ends, strict=True)]


def _stretch(slices: Sequence[Slice], end_ms: float) -> Stretch:
    middles = spread(one.p50_ms for one in slices)
    worst = spread(one.p99_ms for one in slices)
    return Stretch(
        slices[0].at_ms,
        end_ms - slices[0].at_ms,
        sum(one.acked for one in slices),
        sum(one.failed for one in slices),
        middles.middle if middles else None,
        worst.high if worst else None,
    )


BARS: Final = "▁▂▃▄▅▆▇█"


def bars(values: Iterable[float | None]) -> str:
    """Return one block character for each value, scaled to the largest; a dot = not known."""
    known = list(values)
    top = max((value for value in known if value is not None), default=0.0) or 1.0
    return "".join("·" if value is None else BARS[round(value / top * 7)] for value in known)


def marks(report: Report, width: int) -> str:
    """Return the faults at their positions below a line of `bars`. Each has its number, and as much
    of its step and its nodes as there is room for."""
    places = [int(each.at_ms / max(report.duration_ms, 1.0) * width) for each in report.faults]
    line, ends = "", [*places[1:], width + 1]
    for number, (fault, place, end) in enumerate(zip(report.faults, places, ends, strict=False), 1):
        nodes = ",".join(fault.nodes)
        names = (fault.label, f"{fault.verb} {nodes}", nodes, fault.verb)
        texts = (short(f"{number} {name}".rstrip(), width) for name in names if name)
        text = next((each for each in texts if len(each) < end - place), str(number))
        if len(line) + bool(line) <= place <= width - len(text):
            line = line.ljust(place) + text
    return line


def course_rows(report: Report, cells: int) -> list[tuple[str, str, str]]:
    """Return rate and latency over the run as label, largest value and bars, with the faults
    below."""
    intervals = course(report, cells)
    if not intervals:
        return []
    # A short last interval has no rate of its own.
    whole = [one for one in intervals if 2 * one.length_ms > intervals[0].length_ms]
    late = [one.p99_ms for one in intervals]
    worst = spread(late)
    rows = [
        (
            "acked/s",
            f"{max(one.per_second(one.acked) for one in whole):.0f}",
            bars(one.per_second(one.acked) for one in intervals),
        ),
        ("p99", format_measured(worst.high if worst else None), bars(late)),
    ]
    if any(one.failed for one in intervals):
        failed = [one.per_second(one.failed) for one in intervals]
        rows.insert(1, ("failed/s", f"{max(failed):.0f}", bars(failed)))
    under = marks(report, len(intervals))
    return [*rows, ("faults", "", under)] if under else rows


def outcome_name(outcome: str) -> str:
    """Return the word for a value of `Report.outcome`."""
    return "inconclusive" if outcome == "void" else outcome


def leader_loss_note(leader_loss: str) -> str:
    """Return what the death of a leader costs in this run, and on a real etcd."""
    if leader_loss == "etcd":
        return "leader failover: after an election timeout, as in etcd (--leader-loss etcd)"
    return "leader failover: faster than etcd, which takes 1 to 2 s (--leader-loss fast)"
