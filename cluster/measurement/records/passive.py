"""Takes samples from the members' last reports and the kernel. It sends no request."""

from __future__ import annotations

import time
from collections import deque
from dataclasses import dataclass, field
from typing import Final, NamedTuple, cast

from conclave.cluster.diagnosis.sample import Durations, MemberSample, Presence, Sample
from conclave.cluster.measurement.machine import Machine
from conclave.cluster.measurement.members import basic_sample, exit_text
from conclave.cluster.measurement.records.growth import Growth
from conclave.cluster.model.document import Event, Exit, HealthDocument
from conclave.cluster.supervisor.supervisor import Supervisor
from conclave.cluster.supervisor.table import Node
from conclave.node.metrics.totals import Totals

SAMPLES_MAX: Final = 60
NODE_REPORT_MS: Final = 550.0
ETCD_REPORT_MS: Final = 100.0
CONNECTED_REPORT_MS: Final = 1_300.0
"""The usual longest time between two reports of a member."""
RETURN_S: Final = 1.5
HEARTBEATS_S: Final = 4.0
"""After a pause or an exit, a member's timers and heartbeats still show it for this long."""
RESTART_S: Final = 10.0
"""The restart of a connected member is noticed within this time."""


class Timed(NamedTuple):
    """A sample, with its interval in seconds of the monotonic clock."""

    began_s: float
    ended_s: float
    sample: Sample


@dataclass(slots=True)
class Followed:
    """One process of a member, as of the previous sample."""

    totals: Totals
    growth: Growth = field(default_factory=Growth)


