"""Keeps the supervisor's nodes and its leader in step with the view of a connected cluster.

The supervisor then reports health, events and history as it does for its own nodes.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable
from contextlib import suppress
from typing import Final

from conclave.cluster.engine.external.evidence import NEVER, PolledMember
from conclave.cluster.engine.external.route import POLL_S
from conclave.cluster.engine.external.rows import Rows
from conclave.cluster.engine.external.verdict import (
    Verdict,
    patience_s,
    recent_members,
)
from conclave.cluster.engine.external.view import View, database_of, quota_bytes
from conclave.cluster.model.document import NodeDocument, StatusDocument
from conclave.cluster.model.errors import WaitTimeout
from conclave.cluster.model.state import State
from conclave.cluster.supervisor.supervisor import Supervisor
from conclave.cluster.supervisor.table import Node

REFRESH_MS: Final = 7_000
"""Enough to notice a silent member, and to read the metrics of its peers."""


class Tracker:
    """The only writer of a connected cluster's table and leadership."""

    def __init__(
        self, view: View, supervisor: Supervisor, on_news: Callable[[], None] = lambda: None
    ) -> None:
        """`on_news` is called after the updates that follow the polls."""
        self._view = view
        self._on_news = on_news
        self._monitor = view.monitor
        self._evidence = view.monitor.evidence
        self._supervisor = supervisor
        self._rows = Rows(supervisor)
        self._confirmed_s = NEVER
        """`Evidence.confirmed_s` at the last update."""
        self._asked_s = NEVER
        """The start of the last wait for evidence that has timed out."""
        self._unseen_s: float | None = None
        """When the leader went out of sight with all members; None = it did not, or its fate is
        known."""

    async def run(self) -> None:
        """Poll the members until cancelled."""

        def update() -> None:
            self.update()
            self._on_news()

        async with asyncio.TaskGroup() as group:
            group.create_task(self._view.certificates.run())
            await self._monitor.run(update)

    def update(self) -> None:
        """Bring the view and the supervisor up to date with the evidence."""
        evidence, now_s = self._evidence, time.monotonic()
        self._view.judge(now_s, self._asked_s)
        self._confirmed_s = evidence.confirmed_s
        recent, leader = recent_members(evidence, now_s), evidence.members.get(evidence.leader)
        entrance = next((route.endpoint for route in self._monitor.responding()), "")
        self._rows.follow_members([member for member, _ in self._view.seen.values()])
        for member, verdict in self._view.seen.values():
            self._rows.update(member, verdict, entrance)
            self._rows.report(member, leader, is_recent=member in recent)
        self._follow_leader(leader, recent, now_s)

    def _follow_leader(
        self, leader: PolledMember | None, recent: list[PolledMember], now_s: float
    ) -> None:
        nodes, readiness = self._supervisor.nodes, self._supervisor.readiness
        slowest_s = max((each.delay_s for each in recent), default=0.0)
        limit_s = POLL_S + patience_s(slowest_s, self._evidence.is_balanced)
        is_confirmed = now_s - self._confirmed_s < limit_s and not self._view.is_blind
        if (before := nodes.get(readiness.leadership.leader)) is None:
            self._unseen_s = None
        else:
            self._check_loss(before, recent, now_s)
        if leader is not None and is_confirmed and not self._cause_of_loss(leader.name, recent):
            readiness.confirmed(nodes[leader.name], self._evidence.term)
        nodes.has_confirmed_quorum = is_confirmed and readiness.leadership.leader is not None
        if not self._view.is_blind:
            readiness.update_quorum()

    def _check_loss(self, leader: Node, recent: list[PolledMember], now_s: float) -> None:
        """While no member responds, it is unknown whether the leader is lost. If it is confirmed in
        the same term after that, it never was."""
        readiness = self._supervisor.readiness
        ago_ms = self._unconfirmed_ms(leader.member_id, now_s)
        if self._view.is_blind:
            self._unseen_s = self._unseen_s or now_s - ago_ms / 1e3
            return
        cause = self._cause_of_loss(leader.name, recent)
        if self._unseen_s is not None:
            if cause or self._evidence.term != readiness.leadership.term:
                cause = "no member responded to the supervisor"
                ago_ms, self._unseen_s = (now_s - self._unseen_s) * 1e3, None
            elif self._confirmed_s > self._unseen_s:
                self._unseen_s = None
        if cause:
            readiness.lost(leader, cause, ago_ms)

    def _unconfirmed_ms(self, leader: int, now_s: float) -> float:
        """For how long a lost leader has failed the polls. Its loss is certain only later."""
        members = self._evidence.members.values()
        due_s = [
            read.ended_s + POLL_S + 2 * member.delay_s
            for member in members
            for read in member.reads
            if read.leader == leader
        ]
        return max(0.0, now_s - max(due_s, default=now_s)) * 1e3

    def _cause_of_loss(self, name: str, recent: list[PolledMember]) -> str:
        """Why a member is no longer the leader; "" = it is, or its successor is not confirmed."""
        member, verdict = self._view.seen[name]
        if verdict.state is State.EXITED:
            return f"{name} down"
        is_led = any(each.follows for each in recent)
        if is_led and member.id == self._evidence.leader:
            return ""
        runs = member.responds or verdict.witness
        return f"{name} stepped down" if runs else f"{name} did not respond"

    # Waiting for evidence.

    async def refresh(self, since_s: float | None = None) -> None:
        """Wait until each member was in contact since a moment, or is known not to be. After the
        time limit, the others are unseen until their next contact."""
        since_s = time.monotonic() if since_s is None else since_s
        try:
            await self._supervisor.until(lambda: self._is_current(since_s), REFRESH_MS, "health")
        except WaitTimeout:
            self._asked_s = max(self._asked_s, since_s)
            self.update()

    def _is_current(self, since_s: float) -> bool:
        if self._view.judged_s < since_s or self._view.is_history_in_doubt:
            return False
        if self._view.is_blind:
            return all(route.has_failed for route in self._monitor.routes.values())

        def is_current(member: PolledMember, verdict: Verdict) -> bool:
            if verdict.reason:
                return not verdict.is_pending
            return verdict.contact_s >= since_s + (0.0 if verdict.witness else member.delay_s)

        is_led = any(
            each.responds and not verdict.reason
            for each, verdict in self._view.seen.values()
            if not self._monitor.history.has_seceded(each.id)
        )
        if is_led and (self._supervisor.readiness.leadership.leader is None or self._unseen_s):
            return False
        return all(is_current(*each) for each in self._view.seen.values())

    async def confirms_leader(self, timeout_ms: float) -> bool:
        """Whether one of the next reads confirms a leader. This costs no additional request."""
        slowest_s = max((each.delay_s for each, _ in self._view.seen.values()), default=0.0)
        since_s, timeout_ms = time.monotonic(), timeout_ms + 3e3 * slowest_s
        with suppress(WaitTimeout):
            await self._supervisor.until(lambda: self._confirmed_s >= since_s, timeout_ms, "leader")
        return self._confirmed_s >= since_s

    # The status.

    def status(self, status: StatusDocument) -> StatusDocument:
        """Add what the members report about themselves, and the endpoints that clients can use."""
        members = [member for member, _ in self._view.seen.values()]
        working = [route.endpoint for route in self._monitor.responding()]
        own = [each.endpoint for each in members if each.endpoint]
        status["endpoints"] = list(dict.fromkeys([*own, *working]))
        if self._unseen_s is not None:
            status["leader"] = None
        certificates = self._view.certificates.in_use()
        not_after = certificates[0].expiry.not_after.isoformat() if certificates else None
        if status["tls"] is not None:
            status["tls"] = {**status["tls"], "not_after": not_after}
        status["connection"] = {
            "not_after": not_after,
            "cluster_id": f"{self._evidence.cluster_id:x}",
            "maintenance": self._monitor.cluster.allows_maintenance,
        }
        if status["state"] != "READY":  # its start and its stop cannot be seen, only an outage
            status["state"] = "DEGRADED"
        if quotas := [quota for each in members if (quota := quota_bytes(each))]:
            status["settings"]["quota-backend-bytes"] = min(quotas)
        for node in status["nodes"]:
            _add_metrics(node, *self._view.seen[node["name"]], status["leader"])
        return status


def _add_metrics(
    node: NodeDocument, member: PolledMember, verdict: Verdict, leader: str | None
) -> None:
    node["reachable"], node["restarts"] = member.responds, member.restarts
    node["uptime_ms"] = node["late_p99_ms"] = None
    if verdict.witness and leader:
        node["role"] = (
            "learner" if member.learner else "leader" if member.name == leader else "follower"
        )
    if member.responds:
        _, total, in_use, quota = database_of(member)
        node["database_bytes"], node["in_use_bytes"] = total or None, in_use or None
        node["quota_bytes"] = quota or None
    if not (member.responds and member.metrics):
        return
    first, last = member.recent_metrics[0], member.metrics[-1]
    if last.started_at is not None:
        node["uptime_ms"] = round(max(0.0, time.time() - last.started_at) * 1e3, 3)
    if last.rss_bytes is not None:
        node["rss_bytes"] = int(last.rss_bytes)
    if first is not last and first.cpu_s is not None and last.cpu_s is not None:
        share = (last.cpu_s - first.cpu_s) / (last.asked_s - first.asked_s)
        node["cpu_percent"] = round(100 * share, 1)
