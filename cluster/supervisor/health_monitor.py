"""Collects the input of `health.judge` and of the warnings, and records each change of the health
as an event.

The input comes from the *status pages*: the figures that each node writes to shared memory.
Every answer about health comes from `HealthMonitor.look`, so the events agree with all answers.
"""

from __future__ import annotations

import asyncio
import time
from bisect import bisect_right
from collections import deque
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from itertools import combinations
from math import inf
from typing import Any, Protocol

from conclave.cluster.diagnosis.injected import Injections
from conclave.cluster.host.event import EventLog
from conclave.cluster.model.document import (
    BackupsDocument,
    HealthDocument,
    HealthReason,
    HealthWarning,
)
from conclave.cluster.model.state import State
from conclave.cluster.repair.plan.situation import Situation
from conclave.cluster.settings.config import ClusterConfig
from conclave.cluster.supervisor.health import ClusterFacts, Limits, MemberFacts, judge, of_members
from conclave.cluster.supervisor.health_disks import EVERY_S, Disks
from conclave.cluster.supervisor.health_hints import add_hints
from conclave.cluster.supervisor.health_warnings import (
    Certificate,
    Database,
    Outlook,
    of_backups,
    of_destination,
    warnings_of,
)
from conclave.cluster.supervisor.heartbeats import Heartbeats, apply_limit, recent
from conclave.cluster.supervisor.readiness import Readiness
from conclave.cluster.supervisor.situation import situation_of
from conclave.cluster.supervisor.table import Node, Table
from conclave.cluster.supervisor.tolerance import Pair
from conclave.node.metrics.status_page import AlarmFlag, LinkFigures, NodeStatus, ReportedStatus

