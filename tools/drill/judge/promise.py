"""Measures two guarantees of a user's service: fresh data, and no lost write. Pure.

`tools.scenario.measure.leaders` measures the third, a single leader.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Iterable
from math import inf
from typing import Final

from conclave.cluster.model.document import WriteResult
from conclave.tools.drill.report.document import ServiceWrites
from conclave.tools.scenario.measure.leaders import SILENCE_MS, PromiseRun, silence_limit_ms
from conclave.tools.scenario.measure.span import ServiceSpan, span_end_ms, span_of, spans_within

STALE_MIN_MS: Final = 500.0
"""Shorter times of stale data are not listed in the report, but count for its maximum."""


def stale_spans(run: PromiseRun, ended_ms: float) -> list[ServiceSpan]:
    """Return each time from a commit until the last question that was answered with an older
    value. An answer without any value, as after a restart, is as old as the replica's answer
    before it."""
    numbers = [number for number, _ in run.commits]
    until: dict[tuple[str, float], float] = {}
    last: dict[str, tuple[str, float] | None] = {}
    shown: dict[str, int] = {}
    for replica, sent_ms, number in sorted(run.fresh, key=lambda each: each[1]):
        shown[replica] = number or shown.get(replica, 0)
        newer = bisect_right(numbers, shown[replica])
        last[replica] = None
        if newer < len(numbers) and run.commits[newer][1] < sent_ms:
            last[replica] = stale = replica, run.commits[newer][1]
            until[stale] = sent_ms
    for lasting in filter(None, last.values()):
        name, since_ms = lasting
        silence_ms = silence_limit_ms(
            sent_ms for replica, sent_ms, _ in run.fresh if replica == name
        )
        if ended_ms - until[lasting] < silence_ms and ended_ms - since_ms > SILENCE_MS:
            until[lasting] = inf
    spans = (span_of("stale", since_ms, end_ms, name) for (name, since_ms), end_ms in until.items())
    return list(spans_within(spans, run.since_ms, ended_ms))


def listed_stale(spans: Iterable[ServiceSpan], ended_ms: float) -> list[ServiceSpan]:
    """Return the stale times that a report lists: the longest of those that overlap."""
    kept = list[ServiceSpan]()
    long = (each for each in spans if each.length_ms(ended_ms) >= STALE_MIN_MS)
    for span in sorted(long, key=lambda each: each.began_ms):
        if not kept or span.began_ms >= span_end_ms(kept[-1]):
            kept.append(span)
        elif span.length_ms(ended_ms) > kept[-1].length_ms(ended_ms):
            kept[-1] = span
    return kept


def writes_of(results: Iterable[WriteResult]) -> ServiceWrites:
    """Count the writes. One without an answer may be listed or not, but not twice."""
    rows = list(results)
    acked = sum(ok for _, ok, _ in rows)
    return ServiceWrites(
        acked=acked,
        unanswered=len(rows) - acked,
        lost=tuple(number for number, ok, times in rows if ok and not times),
        doubled=tuple(number for number, _, times in rows if times > 1),
    )
