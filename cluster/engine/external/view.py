"""Shows an external etcd to the supervisor as its nodes, their status pages and their leader.

The supervisor then reports health, events and history as it does for its own nodes.
"""

from __future__ import annotations

import time
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import replace
from itertools import combinations
from math import inf
from typing import Final

import msgspec

from conclave.cluster.engine.external import latency
from conclave.cluster.engine.external.description import ExternalCluster, ExternalMember
from conclave.cluster.engine.external.evidence import NEVER, Member
from conclave.cluster.engine.external.links import links
from conclave.cluster.engine.external.monitor import Monitor
from conclave.cluster.engine.external.route import POLL_S, Foreign
from conclave.cluster.engine.external.rows import Rows
from conclave.cluster.engine.external.verdict import (
    Verdict,
    is_blind,
    patience_s,
    recent_members,
    since,
    verdict_of,
)
from conclave.cluster.model.document import HealthReason, NodeDocument, StatusDocument
from conclave.cluster.model.errors import NoSuchNode, WaitTimeout
from conclave.cluster.model.external import replaced_hint
from conclave.cluster.model.hints import free_space_hint
from conclave.cluster.model.state import State
from conclave.cluster.supervisor.health import ClusterFacts, MemberFacts
from conclave.cluster.supervisor.health_warnings import Certificate, Database, Outlook
from conclave.cluster.supervisor.heartbeats import Heartbeats
from conclave.cluster.supervisor.supervisor import Supervisor
from conclave.cluster.supervisor.table import Node
from conclave.node.metrics.totals import Totals

REFRESH_MS: Final = 7_000
"""Enough to notice a silent member, and to read the metrics of its peers."""


