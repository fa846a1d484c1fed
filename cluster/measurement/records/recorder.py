"""The supervisor's own diagnosis: the present causes, and a record of each incident."""

from __future__ import annotations

import time
from dataclasses import dataclass
from math import inf
from typing import Final

from conclave.cluster.diagnosis.advice import advised, late_leader
from conclave.cluster.diagnosis.hindsight import (
    SETTLE_S,
    Hindsight,
    between,
    causes_or_stalls,
    decided,
)
from conclave.cluster.diagnosis.incident import Timeline
from conclave.cluster.diagnosis.injected import SAMPLE_S, attributed
from conclave.cluster.diagnosis.rules import diagnose
from conclave.cluster.diagnosis.sample import Measurements, Sample
from conclave.cluster.diagnosis.signals import Signals
from conclave.cluster.measurement.records.incident_file import append_record, record_of
from conclave.cluster.measurement.records.passive import Sampler
from conclave.cluster.model.diagnosis import Cause
from conclave.cluster.model.document import Event, HealthDocument
from conclave.cluster.repair.plan.situation import SlowLeader
from conclave.cluster.settings.config import ClusterPaths
from conclave.cluster.supervisor.supervisor import Supervisor

PRESENT_S: Final = 5.0
"""The present causes are those of this period."""
JUDGE_EVERY_S: Final = 1.9
SLOW_S: Final = 5.5
"""A cause that is present for this long is an incident. One bad second is present for less."""
REWRITE_S: Final = 10.0
"""The least time between two lines about an incident that continues."""


@dataclass(slots=True)
class Case:
    """An incident whose record may still change."""

    hindsight: Hindsight
    written: object = None
    """What its last line says, apart from the numbers."""
    written_at: float = 0.0
    samples: int = 0
    """The number of its samples in the file."""
    has_all_samples: bool = False
    is_settled: bool = False


