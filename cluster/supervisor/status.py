"""Builds the status document, which `conclave status` shows, from the supervisor's state.

Nothing is cached and no node is asked. Each node writes its figures to shared memory, its *status
page*. So a paused or dead node causes no timeout, and shows its last figures with their age.
"""

from __future__ import annotations

import os
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from math import inf

from conclave.cluster.host.installation import OWN
from conclave.cluster.model.document import (
    LEADER_SCHEMA,
    STATUS_SCHEMA,
    HealthDocument,
    HealthState,
    LeaderDocument,
    LinkDocument,
    NodeDocument,
    ReachDocument,
    RoundTrip,
    ServiceDocument,
    StatusDocument,
    TlsDocument,
)
from conclave.cluster.model.hints import Hint
from conclave.cluster.model.state import DOWN, State
from conclave.cluster.process.restart_policy import ExitClass
from conclave.cluster.process.usage import NOTHING, Usage
from conclave.cluster.repair.plan.choice import next_steps
from conclave.cluster.repair.plan.hints import hint_of
from conclave.cluster.settings.config import ClusterConfig, ClusterPaths
from conclave.cluster.settings.engine_defaults import chosen_limits
from conclave.cluster.supervisor.health import disk_stalled_ms
from conclave.cluster.supervisor.situation import step_of
from conclave.cluster.supervisor.supervisor import Supervisor
from conclave.cluster.supervisor.table import Node
from conclave.node.metrics.status_page import PERIOD_NS, AlarmFlag, LinkFigures, ReportedStatus
from conclave.node.options.settings import SETTINGS, flag_of
from conclave.node.raft.ready import Role

ROLES: dict[int, str] = {
    Role.FOLLOWER: "follower",
    Role.PRE_CANDIDATE: "candidate",
    Role.CANDIDATE: "candidate",
    Role.LEADER: "leader",
}
STATE_WORDS = ("READY", "DEGRADED", "STARTING", "DOWN")


@dataclass(frozen=True, slots=True)
class NodeReading:
    """One node's status page at one moment."""

    node: Node
    status: ReportedStatus | None
    links: list[LinkFigures]
    usage: Usage


def read_node(node: Node, now_ns: int, usage: Usage) -> NodeReading:
    links = [link for link in node.page.links(now_ns) if link.has_heartbeats]
    return NodeReading(node, node.page.status(), links, usage)


def status_document(
    supervisor: Supervisor,
    paths: ClusterPaths,
    zygote_pid: int | None,
    usage: Mapping[str, Usage],
    now_ns: int,
    tls: TlsDocument | None = None,
    services: Sequence[ServiceDocument] = (),
    reach: ReachDocument | None = None,
) -> StatusDocument:
    """The status of the whole cluster. The daemon fills in `groups`, `operation` and `causes`.

    Args:
        usage: processor and memory use by node name.
        now_ns: monotonic clock, as in the pages.
        tls: certificate files for clients; None = TLS is off.
    """
    nodes = supervisor.nodes
    readings = [read_node(node, now_ns, usage.get(node.name, NOTHING)) for node in nodes]
    now_ms = supervisor.events.now_ms()
    leadership = supervisor.readiness.leadership
    health = supervisor.health.look()
    states = {member["name"]: member["state"] for member in health["members"]}
    links = _links(supervisor, readings, health)
    commit = max((reading.status.commit for reading in readings if reading.status), default=0)
    faults = supervisor.faults.documents()
    external_up = nodes.external_members_up()
    return {
        "schema": STATUS_SCHEMA,
        "cluster": supervisor.config.name,
        "engine": supervisor.config.engine,
        "state": state_word(supervisor, health),
        "health": health,
        "leader": leadership.leader,
        "term": max(
            [leadership.term, *(reading.status.term for reading in readings if reading.status)]
        ),
        "commit": commit,
        "quorum": {
            "needed": nodes.quorum_needed,
            "up": nodes.voters_up,
            "voters": nodes.voters,
        },
        "leaderless_ms": round(leadership.leaderless_ms(now_ms), 3),
        "elections": leadership.elections,
        "uptime_ms": round(now_ms, 3),
        "supervisor": {
            "pid": os.getpid(),
            "loop_lag_ms": round(supervisor.loop_lag_ms, 3),
            "zygote_pid": zygote_pid,
            "installation": OWN.change(),
        },
        "endpoints": [node.endpoint for node in nodes],
        "reach": reach,
        "tls": tls,
        "directory": str(paths.data),
        "settings": settings_of(supervisor.config),
        "nodes": [
            _node(supervisor, each, states[each.node.name], commit, links, now_ns)
            for each in readings
        ],
        "external_members": [
            {"id": f"{member:x}", "learner": learner, "up": member in external_up}
            for member, learner in sorted(nodes.external_members.items())
        ],
        "services": list(services),
        "groups": [],
        "links": links,
        "faults": faults,
        "fault_hits": supervisor.faults.hits(faults),
        "operation": None,
        "causes": [],
    }


