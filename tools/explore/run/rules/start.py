"""When a run waits for the start of a process (`model.start`). Times are those of a trace."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from math import inf
from typing import Final, NamedTuple, TypeAlias

from conclave.cluster.model.trace import Record
from conclave.tools.explore.model.scenario import Scenario
from conclave.tools.explore.model.start import (
    Process,
    Request,
    Start,
    SuspectedPause,
    starts_of,
    with_margin_s,
)
from conclave.tools.explore.model.waits import COMPUTING_S, FIRST_REQUEST_S, START_S, START_SLOWDOWN

EXITS_MAX: Final = 3
"""A replica that has exited by itself more often is in a crash loop, and is no longer awaited."""
Span: TypeAlias = tuple[float, float]


class End(NamedTuple):
    """A process has ended."""

    time_ms: float
    replica: str
    is_own: bool
    """Neither the fault nor a step has ordered it."""


def starting_spans(
    scenario: Scenario, process: Process, start: Start, ends: Iterable[End], now_ms: float
) -> list[Span]:
    """Return the times in which a process was starting. It still is if one ends after `now_ms`."""
    own = [each for each in ends if each.replica == process.replica]
    if sum(it.is_own and it.time_ms < process.began_ms for it in own) > EXITS_MAX:
        return []
    ended_ms = min((it.time_ms for it in own if it.time_ms > process.began_ms), default=inf)
    # A check `ready` has its own wait. Without one, the program may have to be compiled first.
    margin_s = FIRST_REQUEST_S if scenario.plan_of(process.replica).ready else START_S
    first_max_s = START_SLOWDOWN * start.first_s + margin_s
    spans = process.starting_spans(start, first_max_s, min(now_ms, ended_ms))
    return [(from_ms, min(to_ms, ended_ms)) for from_ms, to_ms in spans]


def covered_ms(spans: Iterable[Span], since_ms: float, now_ms: float) -> float:
    """Return how much of a time the spans cover. Overlapping ones count once."""
    total_ms, counted_ms = 0.0, since_ms
    for from_ms, to_ms in sorted(spans):
        total_ms += max(0.0, min(to_ms, now_ms) - max(from_ms, counted_ms))
        counted_ms = max(counted_ms, to_ms)
    return total_ms


def looks_unfinished(scenario: Scenario, process: Process) -> bool:
    """Whether a process whose start is unknown will probably send more requests."""
    if scenario.plan_of(process.replica).ready is not None or not process.requests:
        return False
    return not (process.is_waiting() or process.is_polling())


def longer_start(
    pause: SuspectedPause,
    process: Process,
    usual: Mapping[str, Start],
    late: Mapping[Request, Record],
) -> Start | None:
    """Return a replica's new start, if the `late` requests have ended a suspected pause."""
    if not pause.is_confirmed_by(late):
        return None
    requests = set(late)
    if known := usual.get(process.replica):
        requests.update(known.pauses_s)
    return starts_of([process], usual)[process.replica].only(requests)


def pause_end_ms(
    pause: SuspectedPause, process: Process, known: Start | None, *, is_computing: bool
) -> float:
    """Return until when a `StartTest` waits for a request after the known start."""
    since_ms, wait_s = process.started_ms(known), pause.wait_s
    if is_computing and all(each.time_ms <= since_ms for each in process.requests):
        wait_s += COMPUTING_S
    return since_ms + 1e3 * wait_s


def next_pause(longer: Start) -> SuspectedPause:
    """A program that has paused once may pause again, about as long."""
    return SuspectedPause(with_margin_s(max(longer.pauses_s.values())))
