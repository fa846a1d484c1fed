"""Measures what a user's service promises: one leader, fresh data, and no lost write. Pure.

Each replica of the service is asked repeatedly whether it leads:

    db-1    yes yes yes yes yes no  no  no
    db-2    no  no  yes yes yes yes yes yes
                    ├───────┤                 two leaders

A replica has led at some moment between a question and its answer "yes". Between two such answers
in a row, it is taken to lead all the time: a *reign*. So a hand-over never counts as two leaders,
however late the last answer of the old leader arrives. A paused or dead replica does not lead. One
that runs and does not answer may lead, and then two leaders cannot be ruled out.
"""

from __future__ import annotations

from bisect import bisect_right
from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from itertools import combinations, groupby, pairwise
from math import inf
from statistics import median
from typing import Final, NamedTuple

import msgspec

from conclave.cluster.model.document import FreshAnswer, LeadsAnswer, WriteResult
from conclave.tools.drill.report.document import ServiceSpan, ServiceWrites, SpanKind

SILENCE_MS: Final = 1_000.0
"""A replica that gives no answer for this long, or for three intervals, is silent: it no longer
leads, and is no longer stale."""
MOMENT_MS: Final = 1.0
STALE_MIN_MS: Final = 500.0
"""Shorter times of stale data are not listed in the report, but count for its maximum."""


class PromiseRun(msgspec.Struct, frozen=True, kw_only=True):
    """The answers to the promises of a service, as `PromisesDocument` on the report's clock."""

    keys: tuple[str, ...] = ()
    """Which of `leads`, `writes` and `fresh` it has."""
    since_ms: float = 0.0
    """When the service had become steady. Earlier answers are not judged."""
    leads: tuple[LeadsAnswer, ...] = ()
    timeouts: tuple[tuple[str, float], ...] = ()
    commits: tuple[tuple[int, float], ...] = ()
    fresh: tuple[FreshAnswer, ...] = ()
    writes: tuple[WriteResult, ...] | None = None
    write_times: tuple[tuple[int, float, float], ...] = ()
    list_error: str = ""


class Reign(NamedTuple):
    """Answers "yes" of one replica in a row."""

    replica: str
    began_ms: float
    """When the first answer arrived."""
    asked_ms: float
    """When the last question was sent. With a single answer, that is before `began_ms`."""
    ended_ms: float
    """When the last answer arrived; infinite if it is the replica's last answer of the run."""


class PauseSpan(NamedTuple):
    """A time in which a replica was paused."""

    replica: str
    began_ms: float
    ended_ms: float


def without_pauses(run: PromiseRun, pauses: Iterable[PauseSpan]) -> PromiseRun:
    """Return the run with answers in which no replica leads while it is paused. A check that does
    not need the process may say "yes" during a pause, and a patient one waits for its end."""
    leads = list(run.leads)
    for pause in pauses:
        for place, (replica, sent_ms, known_ms, yes) in enumerate(leads):
            met = sent_ms < pause.ended_ms and known_ms > pause.began_ms
            if yes and met and replica == pause.replica:
                awake = known_ms >= pause.ended_ms
                leads[place] = replica, pause.ended_ms if awake else sent_ms, known_ms, awake
        if any(each[0] == pause.replica for each in leads):
            leads.append((pause.replica, pause.began_ms, pause.began_ms, False))
    return msgspec.structs.replace(run, leads=tuple(leads))


def reigns_of(answers: Iterable[LeadsAnswer]) -> list[Reign]:
    """Return the times in which each replica led, ordered by their beginning."""
    own: dict[str, list[LeadsAnswer]] = defaultdict(list)
    for answer in answers:
        own[answer[0]].append(answer)
    return sorted(
        (reign for rows in own.values() for reign in _reigns(rows)), key=lambda each: each.began_ms
    )


def _silence_ms(questions_ms: Iterable[float]) -> float:
    """Return the time without an answer after which a replica counts as silent, given the moments
    at which it was asked."""
    intervals = [b - a for a, b in pairwise(sorted(questions_ms))]
    return max(SILENCE_MS, 3 * median(intervals or [0.0]))


def _reigns(answers: Sequence[LeadsAnswer]) -> Iterator[Reign]:
    silence_ms = _silence_ms(sent_ms for _, sent_ms, _, _ in answers)
    reign: Reign | None = None
    for replica, sent_ms, known_ms, leads in sorted(answers, key=lambda each: each[2]):
        if reign is not None and not leads and sent_ms < reign.asked_ms:
            continue  # a lost question, while later ones were answered
        if reign is not None and (not leads or known_ms - reign.ended_ms > silence_ms):
            yield reign
            reign = None
        if leads:
            reign = reign or Reign(replica, known_ms, sent_ms, known_ms)
            reign = reign._replace(asked_ms=max(reign.asked_ms, sent_ms), ended_ms=known_ms)
    if reign is not None:
        yield reign._replace(ended_ms=inf)