def leader_document(supervisor: Supervisor, status: StatusDocument) -> LeaderDocument:
    """The present leader. `status` has the endpoints for clients, which may be a proxy's."""
    leadership, election = supervisor.readiness.leadership, supervisor.readiness.election
    assert leadership.leader is not None
    endpoints = {node["name"]: node["client"] for node in status["nodes"]}
    return {
        "schema": LEADER_SCHEMA,
        "cluster": supervisor.config.name,
        "name": leadership.leader,
        "term": leadership.term,
        "endpoint": endpoints.get(leadership.leader),
        "since": election["ts"],
        "duration_ms": round(supervisor.events.now_ms() - election["t_ms"], 3),
    }


def settings_of(config: ClusterConfig) -> dict[str, int | str]:
    """Return the cluster's settings under the names of etcd's flags, defaults included.

    A real etcd has its own defaults, so only the chosen limits are listed for it. The flags of
    a target, a cluster that others run, are not known.
    """
    if not config.capabilities.runs_members:
        return {"leader-loss": config.leader_loss}
    names = list(SETTINGS)
    if config.engine == "etcd":
        names = chosen_limits(config)
    limits = {flag_of(name): getattr(config, name) for name in names}
    return {
        "heartbeat-interval": config.tick_ms * config.heartbeat_ticks,
        "election-timeout": config.tick_ms * config.election_ticks,
        "leader-loss": config.leader_loss,
        **({} if config.engine == "etcd" else {"transport": config.transport}),
        **limits,
    }


def state_word(supervisor: Supervisor, health: HealthDocument) -> str:
    """The value of `StatusDocument.state`. DEGRADED means unavailable."""
    if supervisor.health.ready(health):
        return "READY"
    if all(node.state in DOWN for node in supervisor.nodes):
        return "DOWN"
    return "DEGRADED" if supervisor.readiness.was_ready else "STARTING"


def _node(
    supervisor: Supervisor,
    reading: NodeReading,
    health: HealthState,
    commit: int,
    links: list[LinkDocument],
    now_ns: int,
) -> NodeDocument:
    node, page = reading.node, reading.status
    role = role_word(node, page)
    now_ms = supervisor.events.now_ms()
    disk_wait_ms = page.disk_wait_ns / 1e6 if page and node.state is State.RUNNING else 0.0
    database = supervisor.health.database_of(node)
    if page and node.name == supervisor.readiness.leadership.leader:
        commit = page.commit  # a follower's is higher only because its page is newer
    return {
        "name": node.name,
        "id": f"{node.member_id:x}",
        "role": role,
        "state": node.state.value,
        "health": health,
        "pid": node.pid,
        "uptime_ms": round(now_ms - node.started_ms, 3) if node.live else None,
        "restarts": node.restarts,
        "applied": page.applied if page else None,
        "commit": page.commit if page else None,
        "lag": max(0, commit - page.applied) if page else None,
        "term": page.term if page else None,
        "leader": _name(supervisor, page.leader) if page and page.leader else None,
        "hb_age_ms": None if role == "leader" or not node.live else _heartbeat_age_ms(reading),
        "hb_rtt": _round_trip(supervisor.readiness.leadership.leader, node.name, links),
        "fsync_p99_ms": _milliseconds(page.sync_p99_ns) if page else None,
        "disk_stalled_ms": _rounded(disk_stalled_ms(disk_wait_ms, supervisor.health.limits)),
        "write_p50_ms": _milliseconds(page.write_p50_ns) if page else None,
        "write_p99_ms": _milliseconds(page.write_p99_ns) if page else None,
        "late_p99_ms": round(page.loop_lateness_p99_ns / 1e6, 3) if page else None,
        "cpu_percent": reading.usage.cpu_percent,
        "rss_bytes": reading.usage.rss_bytes,
        "database_bytes": database.total_bytes or None,
        "in_use_bytes": database.in_use_bytes or None,
        "quota_bytes": database.quota_bytes or None,
        "version": node.version or None,
        "client": node.endpoint,
        "faults": _faults(node, page),
        "age_ms": _rounded((now_ns - page.updated_at_ns) / 1e6) if page else None,
        "exit": node.exit,
        "hint": str(next_command(supervisor, node)),
    }


def next_command(supervisor: Supervisor, node: Node) -> Hint:
    """The next command for a node that has ended, unless by a command; empty = none is known."""
    if node.state not in (State.STARTING, State.EXITED, State.FAILED):
        return Hint()
    now = supervisor.health.situation()
    step = step_of(node.name, next_steps(now))
    if step is None or (step.action == "start" and step.is_intended and not step.advice):
        return Hint()
    return hint_of(step, now).on(supervisor.config.name)


def recovery_hint(supervisor: Supervisor) -> Hint:
    """The next command if too few voters can start to replace the others; else empty."""
    now = supervisor.health.members_situation()
    step = step_of(None, next_steps(now))
    return hint_of(step, now).on(supervisor.config.name) if step else Hint()


