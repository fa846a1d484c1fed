"""The verdict on each member of a connected cluster, as the input of its health."""

from __future__ import annotations

import time
from collections.abc import Mapping
from dataclasses import replace
from itertools import combinations
from math import inf

import msgspec

from conclave.cluster.engine.comparer import Comparer
from conclave.cluster.engine.external import latency
from conclave.cluster.engine.external.certificates import Certificates
from conclave.cluster.engine.external.description import ExternalCluster, ExternalMember
from conclave.cluster.engine.external.evidence import NEVER, PolledMember
from conclave.cluster.engine.external.links import links
from conclave.cluster.engine.external.monitor import Monitor
from conclave.cluster.engine.external.route import Foreign
from conclave.cluster.engine.external.verdict import (
    Verdict,
    is_blind,
    recent_members,
    since,
    verdict_of,
)
from conclave.cluster.model.document import HealthReason
from conclave.cluster.model.errors import NoSuchNode
from conclave.cluster.model.external import data_loss_hint, new_password_hint, replaced_hint
from conclave.cluster.model.hints import Hint, command, then
from conclave.cluster.model.quorum import quorum_of
from conclave.cluster.observe.agreement import ALONE, Difference
from conclave.cluster.observe.observation import Alarm
from conclave.cluster.supervisor.health import ClusterFacts, MemberFacts
from conclave.cluster.supervisor.health_warnings import Database, Outlook, expired
from conclave.cluster.supervisor.heartbeats import Heartbeats
from conclave.cluster.supervisor.supervisor import Supervisor
from conclave.cluster.supervisor.table import Node