def leader_spans(run: PromiseRun, ended_ms: float) -> list[ServiceSpan]:
    """Return the times with one leader, with two, and with none."""
    reigns = reigns_of(run.leads)
    spans = [
        *(_span("leader", each.began_ms, each.ended_ms, each.replica) for each in reigns),
        *_merged(_overlaps(reigns)),
    ]
    covered_ms = run.since_ms
    for reign in reigns:
        if reign.began_ms > covered_ms:
            spans.append(_span("no-leader", covered_ms, reign.began_ms))
        covered_ms = max(covered_ms, reign.ended_ms)
    if covered_ms < ended_ms:
        spans.append(_span("no-leader", covered_ms, inf))
    return list(_within(spans, run.since_ms, ended_ms))


def _overlaps(reigns: Sequence[Reign]) -> Iterator[ServiceSpan]:
    for one, other in combinations(reigns, 2):
        # Each was asked after the other's first answer, so neither has simply followed the other.
        crossed = one.began_ms <= other.asked_ms and other.began_ms <= one.asked_ms
        if crossed and one.replica != other.replica:
            # A single answer proves one moment, however long it took.
            began_ms = other.began_ms
            ended_ms = max(began_ms + MOMENT_MS, min(one.asked_ms, other.asked_ms))
            lasts = one.ended_ms == other.ended_ms == inf
            yield _span(
                "two-leaders", began_ms, inf if lasts else ended_ms, one.replica, other.replica
            )


def silent_leader(run: PromiseRun) -> str:
    """Return a replica that may have been a second leader unseen; "" = none.

    Its check timed out for `SILENCE_MS`, right after or before an answer "yes". Meanwhile, another
    replica led or timed out too.
    """
    timeouts = set(run.timeouts)
    asked = sorted((name, sent, yes) for name, sent, _, yes in run.leads if sent >= run.since_ms)
    may_lead = [(name, sent) for name, sent, yes in asked if yes or (name, sent) in timeouts]
    for replica, own in groupby(asked, key=lambda each: each[0]):
        parts = [list(part) for _, part in groupby(own, key=lambda each: each[:2] in timeouts)]
        for place, part in enumerate(parts):
            began_ms, ended_ms = part[0][1], part[-1][1]
            if part[0][:2] not in timeouts or ended_ms - began_ms < SILENCE_MS:
                continue
            led_before = place > 0 and parts[place - 1][-1][2]
            may_lead_after = place + 1 == len(parts) or parts[place + 1][0][2]
            others = (name != replica and began_ms <= sent <= ended_ms for name, sent in may_lead)
            if (led_before or may_lead_after) and any(others):
                return part[0][0]
    return ""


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
        silence_ms = _silence_ms(sent_ms for replica, sent_ms, _ in run.fresh if replica == name)
        if ended_ms - until[lasting] < silence_ms and ended_ms - since_ms > SILENCE_MS:
            until[lasting] = inf
    spans = (_span("stale", since_ms, end_ms, name) for (name, since_ms), end_ms in until.items())
    return list(_within(spans, run.since_ms, ended_ms))


def listed_stale(spans: Iterable[ServiceSpan], ended_ms: float) -> list[ServiceSpan]:
    """Return the stale times that a report lists: the longest of those that overlap."""
    kept = list[ServiceSpan]()
    long = (each for each in spans if each.length_ms(ended_ms) >= STALE_MIN_MS)
    for span in sorted(long, key=lambda each: each.began_ms):
        if not kept or span.began_ms >= _end_ms(kept[-1]):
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


def _span(kind: SpanKind, began_ms: float, ended_ms: float, *replicas: str) -> ServiceSpan:
    until_ms = None if ended_ms == inf else ended_ms
    return ServiceSpan(kind=kind, began_ms=began_ms, ended_ms=until_ms, replicas=replicas)


def _end_ms(span: ServiceSpan) -> float:
    return inf if span.ended_ms is None else span.ended_ms


def _merged(spans: Iterable[ServiceSpan]) -> list[ServiceSpan]:
    """Join spans that overlap, as those of three leaders do."""
    joined = list[ServiceSpan]()
    for span in sorted(spans, key=lambda each: each.began_ms):
        if joined and span.began_ms <= _end_ms(joined[-1]):
            before = joined.pop()
            replicas = sorted({*before.replicas, *span.replicas})
            ended_ms = max(_end_ms(before), _end_ms(span))
            joined.append(_span(span.kind, before.began_ms, ended_ms, *replicas))
        else:
            joined.append(span)
    return joined


def _within(spans: Iterable[ServiceSpan], lo_ms: float, hi_ms: float) -> Iterator[ServiceSpan]:
    for span in spans:
        if span.began_ms < hi_ms and _end_ms(span) > lo_ms:
            ended_ms = inf if span.ended_ms is None else min(span.ended_ms, hi_ms)
            yield _span(span.kind, max(span.began_ms, lo_ms), ended_ms, *span.replicas)
