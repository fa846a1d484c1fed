"""Keeps a row in the supervisor's table, with a status page, for each member of an external etcd.

These nodes have no process. Their states follow the verdicts, and each change is an event.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final

import msgspec

from conclave.cluster.engine.external.evidence import NEVER, Member
from conclave.cluster.engine.external.latency import round_trip_s
from conclave.cluster.engine.external.verdict import Verdict
from conclave.cluster.engine.figures import page_of
from conclave.cluster.model.state import State
from conclave.cluster.resources.shared_memory import SharedMemory
from conclave.cluster.supervisor.supervisor import Supervisor
from conclave.cluster.supervisor.table import Node
from conclave.node.metrics.status_page import StatusPage, StatusPageReader, create_page
from conclave.node.metrics.totals import Totals

PERIOD_NS: Final = 4_000_000_000
"""The period of the round trips in the status. Each half of it has three."""


@dataclass(slots=True)
class Row:
    node: Node
    page: StatusPage
    leader: int | None = None
    """The leader whose link the page has; None = the page is empty."""
    read_s: float = NEVER
    """The end of the last read that the page has."""
    event: str = ""
    """The type of its last event."""


class Rows:
    def __init__(self, supervisor: Supervisor) -> None:
        self._supervisor = supervisor
        self._memory = SharedMemory()
        self._rows: dict[int, Row] = {}

    def close(self) -> None:
        self._memory.close()

    def follow_members(self, members: Sequence[Member]) -> None:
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

    def _add(self, member: Member) -> None:
        path = self._memory.create(member.name, "page", create_page)
        node = Node(
            name=member.name,
            member_id=member.id,
            endpoint="",
            page=StatusPageReader(path),
            state=State.UNKNOWN,
            published=True,
        )
        self._rows[member.id] = Row(node, StatusPage(path))
        self._supervisor.nodes.admit(node)

    def _remove(self, row: Row) -> None:
        node = row.node
        self._supervisor.readiness.lost(node, f"{node.name} removed")
        self._supervisor.dismiss(node)
        del self._rows[node.member_id]
        row.page.close()
        self._memory.drop(node.name)

    def update(self, member: Member, verdict: Verdict, entrance: str) -> None:
        """Set the state of a node. `entrance` is any endpoint that responds."""
        row = self._rows[member.id]
        node = row.node
        node.state, node.refusal = verdict.state, member.refusal
        node.endpoint = member.endpoint or next(iter(member.advertised), "")
        node.hidden_endpoint = "" if member.responds else entrance
        if member.responds:
            event, facts = "node.serving", {}
        else:
            event = "node.exited" if verdict.state is State.EXITED else "node.unreachable"
            facts = {"reason": member.error}
        if event != row.event and (
            row.event or member.responds or verdict.witness or member.is_port_closed
        ):
            row.event = event
            self._supervisor.events.append(event, node.name, **facts)

    def publish(self, member: Member, leader: Member | None, *, is_recent: bool) -> None:
        """Write a member's status page, or empty it if its last status is too old."""
        row, status = self._rows[member.id], member.status if is_recent else None
        if row.leader != (wanted := status.leader if status else None):
            row.page.close()
            row.page, row.leader = StatusPage(self._memory.path(member.name, "page")), wanted
        if status is None:
            return
        page = page_of(status, pid=0, incarnation=0, started_at_ns=0, now_ns=_ns(member.status_s))
        read = member.reads[-1] if member.reads else None
        # After a snapshot from the leader, etcd reports its old applied index until the next entry.
        applied = max(page.applied, min(read.commit, page.commit) if read else 0)
        row.page.publish(
            msgspec.structs.replace(page, applied=applied, sync_p99_ns=member.sync_p99_ns)
        )
        totals = member.metrics[-1].totals if member.metrics else Totals()
        row.page.publish_totals(member.lateness.added_to(totals, member.restarts + 1))
        if read and leader and read.ended_s > row.read_s and read.leader == leader.id != member.id:
            row.read_s, link = read.ended_s, row.page.link(leader.id)
            link.record_heard(_ns(read.ended_s))
            link.record_probe(_ns(read.ended_s), _ns(round_trip_s(read, leader)), PERIOD_NS)


def _ns(seconds: float) -> int:
    return round(seconds * 1e9)