class Recorder:
    """Follows the events of one supervisor, including those before its creation."""

    def __init__(self, supervisor: Supervisor, paths: ClusterPaths) -> None:
        self._supervisor = supervisor
        self._path = paths.incidents
        self._sampler = Sampler(supervisor)
        self.timeline = Timeline()
        self._cases: dict[float, Case] = {}
        """By the beginning of the incident."""
        self._present: list[Cause] | None = None
        self._judged_s = 0.0
        self._slow_since: float | None = None
        self._synced_at: dict[str, float] = {}
        self._defragmented_s: dict[str | None, float] = {}
        """By node: the end of its last sample with a sync, and of its last defragmentation."""
        for event in supervisor.events.since(0):
            self._take_event(event)
        supervisor.events.follow(self._take_event)

    def _take_event(self, event: Event) -> None:
        self.timeline.take(event)
        if event["type"] == "node.defragmented":
            self._defragmented_s[event["node"]] = time.monotonic()
        if self.timeline.is_watching:
            self._sampler.take_event(event)

    def tick(self, health: HealthDocument, late_s: float) -> None:
        """Take a sample. Call it once a second, with the delay of that timer."""
        if not self.timeline.is_watching:
            return
        self._sample(health, late_s)
        if time.monotonic() - self._judged_s >= JUDGE_EVERY_S:
            self._judged_s = time.monotonic()
            self._follow_slowness(health)
            self._record(at_once=False)
        elif self.timeline.periods and self.timeline.periods[-1].began not in self._cases:
            self._record(at_once=False)

    def flush(self) -> None:
        """Bring the file up to date, for a reader or before the stop."""
        if self.timeline.is_watching:
            if self._sampler.interrupted or not self._sampler.samples:
                self._sample(self._supervisor.health.look())
            self._record(at_once=True)

    def causes(self, health: HealthDocument) -> list[Cause]:
        """The decided causes of the last seconds, except those that have ended."""
        named = self._advised(self._lasting(health))
        return [each for each in named if not each.get("ended")]

    def _lasting(self, health: HealthDocument) -> list[Cause]:
        """By the measurements alone."""
        if not self.timeline.is_watching:
            return []
        if self._present is None:
            self._present = decided(diagnose(self._recent(PRESENT_S)).causes)
        return [each for each in self._present if self._lasts(each, health)]

    def _lasts(self, cause: Cause, health: HealthDocument) -> bool:
        """The health is newer than the last sample, whose metrics can be some seconds old."""
        reasons, node = [each for each in health["reasons"] if "link" not in each], cause["node"]
        is_unwell = any(each["member"] == node for each in reasons)
        if cause.get("ended"):
            return False
        if cause["details"].get("has_alarm"):
            return any(each.get("alarm") == "NOSPACE" for each in reasons)
        if cause["details"].get("request") == "Defragment":
            if self._supervisor.config.engine == "etcd":  # it serves no read until the end
                return is_unwell
            return time.monotonic() - self._defragmented_s.get(node, -inf) > SAMPLE_S
        return is_unwell or not _shows_in_health(cause)

    def idle_members(self, since: float) -> list[str]:
        """The running members that have synced nothing since a time."""
        serving = self._supervisor.nodes.serving
        return [node.name for node in serving if self._synced_at.get(node.name, 0.0) < since]

    def late_leader(self) -> SlowLeader | None:
        """As `advice.late_leader`. A connected member responds only twice a second."""
        return late_leader(Signals(self._recent(2 * PRESENT_S)))

    def explain(self, health: HealthDocument) -> list[Cause]:
        """As `causes`, for a health that is not healthy. Its cause may have just begun, or be
        an injected fault that has just ended."""
        if not self.timeline.is_watching:
            return []
        if self._sampler.interrupted:
            self._sample(health)
        if not (causes := self._lasting(health)):
            stalls = decided(causes_or_stalls(self._recent(PRESENT_S)))
            causes = [each for each in stalls if self._lasts(each, health)]
        return self._advised(causes)

    def _advised(self, causes: list[Cause]) -> list[Cause]:
        if not causes:
            return []
        health, name, now = self._supervisor.health, self._supervisor.config.name, time.time()
        faults = health.injections.during(now - PRESENT_S, now)
        named = [attributed(each, faults, now - PRESENT_S, now, name) for each in causes]
        return advised(named, health.situation(), name)

    def _sample(self, health: HealthDocument, late_s: float | None = None) -> None:
        self._sampler.take(health, late_s)
        self._present = None
        for sample in self._recent(SETTLE_S).samples:
            synced = (name for name, member in sample.members.items() if member.syncs.count)
            self._synced_at |= dict.fromkeys(synced, sample.at)

    def _recent(self, seconds: float) -> Measurements:
        now = time.time()
        return self._measured(between(self._sampler.samples, now - seconds, now))

    def _measured(self, samples: list[Sample]) -> Measurements:
        config = self._supervisor.config
        return Measurements(
            cluster=config.name, runs_members=config.capabilities.runs_members, samples=samples
        )

    def _follow_slowness(self, health: HealthDocument) -> None:
        """A member that is down or out of touch shows in the health, with exact times."""
        now = time.time()
        has_cause = not all(map(_shows_in_health, self._lasting(health)))
        since = self._slow_since = (self._slow_since or now) if has_cause else None
        is_slow = since is not None and now - since >= SLOW_S
        self.timeline.take_slowness(since if is_slow else None, until=now - PRESENT_S)

    def _record(self, *, at_once: bool) -> None:
        periods, now = self.timeline.periods, time.time()
        for period in periods:
            case = self._cases.setdefault(period.began, Case(Hindsight(period)))
            is_over = period.ended is not None and now - period.ended >= SETTLE_S
            if not (is_over and case.is_settled) and period.counts(now):
                case.hindsight.judge(self._measured(self._sampler.samples))
                self._write(case, now, is_last=is_over, at_once=at_once)
            case.is_settled = is_over
        periods[:-1] = [each for each in periods[:-1] if not self._cases[each.began].is_settled]
        self._cases = {each.began: self._cases[each.began] for each in periods}

    def _write(self, case: Case, now: float, *, is_last: bool, at_once: bool) -> None:
        """Samples are large. A line has them if it is the first, if they are complete, or if a
        reader waits for more."""
        period, name = case.hindsight.period, self._supervisor.config.name
        is_complete = is_last or case.hindsight.has_all_samples
        with_samples = case.written is None or (is_complete and not case.has_all_samples)
        with_samples |= at_once and len(case.hindsight.samples) > 2 * case.samples
        record = record_of(case.hindsight, name, with_samples=with_samples)
        causes = [each["summary"] for each in record.incident["causes"]]
        gist = {**record.incident, "causes": causes}, list(record.leaderships)
        is_due = now - case.written_at >= REWRITE_S or now - period.began < REWRITE_S
        has_news = gist != case.written and (at_once or is_due or period.ended is not None)
        if (has_news or with_samples or is_last) and append_record(self._path, record):
            case.written, case.written_at = gist, now
            if with_samples:
                case.samples, case.has_all_samples = len(case.hindsight.samples), is_complete


def _shows_in_health(cause: Cause) -> bool:
    """Whether the health has a reason for as long as the cause lasts."""
    return cause["cause"] == "down" or cause["details"].get("kind") == "connections"