ETCD_ELECTION_MS = 1_000
"""etcd's default. Assumed for a target (an etcd that others run), whose timeout is not known."""
MARKS_MAX = 1_000
DISKS_S_MAX = 0.5
DISKS_POLL_S = 0.001
SIZES_AGE_S_MAX = 10.0
"""A member's reported sizes are renewed about every 5 s, or more often."""
FIRST_HEARTBEATS_NS = 1_000_000_000
"""A link that has no known heartbeats after this time is judged by its other probes."""
Links = Mapping[int, Mapping[int, LinkFigures]]
"""The links on the page of each node, by the IDs of the node and of its peer."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Concerns:
    """The input of the health that does not come from the members."""

    unfinished: Callable[[], Mapping[str, str]] = dict
    access: Sequence[HealthReason] = ()
    backups: BackupsDocument | None = None
    unmanaged: Mapping[str, str] = field(default_factory=dict)
    """These four are as in `ClusterFacts`."""
    certificates: Sequence[Certificate] = ()
    """Those that expire soon."""
    warnings: Sequence[HealthWarning] = ()
    """Those about automatic repairs."""


class RemoteView(Protocol):
    """The verdicts on the members of a connected cluster (`cluster.engine.external.view`)."""

    def complete(self, facts: ClusterFacts) -> ClusterFacts:
        """Add the verdict on each member."""

    def outlook(self, outlook: Outlook) -> Outlook:
        """Add the databases and the certificates."""

    def heartbeats(self, leader: str, name: str) -> Heartbeats:
        """The recent round trips between two members."""


class LogGrowth:
    """Records when the leader's log, or its committed part, reached each index.

    This converts a lag in entries, which grows with the load, into a lag in time.
    """

    def __init__(self, step_ms: float) -> None:
        self._step_ns = step_ms * 1e6
        self._marks: deque[tuple[int, int]] = deque(maxlen=MARKS_MAX)
        """Pairs of index and monotonic nanoseconds. Both increase, the time by at least
        `step_ms`."""

    def note(self, index: int, at_ns: int) -> None:
        """Record that the log ends at `index`. A new leader or a restore can shorten the log."""
        marks = self._marks
        while marks and marks[-1][0] > index:
            marks.pop()
        if not marks or (index > marks[-1][0] and at_ns - marks[-1][1] >= self._step_ns):
            marks.append((index, at_ns))

    def waited_ms(self, done: int, at_ns: int) -> float:
        """Return a lower bound for the age, at `at_ns`, of the first entry after the index
        `done`."""
        after = bisect_right(self._marks, done, key=lambda mark: mark[0])
        return max(0, at_ns - self._marks[after][1]) / 1e6 if after < len(self._marks) else 0.0


class HealthMonitor:
    """The health of one cluster."""

    def __init__(
        self,
        config: ClusterConfig,
        nodes: Table,
        readiness: Readiness,
        events: EventLog,
        slowest_clock_rate: Callable[[], float],
        concerns: Callable[[], Concerns],
        remote: RemoteView | None,
    ) -> None:
        self.use(config)
        self._concerns = concerns
        self._remote = remote
        self._slowest_clock_rate = slowest_clock_rate
        self._nodes = nodes
        self._readiness = readiness
        self._events = events
        self.injections = Injections()
        """They decide only hints, never the health."""
        events.follow(self.injections.take)
        self._appended = LogGrowth(self.limits.behind_ms / 20)
        self._committed = LogGrowth(self.limits.behind_ms / 20)
        self.is_recording = False
        self._recorded: object = None
        self._disks = Disks()
        self._differences: Sequence[HealthReason] = ()
        self._not_compared: Sequence[str] = ()
        self._sizes: dict[str, tuple[float, int, int]] = {}
        """By node, the monotonic time and the arguments of the last `note_sizes`."""

    def use(self, config: ClusterConfig) -> None:
        """Take the cluster's present settings."""
        election_ms = config.tick_ms * config.election_ticks
        self._election_ms = election_ms if config.capabilities.runs_members else ETCD_ELECTION_MS
        self._config = config

    @property
    def limits(self) -> Limits:
        """The limits in the host's time."""
        return Limits(self._election_ms, self._slowest_clock_rate())

    def record(self, wanted: bool) -> None:
        """Turn the health events on or off. They are off while the cluster starts or stops."""
        self.is_recording = wanted
        self.look()

    def look(self) -> HealthDocument:
        """Return the present health, and append an event if it has changed."""
        health, facts, outlook = self._judge(self._concerns())
        if health["reasons"] or health["warnings"]:
            add_hints(health, self._situation(health, facts, outlook), self.injections.active())
        reasons = health["reasons"]
        essence = health["state"], health["may_fail"], [(r["member"], r["code"]) for r in reasons]
        if self.is_recording and essence != self._recorded:
            self._recorded = essence
            only_backups = reasons and not of_members(health)
            marks: dict[str, Any] = {"only_backups": True} if only_backups else {}
            self._events.append(
                f"health.{health['state']}",
                may_fail=health["may_fail"],
                reasons="; ".join(reason["text"] for reason in reasons),
                **marks,
            )
        return health

    def situation(self) -> Situation:
        """The facts that decide the next steps."""
        return self._situation(*self._judge(self._concerns()))

    def members_situation(self) -> Situation:
        """The same without the unfinished operations, whose own hints depend on it."""
        return self._situation(*self._judge(replace(self._concerns(), unfinished=dict)))

    def _situation(
        self, health: HealthDocument, facts: ClusterFacts, outlook: Outlook
    ) -> Situation:
        return situation_of(health, facts, outlook, self._nodes, self.injections.active())

    def _judge(self, concerns: Concerns) -> tuple[HealthDocument, ClusterFacts, Outlook]:
        facts = self._facts(concerns)
        outlook = self._outlook(facts, concerns)
        facts = self._remote.complete(facts) if self._remote else facts
        health = judge(facts, self.limits)
        backups = []
        if found := facts.backups:
            backups = [*of_backups(facts.name, found["verified"], found["undeleted"])]
            backups += of_destination(facts.name, found["directory"])
        health["warnings"] = [*warnings_of(outlook), *backups, *concerns.warnings]
        return health, facts, outlook

    @property
    def has_differences(self) -> bool:
        return bool(self._differences)

    def note_comparison(self, differences: Sequence[HealthReason], not_seen: Sequence[str]) -> None:
        """Use this result of comparing the members, until the next one."""
        self._differences, self._not_compared = differences, not_seen
        self.look()

    def note_sizes(self, name: str, total_bytes: int, in_use_bytes: int) -> None:
        """Use these sizes of a node's database while its reported ones may be older."""
        self._sizes[name] = time.monotonic(), total_bytes, in_use_bytes

    def database_of(self, node: Node) -> Database:
        """The sizes that a node has reported last."""
        if (totals := node.page.totals()) is None:
            return Database(node.name, 0, 0, 0)
        sizes = totals.database_bytes, totals.in_use_bytes, totals.quota_bytes
        return self._with_noted_sizes(Database(node.name, *sizes))

    def _with_noted_sizes(self, database: Database) -> Database:
        noted_s, total, in_use = self._sizes.get(database.member, (-inf, 0, 0))
        if time.monotonic() - noted_s > SIZES_AGE_S_MAX:
            return database
        return database._replace(total_bytes=total, in_use_bytes=in_use)

    async def measure_disks(self) -> None:
        """Bring the warnings about disks up to date, unless a disk takes too long."""
        since_s = time.monotonic()
        while not self._has_measured_disks(since_s) and time.monotonic() - since_s < DISKS_S_MAX:
            await asyncio.sleep(DISKS_POLL_S)

    def _has_measured_disks(self, since_s: float) -> bool:
        stores = {node.name: node.database for node in self._nodes if node.database}
        return self._disks.are_measured(stores, since_s)

    def look_with_limit(self, limit_ms: float, since_ns: int) -> tuple[HealthDocument, bool]:
        """Return the health under a caller's limit on heartbeat latency, and whether it is
        conclusive (`apply_limit`). The limit causes no event."""
        health = self.look()
        is_conclusive = apply_limit(health, self.heartbeats(), limit_ms, since_ns)
        if any("hint" not in each for each in health["reasons"]):
            add_hints(health, self.situation(), self.injections.active())
        return health, is_conclusive

    def heartbeats(self) -> dict[Pair, Heartbeats]:
        """The recent heartbeats, by the names of the leader and of each other member."""
        leader = self._nodes.get(self._readiness.leadership.leader)
        if leader is None:
            return {}
        return {
            (leader.name, name): self._heartbeats_to(leader, member, self._nodes.get(name))
            for member, name in self._member_names().items()
            if member != leader.member_id
        }

    def _heartbeats_to(self, leader: Node, member: int, node: Node | None) -> Heartbeats:
        if self._remote is not None and node is not None:
            return self._remote.heartbeats(leader.name, node.name)
        now_ns = time.monotonic_ns()
        led_ms = self._events.now_ms() - self._readiness.election["t_ms"]
        page = node.page.status() if node else None
        began_ns = max(
            now_ns - int(led_ms * 1e6), page.started_at_ns if isinstance(page, NodeStatus) else 0
        )
        if node is not None and not node.live:
            return Heartbeats()
        if node is not None and self._config.engine == "etcd":  # observed at the follower
            log = node.page.heartbeats(leader.member_id)
        else:
            log = leader.page.heartbeats(member)
        found = recent(log, began_ns, now_ns, int(self.limits.round_trip_ms * 1e6))
        if found.unanswered_ratio is None and now_ns - began_ns > FIRST_HEARTBEATS_NS:
            link = _links(leader, now_ns).get(member)
            return Heartbeats(probe_ms=link.p50_ms if link else None)
        if self._config.engine != "etcd":
            return found
        # etcd's pending read also waits for a majority, so its age is more than a round trip.
        return replace(found, waiting_ns=(), are_estimates=True)

    def _member_names(self) -> dict[int, str]:
        names = {node.member_id: node.name for node in self._nodes}
        return names | {member: f"{member:x}" for member in sorted(self._nodes.external_members)}

    def ready(self, health: HealthDocument | None = None) -> bool:
        """Whether the cluster serves: the leader has committed a write in its term, and the health
        is not unavailable. `health` is the result of `look`, if the caller has it."""
        return self._readiness.ready and (health or self.look())["state"] != "unavailable"

    async def watch(self) -> None:
        """Call `look` after each event, and when a member's silence may reach its limit. Runs until
        it is cancelled."""
        news = asyncio.Event()
        self._events.follow(lambda _: news.set())
        while True:
            if self.is_recording:  # the stores exist
                self._has_measured_disks(time.monotonic() - EVERY_S)
            limit_ms = self.limits.contact_ms
            ages_ms = [member["contact_age_ms"] for member in self.look()["members"]]
            news.clear()
            left_ms = min((limit_ms - age for age in ages_ms if age is not None), default=0.0)
            with suppress(TimeoutError):
                async with asyncio.timeout(max(left_ms, limit_ms / 4) / 1e3):
                    await news.wait()

    def _outlook(self, facts: ClusterFacts, concerns: Concerns) -> Outlook:
        outlook = Outlook(
            now_s=time.time(),
            disks=self._disks.latest(),
            databases=[self.database_of(node) for node in self._nodes.serving],
            versions={node.name: node.version for node in self._nodes.serving if node.version},
            certificates=concerns.certificates,
            runs_members=self._config.capabilities.runs_members,
            allows_maintenance=self._config.capabilities.runs_members,
        )
        outlook = self._remote.outlook(outlook) if self._remote else outlook
        running = (each for each in facts.members if each.process is State.RUNNING)
        is_full = any("NOSPACE" in each.alarms for each in running)  # that is a reason
        databases = () if is_full else outlook.databases
        return replace(outlook, databases=[self._with_noted_sizes(each) for each in databases])

    def _facts(self, concerns: Concerns) -> ClusterFacts:
        nodes, leadership, now_ns = self._nodes, self._readiness.leadership, time.monotonic_ns()
        pages = {node.name: node.page.status() for node in nodes}
        leader, leader_page = nodes.get(leadership.leader), pages.get(leadership.leader or "")
        links = {node.member_id: _links(node, now_ns) for node in nodes}
        of_leader = links[leader.member_id] if leader else {}
        stalled_ms = self._follow_log(leader_page) if leader_page else 0.0
        members = [
            self._node_facts(node, pages[node.name], leader_page, links, now_ns) for node in nodes
        ]
        for member, learner in sorted(nodes.external_members.items()):
            link = of_leader.get(member)
            members.append(
                MemberFacts(
                    name=f"{member:x}",
                    voter=not learner,
                    contact_age_ms=_contact_age_ms([link]),
                    round_trip_ms=link.recent_ms if link else None,
                )
            )
        return ClusterFacts(
            name=self._config.name,
            members=members,
            leader=leadership.leader,
            leader_committed=self._readiness.ready_term == leadership.term,
            stalled_ms=stalled_ms,
            link_ages_ms={} if self._config.engine == "etcd" else self._link_ages_ms(links),
            unfinished=concerns.unfinished(),
            access=concerns.access,
            differences=self._differences,
            not_seen=self._not_compared,
            backups=concerns.backups,
            unmanaged=concerns.unmanaged,
            runs_etcd=self._config.engine == "etcd",
        )

    def _link_ages_ms(self, links: Links) -> dict[Pair, float]:
        """Return `ClusterFacts.link_ages_ms`. An external member that has never responded to a
        check may be a program that does not know them."""
        names = self._member_names()
        ages_ms = {}
        for a, b in combinations(names, 2):
            ends = [links.get(a, {}).get(b), links.get(b, {}).get(a)]
            checks_ms = [end.reached_age_ms for end in ends if end is not None]
            if (a in links and b in links) or any(age is not None for age in checks_ms):
                # Heartbeats count, too: one of the two may have led a moment ago.
                known = (age for age in (*checks_ms, _contact_age_ms(ends)) if age is not None)
                ages_ms[names[a], names[b]] = min(known, default=inf)
        return ages_ms

    def _follow_log(self, leader: ReportedStatus) -> float:
        """Record the leader's last index and commit index; returns `ClusterFacts.stalled_ms`.

        Under load, entries may wait for long while commits go on. That does not count as a stall.
        """
        commit, at_ns = leader.commit, leader.updated_at_ns
        self._appended.note(max(leader.last_index, commit), at_ns)
        self._committed.note(commit, at_ns)
        since_commit_ms = self._committed.waited_ms(commit - 1, at_ns)
        return min(self._appended.waited_ms(commit, at_ns), since_commit_ms)

    def _node_facts(
        self,
        node: Node,
        page: ReportedStatus | None,
        leader_page: ReportedStatus | None,
        links: Links,
        now_ns: int,
    ) -> MemberFacts:
        process = State.EXITED if node.kill_sent and node.live else node.state
        if page is None:
            return MemberFacts(name=node.name, voter=not node.learner, process=process)
        leader = self._nodes.get(self._readiness.leadership.leader)
        own = links[node.member_id]
        ends = [own.get(leader.member_id if leader else page.leader)]
        # A real etcd is observed at the follower alone, with reads that pass both directions.
        if leader is not None and self._config.engine != "etcd":
            ends.append(links[leader.member_id].get(node.member_id))
        # A busy node records heartbeats also while it finds no time to write its status.
        ages_ms = [(now_ns - page.updated_at_ns) / 1e6]
        ages_ms += filter(
            None, (ms for end in own.values() for ms in (end.sent_age_ms, end.age_ms))
        )
        return MemberFacts(
            name=node.name,
            voter=not node.learner,
            process=process,
            report_age_ms=min(ages_ms),
            refusal=node.refusal,
            follows=self._nodes.name_of(page.leader) or f"{page.leader:x}" if page.leader else None,
            contact_age_ms=None if node is leader else _contact_age_ms(ends),
            round_trip_ms=ends[-1].recent_ms if ends[-1] else None,
            behind_ms=self._committed.waited_ms(page.applied, page.updated_at_ns),
            lacks_waiting=leader_page is not None and page.last_index <= leader_page.commit,
            disk_wait_ms=page.disk_wait_ns / 1e6,
            alarms=tuple(str(flag.name) for flag in AlarmFlag if page.alarms & flag),
            corrupt=bool(page.corrupt),
            full_port=node.full_port,
        )


def _links(node: Node, now_ns: int) -> dict[int, LinkFigures]:
    return {link.peer: link for link in node.page.links(now_ns)}


def _contact_age_ms(ends: list[LinkFigures | None]) -> float | None:
    """The longest silence at the ends of a link; None = an end has never heard the other."""
    ages = [end.age_ms for end in ends if end is not None and end.age_ms is not None]
    return round(max(ages), 3) if len(ages) == len(ends) else None
