"""Status documents of a healthy three-node cluster, for tests that read or serve them."""

from __future__ import annotations

from itertools import combinations
from typing import Any

from conclave.cluster.model.document import (
    STATUS_SCHEMA,
    HealthDocument,
    NodeDocument,
    StatusDocument,
)
from conclave.cluster.model.state import State
from conclave.cluster.supervisor.health import ClusterFacts, Limits, MemberFacts, judge


def node_document(name: str, **facts: Any) -> NodeDocument:
    healthy: NodeDocument = {
        "name": name,
        "id": "8e9e05c52164694d",
        "role": "follower",
        "state": "running",
        "health": "healthy",
        "pid": 24112,
        "uptime_ms": 252_000.0,
        "restarts": 0,
        "applied": 18204,
        "commit": 18204,
        "lag": 0,
        "term": 7,
        "leader": "n2",
        "hb_age_ms": 8.2,
        "hb_rtt": {
            "p50_ms": 0.21,
            "p99_ms": 0.9,
            "max_ms": 2.0,
            "period_ms": 2000.0,
            "unanswered_ratio": 0.0,
        },
        "fsync_p99_ms": 1.8,
        "disk_stalled_ms": None,
        "write_p50_ms": 2.1,
        "write_p99_ms": 4.7,
        "database_bytes": 20_480,
        "in_use_bytes": 16_384,
        "quota_bytes": 2 << 30,
        "version": "3.7.1",
        "late_p99_ms": 0.6,
        "cpu_percent": 2.2,
        "rss_bytes": 61 << 20,
        "client": "127.0.0.1:2379",
        "faults": [],
        "age_ms": 12.0,
        "exit": None,
        "hint": "",
    }
    return {**healthy, **facts}  # type: ignore[typeddict-item]


def member_facts(name: str, **facts: Any) -> MemberFacts:
    """A member that is well, and follows n2."""
    well = {"process": State.RUNNING, "report_age_ms": 12.0, "follows": "n2", "contact_age_ms": 8.2}
    return MemberFacts(name=name, **(well | facts))


def health_document(size: int = 3, /, **facts: Any) -> HealthDocument:
    """The verdict on n1, n2 (leader), … with some facts replaced: `n3={"corrupt": True}`."""
    names = [f"n{number}" for number in range(1, size + 1)]
    members = [member_facts(name, **facts.pop(name, {})) for name in names]
    cluster = {"name": "default", "leader": "n2", "leader_committed": True, "members": members}
    links = {"link_ages_ms": dict.fromkeys(combinations(names, 2), 400.0)}
    return judge(ClusterFacts(**(cluster | links | facts)), Limits(election_ms=500))


def status_document(*nodes: NodeDocument, **facts: Any) -> StatusDocument:
    """A ready cluster of these nodes, or of n1, n2 (leader), n3, with some facts replaced."""
    chosen = list(nodes) or [
        node_document("n1"),
        node_document("n2", role="leader", client="127.0.0.1:22379"),
        node_document("n3", client="127.0.0.1:32379"),
    ]
    ready: StatusDocument = {
        "schema": STATUS_SCHEMA,
        "groups": [],
        "operation": None,
        "causes": [],
        "engine": "conclave",
        "cluster": "default",
        "state": "READY",
        "health": health_document(),
        "leader": "n2",
        "term": 7,
        "commit": 18204,
        "quorum": {"needed": 2, "up": len(chosen), "voters": len(chosen)},
        "leaderless_ms": 310.0,
        "elections": 2,
        "uptime_ms": 252_000.0,
        "supervisor": {"pid": 100, "loop_lag_ms": 0.2, "zygote_pid": 101, "installation": ""},
        "endpoints": [node["client"] for node in chosen],
        "reach": None,
        "tls": None,
        "directory": "/tmp/data/default",
        "settings": {"quota-backend-bytes": 0},
        "nodes": chosen,
        "external_members": [],
        "services": [],
        "links": [],
        "faults": [],
        "fault_hits": 0,
    }
    return {**ready, **facts}  # type: ignore[typeddict-item]