class Sampler:
    """Keeps the samples of about the last minute."""

    def __init__(self, supervisor: Supervisor) -> None:
        self._supervisor = supervisor
        self._is_etcd = supervisor.config.engine == "etcd"
        self._follows_members = supervisor.config.capabilities.follows_members
        self._machine = Machine()
        self._taken: deque[Timed] = deque(maxlen=SAMPLES_MAX)
        self._ended_s: float = 0.0
        self._followed: dict[str, Followed] = {}
        self._heartbeats_ns: dict[tuple[str, str], int] = {}
        """When the last heartbeat that a sample has counted was sent."""
        self._absent_s: dict[str, float] = {}
        """The end of the last recent sample in which each member did not run."""
        self.interrupted: dict[str, tuple[Presence, str]] = {}
        """The members that have exited or were paused since the last sample, with their exits."""

    @property
    def samples(self) -> list[Sample]:
        """Oldest first. The counts of a real etcd change until its metrics have arrived."""
        return [each.sample for each in self._taken]

    def take_event(self, event: Event) -> None:
        """Note what may be over before the next sample."""
        if event["type"] == "node.exited":
            is_known = "expected" in event  # it has the fields of an `Exit`
            ending = exit_text(cast("Exit", event)) if is_known else ""
            self.interrupted[event["node"]] = "down", ending
        elif event["type"] == "node.paused":
            self.interrupted.setdefault(event["node"], ("paused", ""))

    def take(self, health: HealthDocument, late_s: float | None = None) -> None:
        """Add a sample that ends now. `late_s` is the delay of the timer that has caused it."""
        now_s = time.monotonic()
        began_s, self._ended_s = self._ended_s or now_s - 1, now_s
        sample = basic_sample(self._supervisor, health, self._machine, self._ended_s - began_s)
        if late_s is not None:
            sample.own_lateness = Durations(1, round(late_s * 1e3, 1))
        self._taken.append(Timed(began_s, self._ended_s, sample))
        self._followed = {n: each for n, each in self._followed.items() if n in sample.members}
        for node in self._supervisor.nodes:
            member = sample.members[node.name]
            if member.presence == "running":
                self._add_page(node, member, late_s or 0.0)
            if node.name in self.interrupted and member.presence != "down":
                member.presence, member.exit = self.interrupted[node.name]
        self.interrupted = {}
        self._follow_absences(sample)
        self._add_heartbeats(sample)

    def _follow_absences(self, sample: Sample) -> None:
        """Remove the traces of an absence, which would look like a lack of CPU or a cut link."""
        now_s = self._ended_s
        self._absent_s = {n: at for n, at in self._absent_s.items() if now_s - at < HEARTBEATS_S}
        for name, member in sample.members.items():
            if member.presence in ("down", "paused", "starting"):
                self._absent_s[name] = now_s
            if name in self._absent_s and now_s - self._absent_s[name] < RETURN_S:
                member.lateness, member.silence_ms, member.has_contact = Durations(), 0, True

    def _add_page(self, node: Node, member: MemberSample, late_s: float) -> None:
        if (page := node.page.status()) is None:
            return
        member.lateness_includes_disk = self._is_etcd
        member.disk_wait_ms = round(page.disk_wait_ns / 1e6)
        member.silence_ms = self._silence_ms(node, page.updated_at_ns, late_s)
        if (totals := node.page.totals()) is None:
            return
        before = self._followed.get(node.name)
        if before is None or before.totals.process != totals.process:
            if before is not None and self._follows_members:
                self._mark_restart(node.name)
            before = self._followed[node.name] = Followed(totals)
        late_ms = max(0, totals.late_ns - before.totals.late_ns) / 1e6
        wakeups = max(0, totals.wakeups - before.totals.wakeups)
        member.lateness = Durations(wakeups, round(late_ms, 1))
        before.totals = totals
        if totals.read_at_ns or not self._is_etcd:
            self._add_totals(node.name, before.growth, totals)

    def _add_totals(self, name: str, growth: Growth, totals: Totals) -> None:
        since_s = growth.add(totals.read_at_ns / 1e9 or self._ended_s, totals)
        for began_s, ended_s, sample in reversed(self._taken):
            if name in sample.members:
                growth.fill(sample.members[name], began_s, ended_s)
            if since_s is None or began_s <= since_s:
                break

    def _silence_ms(self, node: Node, updated_at_ns: int, late_s: float) -> float:
        """A real etcd is heard only while the supervisor is on time itself."""
        now_ns = time.monotonic_ns()
        age_ms = (now_ns - max(updated_at_ns, node.heard_ns)) / 1e6
        if self._is_etcd:
            usual_ms = CONNECTED_REPORT_MS if self._follows_members else ETCD_REPORT_MS
            return 0 if node.refusal else max(0, round(age_ms - usual_ms - late_s * 1e3))
        # A busy node records heartbeats also while it finds no time to write its status.
        for link in node.page.links(now_ns) if age_ms > NODE_REPORT_MS else ():
            age_ms = min([age_ms, *filter(None, (link.sent_age_ms, link.age_ms))])
        return max(0, round(age_ms - NODE_REPORT_MS))

    def _mark_restart(self, name: str) -> None:
        """A member of a connected cluster has a new process, so it was down while it was silent."""
        recent = [
            member
            for _, ended_s, sample in self._taken
            if self._ended_s - ended_s < RESTART_S and (member := sample.members.get(name))
        ]
        for member in [each for each in recent if each.presence != "running"] or recent[-1:]:
            member.presence = "down"

    def _add_heartbeats(self, sample: Sample) -> None:
        counted_ns, self._heartbeats_ns = self._heartbeats_ns, {}
        for (leader, name), found in self._supervisor.health.heartbeats().items():
            since_ns = counted_ns.get((leader, name), 0)
            new = [each for each in found.answered if each.sent_ns > since_ns]
            self._heartbeats_ns[leader, name] = max([since_ns, *(each.sent_ns for each in new)])
            if leader in self._absent_s or name in self._absent_s:
                continue
            if new:
                sum_ms = round(sum(each.round_trip_ns for each in new) / 1e6, 2)
                sample.members[leader].round_trips[name] = Durations(len(new), sum_ms)
            if found.unanswered_ratio:
                sample.members[leader].unanswered[name] = round(found.unanswered_ratio, 2)
