"""Lists the *symptoms* of a service in a ready-made drill, each with its usual fix. Pure.

The drills are those of `library.weakness`. A symptom is named by what was seen, whichever fault
caused it. In a *lasting* drill, no client could serve during the faults, so only the time after
them counts. Time in which etcd had no leader never counts against the service.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from math import inf, sqrt
from typing import Final, NamedTuple

import msgspec

from conclave.tools.drill.judge.leader_loss import times_without_leader
from conclave.tools.drill.library.weakness import WEAKNESSES, Subject
from conclave.tools.drill.report.document import (
    FindingKind,
    Injection,
    Report,
    ServiceOutage,
    ServicePhase,
    Window,
    write_gaps,
)
from conclave.tools.drill.report.gravity import rank
from conclave.tools.scenario.measure.leaders import TWO_LEADERS_MS
from conclave.tools.scenario.measure.span import ServiceSpan
from conclave.wording import format_compared, format_measured

FAILED_MAX: Final = 0.1
"""Allowed fraction of failed requests. A client that keeps asking a hung member of three fails a
third of them."""
WAIT_MAX: Final = 0.6
"""How long 99 % of the requests may take, as a fraction of the allowed outage. It is shorter than a
round trip under the fault `slow` (0.45 in each direction)."""
SAMPLE_MIN: Final = 20
"""With fewer requests, the time before the first fault is too short to compare with."""

STEP_DOWN: Final = "act as leader only while the lease is known to be valid; otherwise step down"
CAMPAIGN: Final = "when the lease has expired, grant a new one and campaign again"
RENEW: Final = "renew the lease through another member before it expires"
RESUME: Final = "after a disconnect, reread all keys or resume the watch from its last revision"
SWITCH: Final = "use all endpoints, a timeout or keepalive, and 'require leader'"
RETRY: Final = "reconnect after an error, and retry with a short backoff"
ACKNOWLEDGE: Final = "acknowledge a write only after etcd has acknowledged it"
COMPARE: Final = "after a timeout, read before retrying the write, or use compare-and-swap"
SURVIVE: Final = "handle the error in its log, or restart it (--restart on-failure)"
Effect = ServiceOutage | ServiceSpan | Window


class Symptom(NamedTuple):
    """One thing that went wrong."""

    text: str
    remedy: str
    kind: FindingKind
    certain: bool = False
    """It is a weakness even if the machine was busy or a step failed."""
    cause: Injection | None = None
    """The fault during which it showed, if it is not an outage or a span."""


class Trial(msgspec.Struct, frozen=True):
    """What is known about one ready-made drill besides its report."""

    fault: str
    """A key of `WEAKNESSES`."""
    subject: Subject
    lock_is_free: bool = False
    """After the drill, no key had a lease."""
    blind: bool = False
    """The service passes its probes and writes without etcd."""
    expiries_ms: tuple[float, ...] = ()
    """Moments at which a lease with keys was in its last second, and was not being renewed."""
    traces: bool = False
    """The drill has asked for a trace of the service."""


class Observation:
    """One service in the report of one ready-made drill."""

    def __init__(self, trial: Trial, report: Report) -> None:
        fault, subject = trial.fault, trial.subject
        self.fault, self.subject, self.trial, self.report = fault, subject, trial, report
        self.weakness = WEAKNESSES[fault]
        (self.result,) = (each for each in report.services if each.name == subject.service)
        self.faults = [
            each for each in report.injections if each.harmful and each.verb != "transfer"
        ]
        """Transfers only prepare the faults."""
        self.writes = None if fault == "restore" else self.result.writes
        """A restore itself rolls back writes."""
        numbers = {each.number for each in self.faults}
        self.leaderless_ms: dict[int | None, float] = {
            each.injection: (each.detect_ms or 0.0) + each.elect_ms
            for each in report.failovers
            if each.injection in numbers and each.elect_ms is not None
        }
        """The time until the election, by the numbers of the faults that took the leader."""
        self._elections_ms = [e["at_ms"] for e in report.events if e["type"] == "leader.elected"]
        # The supervisor notices some losses late. For clients, they begin with the fault.
        vacancies = times_without_leader(report.events)
        for each in self.faults:
            if (election_ms := self.election_ms(each)) is not None:
                vacancies.append((each.at_ms, each.at_ms + election_ms))
        self._vacancies = _merged(vacancies)

    def end_ms(self, part: Effect | Injection) -> float:
        """Return when an effect or a fault ended, at the end of the run at the latest."""
        return self.report.duration_ms if part.ended_ms is None else part.ended_ms

    def spans(self, kind: str) -> list[ServiceSpan]:
        """Return the spans of one kind."""
        return [each for each in self.result.spans if each.kind == kind]

    def longest_ms(self, effects: Sequence[Effect]) -> float:
        """Return the longest time of an effect; in a lasting drill, that after the faults."""
        return max((hi_ms - lo_ms for lo_ms, hi_ms in self._parts(effects)), default=0.0)

    def longest_with_leader_ms(self, effects: Sequence[Effect]) -> float:
        """Like `longest_ms`, without the time in which etcd had no leader."""
        lengths = [
            hi_ms - lo_ms - self.without_leader_ms(lo_ms, hi_ms)
            for lo_ms, hi_ms in self._parts(effects)
        ]
        return max(lengths, default=0.0)

    def worst_effect(self, kind: FindingKind) -> ServiceOutage | ServiceSpan | None:
        """Return the outage or span that counts most against the service."""
        effects = self.result.effects(kind)
        if kind == "two-leaders":  # no fault excuses any part of it
            return max(effects, key=lambda e: self.end_ms(e) - e.began_ms, default=None)
        return max(effects, key=lambda each: self.longest_with_leader_ms([each]), default=None)

    def without_leader_ms(self, began_ms: float, ended_ms: float) -> float:
        """Return for how much of a period etcd had no leader."""
        total_ms = 0.0
        for lost_ms, led_ms in self._vacancies:
            total_ms += max(0.0, min(ended_ms, led_ms) - max(began_ms, lost_ms))
        return total_ms

    def with_leader_since_ms(self, fault: Injection) -> float:
        """Return since when etcd had a leader, without a break until the end of a fault."""
        ended_ms = self.end_ms(fault)
        since_ms = fault.at_ms
        for lost_ms, led_ms in self._vacancies:
            if lost_ms < ended_ms:
                since_ms = max(since_ms, min(led_ms, ended_ms))
        return since_ms

    def election_ms(self, fault: Injection) -> float | None:
        """Return how long the cluster had no leader; None = the fault did not take the leader."""
        return self.leaderless_ms.get(fault.number)

    def renewed_leases(self, fault: Injection) -> bool:
        """Return whether etcd elected a leader during a fault, which renews all leases."""
        return any(fault.at_ms < at_ms < self.end_ms(fault) for at_ms in self._elections_ms)

    def ended_a_lease(self, fault: Injection) -> bool:
        """Return whether a lease was seen to run out during a fault."""
        return any(fault.at_ms < each < self.end_ms(fault) for each in self.trial.expiries_ms)

    def stall_ms(self) -> float:
        """Return the longest time in which etcd did not serve conclave's own client, apart from the
        elections that the faults caused."""
        explained_ms = {} if self.weakness.lasting else self.leaderless_ms
        lengths = (
            self.longest_ms([each]) - explained_ms.get(each.injection, 0.0)
            for each in write_gaps(self.report.windows)
        )
        return max([0.0, *lengths])

    def took_over(self, fault: Injection) -> bool:
        """Return whether a replica that the fault did not strike led during it."""
        return any(
            each.began_ms < self.end_ms(fault) and self.end_ms(each) > fault.at_ms
            for each in self.spans("leader")
            if not {*each.replicas} & {*fault.nodes}
        )

    def _parts(self, effects: Sequence[Effect]) -> Iterator[tuple[float, float]]:
        """Yield the periods of effects; in a lasting drill, only their parts after the faults."""
        periods = self._after_faults() if self.weakness.lasting else [(0.0, inf)]
        for effect in effects:
            for lo_ms, hi_ms in periods:
                began_ms, ended_ms = max(effect.began_ms, lo_ms), min(self.end_ms(effect), hi_ms)
                if began_ms < ended_ms:
                    yield began_ms, ended_ms

    def _after_faults(self) -> list[tuple[float, float]]:
        """Return the periods after a fault in which none was active."""
        steps = self.faults or self.report.injections[-1:]  # a restore is made by commands
        periods, since_ms = [], inf
        for each in steps:
            periods.append((since_ms, each.at_ms))
            since_ms = max(self._over_ms(each), since_ms if since_ms < inf else 0.0)
        return [*periods, (since_ms, inf)]

    def _over_ms(self, fault: Injection) -> float:
        """Return when a fault was over. A lost quorum is over when etcd has a leader again."""
        ended_ms = self.end_ms(fault)
        if self.fault != "quorum" or fault.verb != "kill":
            return ended_ms
        return next((at_ms for at_ms in self._elections_ms if at_ms > fault.at_ms), ended_ms)


def _merged(periods: Sequence[tuple[float, float]]) -> list[tuple[float, float]]:
    """Return periods in order, with those that overlap joined."""
    merged: list[tuple[float, float]] = []
    for began_ms, ended_ms in sorted(periods):
        if merged and began_ms <= merged[-1][1]:
            merged[-1] = merged[-1][0], max(merged[-1][1], ended_ms)
        else:
            merged.append((began_ms, ended_ms))
    return merged


def symptoms(seen: Observation) -> list[Symptom]:
    """Return all symptoms, the worst kind first."""
    found = [
        *_broken_guarantees(seen),
        *_leaderless(seen),
        *_stale(seen),
        *_unserved(seen),
        *_deposed(seen),
    ]
    return sorted(found, key=lambda each: rank(each.kind))


def _broken_guarantees(seen: Observation) -> Iterator[Symptom]:
    result, writes = seen.result, seen.writes
    if (result.two_leaders_max_ms or 0.0) > TWO_LEADERS_MS:
        length = format_measured(result.two_leaders_max_ms)
        yield Symptom(
            f"two leaders (split brain) for {length}", STEP_DOWN, "two-leaders", certain=True
        )
    if writes and writes.lost:
        text = f"it lost {len(writes.lost)} of its acknowledged writes"
        yield Symptom(text, ACKNOWLEDGE, "lost", certain=True)
    if writes and writes.doubled:
        yield Symptom(
            f"it duplicated {len(writes.doubled)} of its writes",
            COMPARE,
            "duplicated",
            certain=True,
        )
    if result.outcome == "died":
        yield Symptom(result.reason, SURVIVE, "exit", certain=True)


def _leaderless(seen: Observation) -> Iterator[Symptom]:
    if not seen.result.replicas:  # another program may have the lock
        return
    gaps = seen.spans("no-leader")
    if seen.weakness.hands_over and _lost_its_turn(seen):
        text = "a waiting replica did not take over after its lease expired"
        yield Symptom(text, CAMPAIGN, "no-leader")
    elif "no-leader" in seen.result.lasting:
        yield Symptom("no replica became leader after the last fault", CAMPAIGN, "no-leader")
    # Until a long lease has expired, the best client cannot take over.
    elif how_long := _too_long(seen, gaps, _grace_ms(seen), whole=seen.subject.outlasts_lease):
        remedy = CAMPAIGN if seen.weakness.lasting else RENEW
        yield Symptom(f"it had no leader {how_long}", remedy, "no-leader")


def _lost_its_turn(seen: Observation) -> bool:
    """Return whether a replica took over in the first of the three faults, and none in the last."""
    match seen.faults:
        case [first, _, last]:
            return seen.took_over(first) and not (seen.took_over(last) or seen.renewed_leases(last))
    return False


def _deposed(seen: Observation) -> Iterator[Symptom]:
    """A leader that stays with a struck member loses its lease. Whether the service is then without
    a leader depends on the members that the other replicas happen to use, so the loss itself
    counts. A replica that releases its lock from time to time lets no lease run out."""
    if not (seen.weakness.in_turn and seen.subject.tolerates_one):
        return
    for fault in filter(seen.ended_a_lease, _long_faults(seen)):
        for span in () if seen.renewed_leases(fault) else seen.spans("leader"):
            if span.began_ms < fault.at_ms < seen.end_ms(span) < seen.end_ms(fault):
                text = f"{span.replicas[0]} lost its lease and leadership during '{fault.label}'"
                text += ", although the other members were available"
                yield Symptom(text, RENEW, "deposed", cause=fault)


def _stale(seen: Observation) -> Iterator[Symptom]:
    spans, allowed_ms = seen.spans("stale"), seen.subject.allowed_ms
    if how_long := _too_long(seen, spans, 0.0):
        stays = seen.weakness.lasting or any(
            span.began_ms < seen.end_ms(fault) < seen.end_ms(span) - 0.8 * allowed_ms
            for span in spans
            for fault in _long_faults(seen)
        )
        remedy = seen.weakness.remedy if seen.fault == "restore" else RESUME if stays else SWITCH
        yield Symptom(f"it served stale data {how_long}", remedy, "stale")


def _unserved(seen: Observation) -> Iterator[Symptom]:
    result, weakness = seen.result, seen.weakness
    remedy = weakness.remedy if weakness.in_turn or seen.fault == "quorum" else RETRY
    if weakness.hands_over:
        remedy = CAMPAIGN
    if result.outcome == "down":
        yield Symptom(result.reason, remedy, "outage")
    elif how_long := _too_long(seen, result.outages, _grace_ms(seen)):
        yield Symptom(f"it was unavailable {how_long}", remedy, "outage")
    for probe in sorted({each.probe for each in result.phases} if weakness.in_turn else ()):
        phases = [each for each in result.phases if each.probe == probe]
        # An election fails and delays the requests of the best client, for a random time.
        numbers = {
            each.number
            for each in _long_faults(seen)
            if not seen.without_leader_ms(each.at_ms, seen.end_ms(each))
        }
        struck = [each for each in phases if each.phase == "during" and each.injection in numbers]
        if struck:
            worst = max(struck, key=lambda each: (each.scattered or 0, each.p99_ms))
            cause = next(each for each in seen.faults if each.number == worst.injection)
            for text in _costs(seen, struck, phases):
                yield Symptom(text, remedy, "degraded", cause=cause)


def _grace_ms(seen: Observation) -> float:
    """A replica that has stepped down waits until its own old lease has expired."""
    return seen.subject.lease_ms if "leads" in seen.subject.keys and seen.weakness.lasting else 0.0


def _long_faults(seen: Observation) -> list[Injection]:
    """Return the faults without the short cuts that prepare a kill."""
    allowed_ms = seen.subject.allowed_ms
    return [each for each in seen.faults if seen.end_ms(each) - each.at_ms > allowed_ms]


def _too_long(
    seen: Observation, effects: Sequence[Effect], grace_ms: float, *, whole: bool = True
) -> str:
    """Return in which way an effect lasted too long, such as "for 7 s"; "" = none did.

    Args:
        whole: an effect that ends only with its fault is too long, whatever its length.
    """
    subject, weakness = seen.subject, seen.weakness
    longest_ms = seen.longest_with_leader_ms(effects)
    if longest_ms > subject.allowed_ms * (1 + weakness.slack) + grace_ms:
        text = f"for {format_measured(longest_ms)}"
        if weakness.lasting:
            return f"{text} after the fault"
        return text if longest_ms == seen.longest_ms(effects) else f"{text} while etcd had a leader"
    if whole and weakness.in_turn and subject.tolerates_one:
        for fault in _long_faults(seen):
            if _ends_only_with(fault, effects, seen):
                return f"until '{fault.label}' ended, although the other members were available"
    return ""


def _ends_only_with(fault: Injection, effects: Sequence[Effect], seen: Observation) -> bool:
    """Return whether an effect covers the second half of a fault. If etcd elects a leader, only the
    rest of the fault counts, and it has to be longer than the allowed outage."""
    began_ms, ended_ms = seen.with_leader_since_ms(fault), seen.end_ms(fault)
    if ended_ms - began_ms <= seen.subject.allowed_ms:
        return False
    middle_ms = (began_ms + ended_ms) / 2
    # The last stale response may precede the end of the fault by one interval of its check.
    last_ms = ended_ms - 0.1 * seen.subject.allowed_ms
    # A cache that polls is stale again and again, and one of those times may meet the end.
    earlier = (each for each in effects if fault.at_ms < seen.end_ms(each) <= middle_ms)
    usual_ms = max((seen.end_ms(each) - each.began_ms for each in earlier), default=0.0)
    return any(
        each.began_ms <= middle_ms
        and seen.end_ms(each) >= max(last_ms, each.began_ms + 2 * usual_ms)
        for each in effects
    )


def _costs(
    seen: Observation, struck: Sequence[ServicePhase], phases: Sequence[ServicePhase]
) -> Iterator[str]:
    """Compare the requests of one probe during faults with those before them. The longest outage of
    each fault has its own limit, so its requests do not count here."""
    before = [each for each in phases if each.phase == "before"]
    between = [each for each in phases if each.phase == "after"]
    # A start may still fail requests before the first fault, and a fault those after it.
    samples = [each for each in (before, between) if _requests(each) >= SAMPLE_MIN]
    calm = min(samples or [before + between], key=_failed)
    usual = _failed(calm)
    noise = 2 * sqrt(usual * (1 - usual) / max(1, _requests(calm)))
    failed = sum(each.scattered or 0 for each in struck) / _requests(struck)
    if failed > usual + noise + FAILED_MAX:
        yield f"{failed:.0%} of its requests failed during the faults, up from {usual:.0%}"
    usual_ms = max((each.p50_ms for each in before), default=0.0)
    p99_ms = max(each.p99_ms for each in struck)
    if p99_ms > usual_ms + WAIT_MAX * seen.subject.allowed_ms:
        yield "requests took {}, up from {}".format(*format_compared(p99_ms, usual_ms))


def _requests(phases: Sequence[ServicePhase]) -> int:
    return sum(each.requests for each in phases)


def _failed(phases: Sequence[ServicePhase]) -> float:
    return sum(each.failed for each in phases) / max(1, _requests(phases))