def _quarantined(node: Node) -> bool:
    return node.exit is not None and node.exit["reason"] == ExitClass.QUARANTINE.value


def role_word(node: Node, page: ReportedStatus | None) -> str:
    """Return the role that the node reported last, while its process exists.

    "learner" comes from the supervisor's table, because other members may report a promotion
    before the node itself has applied it.
    """
    if page is None or node.state in DOWN:
        return "unknown"
    if node.learner:
        return "learner"
    return ROLES.get(page.role, "unknown")  # the page may be corrupt


def _heartbeat_age_ms(reading: NodeReading) -> float | None:
    """Time since the last heartbeat of the node's leader, or of any peer if it has no leader."""
    leader = reading.status.leader if reading.status else 0
    ages = [
        link.age_ms
        for link in reading.links
        if link.age_ms is not None and (not leader or link.peer == leader)
    ]
    return _rounded(min(ages, default=None))


def _round_trip(leader: str | None, name: str, links: list[LinkDocument]) -> RoundTrip:
    """A follower's round trip as its leader measures it; for the leader, the worst of its links."""
    rows = [
        link for link in links if link["from"] == leader and (link["to"] == name or name == leader)
    ]
    ratios = [ratio for row in rows if (ratio := row["unanswered_ratio"]) is not None]
    return {
        "p50_ms": max((row["p50_ms"] for row in rows if row["p50_ms"] is not None), default=None),
        "p99_ms": max((row["p99_ms"] for row in rows if row["p99_ms"] is not None), default=None),
        "max_ms": max((row["max_ms"] for row in rows if row["max_ms"] is not None), default=None),
        "period_ms": max((row["period_ms"] for row in rows), default=PERIOD_NS / 1e6),
        "unanswered_ratio": max(ratios, default=None),
    }


def _name(supervisor: Supervisor, member: int) -> str:
    """The name of a node, or the ID of a member without one."""
    return supervisor.nodes.name_of(member) or f"{member:x}"


def _links(
    supervisor: Supervisor, readings: list[NodeReading], health: HealthDocument
) -> list[LinkDocument]:
    """The links. Those of an unavailable or removed member have no round trips, unless only its
    disk has stalled: heartbeats do not need the disk."""
    stalled = {reason["member"] for reason in health["reasons"] if reason["code"] == "stalled"}
    contact_ms = supervisor.health.limits.contact_ms
    present = {
        member["name"]
        for member in health["members"]
        if member["state"] != "unavailable"
        or (member["name"] in stalled and (member["contact_age_ms"] or inf) <= contact_ms)
    }

    def document(sender: str, link: LinkFigures) -> LinkDocument:
        to = _name(supervisor, link.peer)
        shown = sender in present and to in present
        return {
            "from": sender,
            "to": to,
            "p50_ms": _rounded(link.p50_ms) if shown else None,
            "p99_ms": _rounded(link.p99_ms) if shown else None,
            "max_ms": _rounded(link.max_ms) if shown else None,
            "period_ms": link.period_ms,
            "age_ms": _rounded(link.age_ms),
            "count": link.count,
            "unanswered_ratio": None,
        }

    links = [document(reading.node.name, link) for reading in readings for link in reading.links]
    leader = supervisor.readiness.leadership.leader
    if supervisor.config.engine == "etcd" and leader is not None:
        is_probed = not supervisor.config.capabilities.runs_members
        links = _with_reversed_links(leader, links, is_probed=is_probed)
    heartbeats = supervisor.health.heartbeats()
    for link in links:
        found = heartbeats.get((link["from"], link["to"]))
        link["unanswered_ratio"] = _rounded(found.unanswered_ratio) if found else None
    return links


def _with_reversed_links(
    leader: str, links: list[LinkDocument], *, is_probed: bool
) -> list[LinkDocument]:
    """Add the links from the leader of real etcds, which are measured at the followers.

    They replace the links that remain from the leader's time as a follower. If `is_probed`, the
    leader has current ones, from the probes that an external etcd reports.
    """
    by_ends = {(link["from"], link["to"]): link for link in links}
    for link in links:
        ends = leader, link["from"]
        if link["to"] == leader and not (is_probed and ends in by_ends):
            by_ends[ends] = {**link, "from": leader, "to": link["from"]}
    return list(by_ends.values())


def _faults(node: Node, page: ReportedStatus | None) -> list[str]:
    faults = ["pause"] if node.state is State.PAUSED else []
    # A quarantined node does not run, so its page cannot show this.
    if _quarantined(node):
        faults.append("quarantine")
    if page is not None and page.corrupt:
        faults.append("corrupt")
    if page is not None and page.alarms:
        faults.append("alarm")
    if page is not None and page.alarms & AlarmFlag.NOSPACE:
        faults.append("nospace")
    return faults


def _milliseconds(nanoseconds: int) -> float | None:
    return round(nanoseconds / 1e6, 3) if nanoseconds else None


def _rounded(value: float | None) -> float | None:
    return None if value is None else round(value, 3)
