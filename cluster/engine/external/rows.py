"""Keeps a row in the supervisor's table for each member of an external etcd.

These nodes have no process. Their states follow the verdicts, and each change is an event.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Final

from conclave.cluster.engine.external.evidence import NEVER, PolledMember
from conclave.cluster.engine.external.latency import round_trip_s
from conclave.cluster.engine.external.verdict import Verdict
from conclave.cluster.engine.figures import status_of, totals_of
from conclave.cluster.model.state import State
from conclave.cluster.supervisor.supervisor import Supervisor
from conclave.cluster.supervisor.table import Node
from conclave.node.metrics.heartbeat_log import SentHeartbeat
from conclave.node.metrics.status_page import LinkFigures, ReportedStatus
from conclave.node.metrics.totals import Totals
from conclave.percentile import percentile

PERIOD_S: Final = 4.0
"""The period of the round trips in the status. It has six or seven."""
ROUND_TRIPS_MAX: Final = 64
READS_APART_S: Final = 1.0
"""After a longer time without a read, a member may have fallen behind."""


@dataclass(slots=True)
class LeaderLink:
    """The round trips from a follower to one leader, as estimated from the follower's reads."""

    leader: int
    count: int = 0
    recent: deque[tuple[float, float]] = field(
        default_factory=lambda: deque(maxlen=ROUND_TRIPS_MAX)
    )
    """The end of each read on the monotonic clock, and its round trip, in seconds."""

    @property
    def heard_s(self) -> float:
        return self.recent[-1][0] if self.recent else NEVER

    def figures(self, now_s: float) -> LinkFigures:
        trips_ms = sorted(1e3 * trip for end, trip in self.recent if now_s - end < PERIOD_S)
        p50, p99, longest = (percentile(trips_ms, p) if trips_ms else None for p in (0.5, 0.99, 1))
        return LinkFigures(
            peer=self.leader,
            p50_ms=p50,
            p99_ms=p99,
            max_ms=longest,
            period_ms=1e3 * PERIOD_S,
            age_ms=1e3 * max(0.0, now_s - self.heard_s),
            sent_age_ms=None,
            count=self.count,
        )


@dataclass(frozen=True, slots=True)
class ObservedReports:
    """Implements `table.Reports` with a member's last observation. The default is that of a member
    without a recent one."""

    last_status: ReportedStatus | None = None
    last_totals: Totals | None = None
    link: LeaderLink | None = None

    def status(self) -> ReportedStatus | None:
        return self.last_status

    def totals(self) -> Totals | None:
        return self.last_totals

    def links(self, now_ns: int) -> list[LinkFigures]:
        return [self.link.figures(now_ns / 1e9)] if self.link and self.link.count else []

    def heartbeats(self, peer: int) -> list[SentHeartbeat]:
        """None are observed. `View.heartbeats` has estimates."""
        return []

    def hits(self) -> dict[int, int]:
        """No fault is injected into a connected cluster."""
        return {}


@dataclass(slots=True)
class Row:
    node: Node
    link: LeaderLink | None = None
    """To the leader in the member's last observation; None = it has no recent one."""
    event: str = ""
    """The type of its last event."""


class Rows:
    def __init__(self, supervisor: Supervisor) -> None:
        self._supervisor = supervisor
        self._rows: dict[int, Row] = {}
        """By the member's ID."""

    def follow_members(self, members: Sequence[PolledMember]) -> None:
        """Add and remove rows. A member that gets its name at its first start gets a new row."""
        events, known = self._supervisor.events, set(self._rows)
        names = {each.id: each.name for each in members}
        for member_id, row in list(self._rows.items()):
            if names.get(member_id) != row.node.name:
                self._remove(row)
            if member_id not in names:
                events.append("member.removed", row.node.name, member=f"{member_id:x}")
        for each in members:
            if each.id not in self._rows:
                self._add(each)
            node = self._rows[each.id].node
            if known and each.id not in known:
                events.append(
                    "member.added", each.name, member=f"{each.id:x}", learner=each.learner
                )
            elif node.learner and not each.learner:
                events.append("member.promoted", each.name, member=f"{each.id:x}")
            node.learner = each.learner

    def _add(self, member: PolledMember) -> None:
        node = Node(
            name=member.name,
            member_id=member.id,
            endpoint="",
            page=ObservedReports(),
            state=State.UNKNOWN,
            published=True,
        )
        self._rows[member.id] = Row(node)
        self._supervisor.nodes.admit(node, by_name=True)

    def _remove(self, row: Row) -> None:
        node = row.node
        self._supervisor.readiness.lost(node, f"{node.name} removed")
        self._supervisor.dismiss(node)
        del self._rows[node.member_id]

    def update(self, member: PolledMember, verdict: Verdict, entrance: str) -> None:
        """Set the state of a node. `entrance` is any endpoint that responds."""
        row = self._rows[member.id]
        node = row.node
        seen = member.observation
        node.state, node.refusal = (
            verdict.state,
            seen.refusal if seen and seen.alarms is None else "",
        )
        in_metrics = member.metrics[-1].version if member.metrics else ""
        node.version = (seen.version or in_metrics) if seen and member.responds else ""
        node.endpoint = member.endpoint or next(iter(member.advertised), "")
        node.hidden_endpoint = "" if member.responds else entrance
        if member.responds:
            node.inspection, node.failures = None, 0
            event, facts = "node.serving", {}
        else:
            event = "node.exited" if verdict.state is State.EXITED else "node.unreachable"
            facts = {"reason": member.error}
        if event != row.event and (
            row.event or member.responds or verdict.witness or member.is_port_closed
        ):
            row.event = event
            self._supervisor.events.append(event, node.name, **facts)

    def report(self, member: PolledMember, leader: PolledMember | None, *, is_recent: bool) -> None:
        """Give a node the member's last observation, or none if that is too old."""
        row, seen = self._rows[member.id], member.observation
        if seen is None or not is_recent:
            row.node.page, row.link = ObservedReports(), None
            return
        if row.link is None or row.link.leader != seen.leader:
            row.link = LeaderLink(seen.leader)
        read = member.reads[-1] if member.reads else None
        is_new = read is not None and read.ended_s > row.link.heard_s
        if is_new and read and leader and read.leader == seen.leader == leader.id != member.id:
            row.link.recent.append((read.ended_s, round_trip_s(read, leader)))
            row.link.count += 1
        status = status_of(
            seen,
            at_ns=_ns(seen.asked_s),
            read_index=read.commit if read else 0,
            sync_p99_ns=member.sync_p99_ns,
        )
        last = member.metrics[-1] if member.metrics else None
        totals = totals_of(last, _ns(last.asked_s)) if last else Totals()
        totals = member.lateness.added_to(totals, member.restarts + 1)
        row.node.page = ObservedReports(status, totals, row.link)
        ages_s = [seen.asked_s - each.sent_s for each in member.reads if each.leader][-2:]
        row.node.is_current = len(ages_s) == 2 and ages_s[0] < READS_APART_S and ages_s[1] <= 0


def _ns(seconds: float) -> int:
    return round(seconds * 1e9)