class View:
    """Implements `health_monitor.RemoteView`."""

    def __init__(self, monitor: Monitor, supervisor: Supervisor) -> None:
        self.monitor = monitor
        self._evidence = monitor.evidence
        self._supervisor = supervisor
        self._rows = Rows(supervisor)
        self._seen: dict[str, tuple[Member, Verdict]] = {}
        """By the name of the node."""
        self._is_blind = True
        self._updated_s = self._confirmed_s = NEVER
        self._asked_s = NEVER
        """The start of the last wait for evidence that has timed out."""
        self._unseen_s: float | None = None
        """When the leader went out of sight with all members; None = it did not, or its fate is
        known."""
        supervisor.health.remote = self

    def close(self) -> None:
        self._rows.close()

    def member(self, name: str) -> Member:
        """Raises `NoSuchNode` if it has left the cluster."""
        if name not in self._seen:
            raise NoSuchNode(f"{name} has been removed", hint="conclave status")
        return self._seen[name][0]

    def description(self) -> ExternalCluster:
        """The cluster with its present members."""
        members = tuple(
            ExternalMember(name=each.name, id=each.id, endpoint=each.endpoint, learner=each.learner)
            for each, _ in self._seen.values()
        )
        cluster_id = self._evidence.cluster_id
        return msgspec.structs.replace(self.monitor.cluster, cluster_id=cluster_id, members=members)

    def update(self) -> None:
        """Bring the supervisor up to date with the evidence."""
        evidence, now_s = self._evidence, time.monotonic()
        members = sorted(evidence.members.values(), key=lambda each: each.name)
        self._seen = {
            each.name: (each, since(each, verdict_of(each, evidence, now_s), self._asked_s))
            for each in members
        }
        self._is_blind = is_blind(evidence, now_s)
        self._updated_s, self._confirmed_s = now_s, evidence.confirmed_s
        recent, leader = recent_members(evidence, now_s), evidence.members.get(evidence.leader)
        entrance = next((route.endpoint for route in self.monitor.responding()), "")
        self._rows.follow_members(members)
        for member, verdict in self._seen.values():
            self._rows.update(member, verdict, entrance)
            self._rows.publish(member, leader, is_recent=member in recent)
        self._follow_leader(leader, recent, now_s)

    def _follow_leader(self, leader: Member | None, recent: list[Member], now_s: float) -> None:
        nodes, readiness = self._supervisor.nodes, self._supervisor.readiness
        slowest_s = max((each.delay_s for each in recent), default=0.0)
        limit_s = POLL_S + patience_s(slowest_s, self._evidence.is_balanced)
        is_confirmed = now_s - self._confirmed_s < limit_s and not self._is_blind
        if (before := nodes.get(readiness.leadership.leader)) is None:
            self._unseen_s = None
        else:
            self._check_loss(before, recent, now_s)
        if leader is not None and is_confirmed and not self._cause_of_loss(leader.name, recent):
            readiness.confirmed(nodes[leader.name], self._evidence.term)
        nodes.has_confirmed_quorum = is_confirmed and readiness.leadership.leader is not None
        if not self._is_blind:
            readiness.update_quorum()

    def _check_loss(self, leader: Node, recent: list[Member], now_s: float) -> None:
        """While no member responds, it is unknown whether the leader is lost. If it is confirmed in
        the same term after that, it never was."""
        readiness = self._supervisor.readiness
        ago_ms = self._unconfirmed_ms(leader.member_id, now_s)
        if self._is_blind:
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

    def _cause_of_loss(self, name: str, recent: list[Member]) -> str:
        """Why a member is no longer the leader; "" = it is, or its successor is not confirmed."""
        member, verdict = self._seen[name]
        if verdict.state is State.EXITED:
            return f"{name} down"
        is_led = any(each.status and each.status.leader for each in recent)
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
        if self._updated_s < since_s:
            return False
        if self._is_blind:
            return all(route.has_failed for route in self.monitor.routes.values())

        def is_current(member: Member, verdict: Verdict) -> bool:
            if verdict.reason:
                return not verdict.is_pending
            return verdict.contact_s >= since_s + (0.0 if verdict.witness else member.delay_s)

        is_led = any(each.responds and not verdict.reason for each, verdict in self._seen.values())
        if is_led and (self._supervisor.readiness.leadership.leader is None or self._unseen_s):
            return False
        return all(is_current(*each) for each in self._seen.values())

    async def confirms_leader(self, timeout_ms: float) -> bool:
        """Whether one of the next reads confirms a leader. This costs no additional request."""
        slowest_s = max((each.delay_s for each, _ in self._seen.values()), default=0.0)
        since_s, timeout_ms = time.monotonic(), timeout_ms + 3e3 * slowest_s
        with suppress(WaitTimeout):
            await self._supervisor.until(lambda: self._confirmed_s >= since_s, timeout_ms, "leader")
        return self._confirmed_s >= since_s

    # Health and status.

    def heartbeats(self, leader: str, name: str) -> Heartbeats:
        member, verdict = self._seen[name]
        return Heartbeats() if verdict.reason else latency.heartbeats(member, self.member(leader))

    def complete(self, facts: ClusterFacts) -> ClusterFacts:
        """Add what the status pages do not show."""
        known = links(self._evidence, self._updated_s)
        pairs = combinations((each.name for each in facts.members), 2)
        ages_ms = {p: 0.0 if known[frozenset(p)] else inf for p in pairs if frozenset(p) in known}
        return replace(
            facts,
            members=[self._member_facts(each, facts.leader) for each in facts.members],
            link_ages_ms=ages_ms,
            access=self._access_reasons(),
            not_seen=[
                f"{name} itself ({member.error}); {verdict.witness}"
                for name, (member, verdict) in self._seen.items()
                if verdict.witness
            ],
            free_space_hint=free_space_hint(self.monitor.cluster.allows_maintenance),
        )

    def outlook(self, outlook: Outlook) -> Outlook:
        """Add the databases and the certificates. The members' disks cannot be seen."""
        recent = recent_members(self._evidence, time.monotonic())
        return replace(
            outlook,
            databases=[_database(each) for each in recent],
            certificates=list(self._certificates()),
            allows_maintenance=self.monitor.cluster.allows_maintenance,
        )

    def _certificates(self) -> Iterator[Certificate]:
        if (files := self.monitor.cluster.tls) is None:
            return
        from conclave.cluster.settings.expiry import of_connection  # loads cryptography

        for expiry in of_connection(files, b""):
            yield Certificate(expiry, f"renew {expiry.path}")
        for route in self.monitor.responding():
            member = self._evidence.members[route.member_id]
            name = member.name if member.endpoint == route.endpoint else None
            for expiry in of_connection(files, route.certificate):
                hint = f"renew {expiry.path or 'it where the server runs (--cert-file)'}"
                yield Certificate(expiry, hint, route.endpoint, None if expiry.path else name)

    def _member_facts(self, facts: MemberFacts, leader: str | None) -> MemberFacts:
        _, verdict = self._seen[facts.name]
        follows = leader is not None and leader != facts.name
        trips = self.heartbeats(leader, facts.name).answered[-2:] if leader and follows else ()
        age_ms = (time.monotonic() - verdict.contact_s) * 1e3
        return replace(
            facts,
            is_remote=True,
            verdict=verdict.reason,
            contact_age_ms=round(age_ms, 3) if follows and age_ms < inf else None,
            round_trip_ms=min(ns for _, ns in trips) / 1e6 if len(trips) == 2 else None,
        )

    def _access_reasons(self) -> list[HealthReason]:
        given, login = self.monitor.given(), self.monitor.login
        reasons: list[HealthReason] = []
        name = self._supervisor.config.name
        foreign = "; ".join(route.problem for route in given if isinstance(route.error, Foreign))
        if self._is_blind:
            problems = "; ".join(route.problem for route in given)
            text = f"no member responds, so the state of the cluster is unknown ({problems})"
            reasons.append({"member": None, "code": "unreachable", "text": text})
            if foreign:
                reasons[-1]["hint"] = replaced_hint(name)
        elif foreign:
            hint = "connect again without that endpoint"
            hint += ", with --allow-maintenance" if self.monitor.cluster.allows_maintenance else ""
            reasons.append({"member": None, "code": "unseen", "text": foreign, "hint": hint})
        if login.rejection:
            text = f"cannot log in as {login.user}: {login.rejection}"
            hint = f"supply the new password, then conclave connect {name}"
            reasons.append({"member": None, "code": "unseen", "text": text, "hint": hint})
        return reasons

    def status(self, status: StatusDocument) -> StatusDocument:
        """Add what the members report about themselves, and the endpoints that clients can use."""
        members = [member for member, _ in self._seen.values()]
        working = [route.endpoint for route in self.monitor.responding()]
        own = [each.endpoint for each in members if each.endpoint]
        status["endpoints"] = list(dict.fromkeys([*own, *working]))
        if self._unseen_s is not None:
            status["leader"] = None
        status["connection"] = {
            "cluster_id": f"{self._evidence.cluster_id:x}",
            "maintenance": self.monitor.cluster.allows_maintenance,
        }
        status["state"] = "READY" if status["state"] == "READY" else "DEGRADED"
        if quotas := [quota for each in members if (quota := _quota_bytes(each))]:
            status["settings"]["quota-backend-bytes"] = min(quotas)
        for node in status["nodes"]:
            _add_metrics(node, *self._seen[node["name"]], status["leader"])
        return status


