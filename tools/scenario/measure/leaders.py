"""Finds the times in which a user's service had one leader, two leaders or none. Pure.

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

from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from itertools import combinations, groupby, pairwise
from math import inf
from statistics import median
from typing import Final, NamedTuple

import msgspec

from conclave.cluster.model.document import FreshAnswer, LeadsAnswer, WriteResult
from conclave.tools.scenario.measure.events import PauseSpan
from conclave.tools.scenario.measure.span import ServiceSpan, merged_spans, span_of, spans_within

TWO_LEADERS_MS: Final = 1_000.0
"""Default limit of the time with two leaders. A leader that was suspended needs a moment to notice
that its lease has ended."""
SILENCE_MS: Final = 1_000.0
"""A replica that gives no answer for this long, or for three intervals, is silent: it no longer
leads, and is no longer stale."""
MOMENT_MS: Final = 1.0


class PromiseRun(msgspec.Struct, frozen=True, kw_only=True):
    """The answers to the promises of a service, as `PromisesDocument` on the report's clock."""

    keys: tuple[str, ...] = ()
    """The service's checks, out of `leads`, `writes` and `fresh`."""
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


def silence_limit_ms(questions_ms: Iterable[float]) -> float:
    """Return the time without an answer after which a replica counts as silent, given the moments
    at which it was asked."""
    intervals = [b - a for a, b in pairwise(sorted(questions_ms))]
    return max(SILENCE_MS, 3 * median(intervals or [0.0]))


def _reigns(answers: Sequence[LeadsAnswer]) -> Iterator[Reign]:
    silence_ms = silence_limit_ms(sent_ms for _, sent_ms, _, _ in answers)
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
        *(span_of("leader", each.began_ms, each.ended_ms, each.replica) for each in reigns),
        *merged_spans(_overlaps(reigns)),
    ]
    covered_ms = run.since_ms
    for reign in reigns:
        if reign.began_ms > covered_ms:
            spans.append(span_of("no-leader", covered_ms, reign.began_ms))
        covered_ms = max(covered_ms, reign.ended_ms)
    if covered_ms < ended_ms:
        spans.append(span_of("no-leader", covered_ms, inf))
    return list(spans_within(spans, run.since_ms, ended_ms))


def _overlaps(reigns: Sequence[Reign]) -> Iterator[ServiceSpan]:
    for one, other in combinations(reigns, 2):
        # Each was asked after the other's first answer, so neither has simply followed the other.
        crossed = one.began_ms <= other.asked_ms and other.began_ms <= one.asked_ms
        if crossed and one.replica != other.replica:
            # A single answer proves one moment, however long it took.
            began_ms = other.began_ms
            ended_ms = max(began_ms + MOMENT_MS, min(one.asked_ms, other.asked_ms))
            lasts = one.ended_ms == other.ended_ms == inf
            yield span_of(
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
