"""Measures how the users of a service were served, from the answers to its probes. Pure.

A *probe* is a repeated request that stands for users. Requests are grouped by when they were sent:
before the first fault, during a fault, or after it. Each such *phase* gets its number of requests
and failures, and the p50 and p99 of the waiting time.

A fault is active until it has ended and the outages that it caused have ended too. Each named probe
stands for users of its own. The figures of a service are those of its worst probe.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import pairwise
from math import inf
from typing import Final

import msgspec

from conclave.percentile import percentile
from conclave.tools.drill.report.document import Injection, Phase, ServiceOutage, ServicePhase

SECOND_MS: Final = 1_000.0
SILENCE_MS: Final = 1_000.0
"""Without any answer for this long, users give up, even if the probe waits for longer."""
ROUNDING_MS: Final = 5.0
"""Outages are dated by events, and requests by themselves. The two differ by less than this."""
USUAL_FACTOR: Final = 2.0
"""Services that are slow before the first fault may be silent for this many times their p99."""


class ProbeResult(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """The result of one probe."""

    probe: str
    """Its name; "" = the only one."""
    sent_ms: float
    took_ms: float | None
    """Until the answer, or the failure; None = it still waited at the end of the run."""
    ok: bool

    @property
    def known_ms(self) -> float:
        """When the result was known."""
        return inf if self.took_ms is None else self.sent_ms + self.took_ms


def by_probe(
    answers: Iterable[ProbeResult], ended_ms: float
) -> Mapping[str, Sequence[ProbeResult]]:
    """Return the answers of each probe, ordered by the time of sending, until the run's end. Leave
    out requests that were sent too shortly before it to be judged."""
    rows: dict[str, list[ProbeResult]] = defaultdict(list)
    for answer in answers:
        undecided = answer.took_ms is None and ended_ms - answer.sent_ms < SILENCE_MS
        if 0 <= answer.sent_ms < ended_ms and not undecided:
            rows[answer.probe].append(answer)
    return {probe: sorted(rows[probe], key=lambda each: each.sent_ms) for probe in sorted(rows)}


def silences(
    answers: Sequence[ProbeResult], first_ms: float, ended_ms: float
) -> Iterator[tuple[float, float | None]]:
    """Yield the times in which users waited for an answer and none came, although no probe failed.

    Args:
        answers: of one probe, ordered.
        first_ms: when the first fault began.
    """
    usual = sorted(each.took_ms or 0.0 for each in answers if each.known_ms < first_ms)
    limit_ms = max(SILENCE_MS, USUAL_FACTOR * percentile(usual, 0.99) if usual else 0.0)
    sent = [each.sent_ms for each in answers]
    known = sorted(each.known_ms for each in answers)
    arrivals = sorted(each.known_ms for each in answers if each.ok)
    for last_ms, next_ms in pairwise([0.0, *arrivals, inf]):
        begun = bisect_right(sent, last_ms)
        if begun > bisect_right(known, last_ms):  # some still waited when the last answer came
            began_ms = last_ms
        else:
            began_ms = sent[begun] if begun < len(sent) else ended_ms
        if min(next_ms, ended_ms) - began_ms > limit_ms:
            yield began_ms, None if next_ms == inf else next_ms


def phases_of(
    probe: str,
    answers: Sequence[ProbeResult],
    injections: Iterable[Injection],
    outages: Sequence[ServiceOutage],
    ended_ms: float,
) -> Iterator[ServicePhase]:
    """Yield how users were served before the first fault, during each fault, and after it."""
    faults = sorted((each for each in injections if each.harmful), key=lambda each: each.at_ms)
    first_ms = faults[0].at_ms if faults else ended_ms
    yield from _phase(probe, "before", None, answers, outages, 0.0, first_ms)
    for fault, later in pairwise([*faults, None]):
        if fault is not None:
            until_ms = active_until(fault, outages, ended_ms)
            yield from _phase(
                probe, "during", fault.number, answers, outages, fault.at_ms, until_ms
            )
            next_ms = ended_ms if later is None else later.at_ms
            yield from _phase(probe, "after", fault.number, answers, outages, until_ms, next_ms)


def active_until(fault: Injection, outages: Iterable[ServiceOutage], ended_ms: float) -> float:
    """Return when a fault no longer had an effect on users."""
    ends = [fault.ended_ms, *(each.ended_ms for each in outages if each.injection == fault.number)]
    return min(ended_ms, max(ended_ms if each is None else each for each in ends))


def under_faults(
    answers: Iterable[ProbeResult],
    injections: Sequence[Injection],
    outages: Sequence[ServiceOutage],
    ended_ms: float,
) -> list[ProbeResult]:
    """Return the answers to requests that were sent while a fault was active. Without any fault,
    these are all."""
    spans = [
        (each.at_ms, active_until(each, outages, ended_ms)) for each in injections if each.harmful
    ] or [(0.0, ended_ms)]
    return [each for each in answers if any(lo <= each.sent_ms <= hi for lo, hi in spans)]


def worst_second(answers: Sequence[ProbeResult]) -> float:
    """Return the highest share of failed requests within a second."""
    worst, failed, first = 0.0, 0, 0
    for last, answer in enumerate(answers):
        failed += not answer.ok
        while answer.sent_ms - answers[first].sent_ms >= SECOND_MS:
            failed -= not answers[first].ok
            first += 1
        # Judge a second only when all its requests are counted, from its first request on.
        complete = last + 1 == len(answers) or answers[last + 1].sent_ms >= (
            answers[first].sent_ms + SECOND_MS
        )
        if complete:
            worst = max(worst, failed / (last + 1 - first))
    return worst


def failed_share(answers: Sequence[ProbeResult]) -> float:
    """Return the share of requests that were not answered, or not well; 0 = there were none."""
    return sum(not each.ok for each in answers) / len(answers) if answers else 0.0


def waits(answers: Iterable[ProbeResult], ended_ms: float = 0.0) -> list[float]:
    """Return how long users waited, shortest first. A request without an answer counts until the
    end of the run."""
    return sorted(
        max(0.0, ended_ms - each.sent_ms) if each.took_ms is None else each.took_ms
        for each in answers
    )


def _phase(
    probe: str,
    phase: Phase,
    injection: int | None,
    answers: Sequence[ProbeResult],
    outages: Iterable[ServiceOutage],
    lo_ms: float,
    hi_ms: float,
) -> Iterator[ServicePhase]:
    first = bisect_left(answers, lo_ms, key=lambda each: each.sent_ms)
    chosen = answers[first : bisect_left(answers, hi_ms, key=lambda each: each.sent_ms)]
    if chosen:
        waited = waits(chosen, hi_ms)
        failed_ms = [each.sent_ms for each in chosen if not each.ok]
        began_ms, ended_ms = max(
            ((max(lo_ms, each.began_ms), min(hi_ms, each.ended_ms or inf)) for each in outages),
            key=lambda span: span[1] - span[0],
            default=(0.0, 0.0),
        )
        yield ServicePhase(
            probe=probe,
            phase=phase,
            injection=injection,
            requests=len(chosen),
            failed=len(failed_ms),
            scattered=sum(not began_ms - ROUNDING_MS <= each < ended_ms for each in failed_ms),
            p50_ms=round(percentile(waited, 0.5), 3),
            p99_ms=round(percentile(waited, 0.99), 3),
        )