def _database(member: Member) -> Database:
    """If etcd refuses the status, only the metrics have the sizes."""
    if member.status and member.status.dbSize:
        sizes = member.status.dbSize, member.status.dbSizeInUse
    else:
        totals = member.metrics[-1].totals if member.metrics else Totals()
        sizes = totals.database_bytes, totals.in_use_bytes
    return Database(member.name, *sizes, _quota_bytes(member))


def _quota_bytes(member: Member) -> int:
    """The status has the quota since etcd 3.6; 0 = unknown."""
    in_metrics = member.metrics[-1].quota_bytes if member.metrics else 0
    return int(in_metrics or (member.status.dbSizeQuota if member.status else 0))


def _add_metrics(node: NodeDocument, member: Member, verdict: Verdict, leader: str | None) -> None:
    node["reachable"], node["restarts"] = member.responds, member.restarts
    node["uptime_ms"] = node["late_p99_ms"] = None
    if verdict.witness and leader:
        node["role"] = (
            "learner" if member.learner else "leader" if member.name == leader else "follower"
        )
    if not (member.responds and member.metrics):
        return
    first, last = member.metrics[0], member.metrics[-1]
    if last.started_at is not None:
        node["uptime_ms"] = round(max(0.0, time.time() - last.started_at) * 1e3, 3)
    if last.rss_bytes is not None:
        node["rss_bytes"] = int(last.rss_bytes)
    if first is not last and first.cpu_s is not None and last.cpu_s is not None:
        share = (last.cpu_s - first.cpu_s) / (last.asked_s - first.asked_s)
        node["cpu_percent"] = round(100 * share, 1)