class View:
    """Implements `health_monitor.RemoteView`. Only `judge` changes the verdicts, so that they agree
    with the supervisor's table between two calls."""

    def __init__(self, monitor: Monitor, name: str, *, has_name: bool = True) -> None:
        """
        Args:
            name: that of the cluster, for hints.
            has_name: False for a single look. Its first member may be a forced one, so it reports
                no change of the history.
        """
        self._has_name = has_name
        self.monitor = monitor
        self.certificates = Certificates(monitor)
        self._name = name
        self._evidence = monitor.evidence
        self.seen: dict[str, tuple[PolledMember, Verdict]] = {}
        """Each member with its verdict, in the order of their names."""
        self.is_blind = True
        """Whether no member responds."""
        self.judged_s = NEVER

    def member(self, name: str) -> PolledMember:
        """Raises `NoSuchNode` if it has left the cluster."""
        if name not in self.seen:
            raise NoSuchNode(f"{name} has been removed", hint=command("status"))
        return self.seen[name][0]

    def description(self) -> ExternalCluster:
        """The cluster with its present members."""
        members = tuple(
            ExternalMember(
                **{name: getattr(each, name) for name in ExternalMember.__struct_fields__}
            )
            for each, _ in self.seen.values()
        )
        cluster, cluster_id = self.monitor.cluster, self._evidence.cluster_id
        moved = {e.name: e.peer_url for e in members if e.name in cluster.peer_urls and e.peer_url}
        return msgspec.structs.replace(
            cluster, cluster_id=cluster_id, members=members, peer_urls=cluster.peer_urls | moved
        )

    def judge(self, now_s: float, asked_s: float) -> None:
        """Renew the verdicts. Contact before `asked_s` does not make a member healthy."""
        evidence = self._evidence
        self.seen = {
            each.name: (each, since(each, verdict_of(each, evidence, now_s), asked_s))
            for each in sorted(evidence.members.values(), key=lambda each: each.name)
        }
        self.is_blind, self.judged_s = is_blind(evidence, now_s), now_s

    def comparer(self, supervisor: Supervisor) -> Comparer:
        """Create the part that compares the members."""

        def take(differing: Mapping[int, Difference]) -> None:
            estranged = (member for member, each in differing.items() if not each.is_of_data)
            self._evidence.estranged = frozenset(estranged)

        monitor = self.monitor
        return Comparer(supervisor, monitor.tls, monitor.login, self._compared_at, take)

    def _compared_at(self, node: Node) -> str:
        member, _ = self.seen[node.name]
        return member.endpoint if member.responds else self._foreign_at(node.name)

    def _foreign_at(self, name: str) -> str:
        """The endpoint of a silent member at which another cluster responds; "" = there is none.

        A member that its peers hear is not the etcd of another cluster at its address.
        """
        member, verdict = self.seen[name]
        is_missing = verdict.reason is not None and not verdict.is_pending
        return self.monitor.foreign_endpoint(member) if is_missing else ""

    def heartbeats(self, leader: str, name: str) -> Heartbeats:
        member, verdict = self.seen[name]
        return Heartbeats() if verdict.reason else latency.heartbeats(member, self.member(leader))

    def complete(self, facts: ClusterFacts) -> ClusterFacts:
        """Add what the members' own reports do not show."""
        known = links(self._evidence, self.judged_s)
        pairs = combinations((each.name for each in facts.members), 2)
        ages_ms = {p: 0.0 if known[frozenset(p)] else inf for p in pairs if frozenset(p) in known}
        return replace(
            facts,
            members=[self._member_facts(each, facts.leader) for each in facts.members],
            link_ages_ms=ages_ms,
            access=[*self._access_reasons(), *expired(self.certificates.in_use(), time.time())],
            history=self._history_reasons(),
            not_seen=[
                *(
                    f"{name} itself ({member.error}); {verdict.witness}"
                    for name, (member, verdict) in self.seen.items()
                    if verdict.witness
                ),
                *facts.not_seen,
            ],
        )

    def outlook(self, outlook: Outlook) -> Outlook:
        """Add the databases and the certificates. The members' disks cannot be seen."""
        recent = recent_members(self._evidence, time.monotonic())
        return replace(
            outlook,
            databases=[database_of(each) for each in recent],
            certificates=self.certificates.in_use(),
            allows_maintenance=self.monitor.cluster.allows_maintenance,
            endpoints=self.monitor.cluster.endpoints,
            has_name=self._has_name,
        )

    def _member_facts(self, facts: MemberFacts, leader: str | None) -> MemberFacts:
        member, verdict = self.seen[facts.name]
        reports = (each.observation for each in recent_members(self._evidence, self.judged_s))
        alarms = {alarm for each in reports if each for alarm in each.alarms or ()}
        follows = leader is not None and leader != facts.name
        trips = self.heartbeats(leader, facts.name).answered[-2:] if leader and follows else ()
        age_ms = (time.monotonic() - verdict.contact_s) * 1e3
        # While the others have a leader, their comparison tells more.
        is_alone = member.responds and member.is_alone and leader in (None, facts.name)
        return replace(
            facts,
            is_remote=True,
            corrupt=Alarm("CORRUPT", member.id) in alarms,
            verdict=("foreign", ALONE) if is_alone else verdict.reason,
            is_apart=not member.responds and bool(self._foreign_at(facts.name)),
            contact_age_ms=round(age_ms, 3) if follows and age_ms < inf else None,
            round_trip_ms=min(ns for _, ns in trips) / 1e6 if len(trips) == 2 else None,
        )

    @property
    def is_history_in_doubt(self) -> bool:
        return self._has_name and self.monitor.history.is_in_doubt(self.judged_s)

    def _history_reasons(self) -> list[HealthReason]:
        if self._has_name and (change := self.monitor.history.record.change):
            text = f"acknowledged writes may be lost: {change}"
            hint = str(self._history_hint().on(self._name))
            return [{"member": None, "code": "history-changed", "text": text, "hint": hint}]
        if self.is_history_in_doubt:
            text = "the members have not yet shown that they continue the cluster's history"
            return [{"member": None, "code": "unseen", "text": text}]
        return []

    def _history_hint(self) -> Hint:
        cluster, history = self.monitor.cluster, self.monitor.history
        can_restore = cluster.allows_maintenance and bool(cluster.target_file)
        hint = data_loss_hint(self._name, can_restore=can_restore)
        voters = len(history.record.voters)
        for name, (member, _) in self.seen.items():
            if not history.has_seceded(member.id):
                continue
            if voters - 1 < quorum_of(voters):
                steps = then(f"stop {name}", command("recover"))
            else:
                steps = Hint(f"stop {name}, start them, and replace it")
            hint = Hint(hint, "; or keep the others' data: ", steps)
        return hint

    def _access_reasons(self) -> list[HealthReason]:
        given, login = self.monitor.given(), self.monitor.login
        reasons: list[HealthReason] = []
        name = self._name
        foreign = "; ".join(route.problem for route in given if isinstance(route.error, Foreign))
        if self.is_blind:
            others = [r for r in self.monitor.routes.values() if isinstance(r.error, Foreign)]
            problems = "; ".join(route.problem for route in dict.fromkeys([*given, *others]))
            text = f"no member responds, so the state of the cluster is unknown ({problems})"
            reasons.append({"member": None, "code": "unreachable", "text": text})
            if others:
                reasons[-1]["hint"] = str(replaced_hint(name))
        elif foreign and not self._evidence.estranged:
            hint = "connect again without that endpoint"
            hint += ", with --allow-maintenance" if self.monitor.cluster.allows_maintenance else ""
            reasons.append({"member": None, "code": "unseen", "text": foreign, "hint": hint})
        if login.rejection:
            text = f"cannot log in as {login.user}: {login.rejection}"
            hint = str(new_password_hint(name))
            reasons.append({"member": None, "code": "unseen", "text": text, "hint": hint})
        return reasons


def database_of(member: PolledMember) -> Database:
    """If etcd refuses the status, only the metrics have the sizes."""
    sources = (member.observation, member.metrics[-1] if member.metrics else None)
    sizes = ((e.database_bytes, e.in_use_bytes) for e in sources if e and e.database_bytes)
    return Database(member.name, *next(sizes, (0, 0)), quota_bytes(member))


def quota_bytes(member: PolledMember) -> int:
    """0 = unknown."""
    in_metrics = member.metrics[-1].quota_bytes if member.metrics else 0
    return in_metrics or (member.observation.quota_bytes if member.observation else 0)
