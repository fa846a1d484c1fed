"""Converts etcd's metrics and status to a *status page*, the figures that the supervisor reads for
each node. Pure."""

from __future__ import annotations

import json
import re
from collections.abc import Mapping
from typing import Final, TypeAlias

from conclave.node.metrics.status_page import AlarmFlag, NodeStatus
from conclave.node.proto import rpc
from conclave.node.raft.ready import Role
from conclave.percentile import percentile_bucket

SYNCS: Final = re.compile(rb'^etcd_disk_wal_fsync_\w+_bucket\{()le="([^"]+)"\} (\S+)$', re.M)
ROUND_TRIPS: Final = re.compile(
    rb'^etcd_network_peer_round_trip_\w+_bucket\{To="(\w+)",le="([^"]+)"\} (\S+)$', re.M
)
"""Groups: peer (none for syncs), upper bound in seconds, cumulative count."""
RECEIVED: Final = re.compile(
    rb'^etcd_network_peer_received_bytes_total\{From="([0-9a-f]+)"\} (\d[\d.e+]*)$', re.M
)
STARTED: Final = re.compile(rb"^process_start_time_seconds (\S+)$", re.M)
QUOTA: Final = re.compile(rb"^etcd_server_quota_backend_bytes (\S+)$", re.M)
LEARNER: Final = re.compile(rb"^etcd_server_is_learner (\S+)$", re.M)
REVISION: Final = re.compile(rb"^etcd_debugging_mvcc_current_revision (\S+)$", re.M)

Buckets: TypeAlias = Mapping[float, int]
"""Counts by upper bound in seconds, not cumulative."""


def gauge(text: bytes, pattern: re.Pattern[bytes]) -> float | None:
    """The value of a metric without labels; None = the page does not have it."""
    found = pattern.search(text)
    try:
        return float(found[1]) if found else None
    except ValueError:
        return None


def received_bytes(text: bytes) -> dict[int, float]:
    """The size of all Raft messages from each peer, by its ID."""
    return {int(peer, 16): float(size) for peer, size in RECEIVED.findall(text)}


def buckets(text: bytes, pattern: re.Pattern[bytes]) -> dict[str, dict[float, int]]:
    """The histograms of a metrics page, by peer."""
    found: dict[str, dict[float, int]] = {}
    below: dict[str, int] = {}
    for peer, bound, count in pattern.findall(text):
        name, number = peer.decode(), int(float(count))
        found.setdefault(name, {})[float(bound)] = number - below.get(name, 0)
        below[name] = number
    return found


def since(before: Buckets, now: Buckets) -> dict[float, int]:
    """The counts between two measurements, without empty buckets."""
    grown = {bound: count - before.get(bound, 0) for bound, count in now.items()}
    return {bound: count for bound, count in grown.items() if count > 0}


def percentile_ns(counted: Buckets, share: float) -> int:
    """The middle of the bucket that contains the percentile; 0 = no counts."""
    bounds = sorted(counted)
    bucket = percentile_bucket((counted[bound] for bound in bounds), share)
    return 0 if bucket is None else middle_ns(bounds[bucket], counted)


def middle_ns(bound: float, counted: Buckets) -> int:
    """The middle of a bucket. Each bound is twice the previous one. The last bucket has no bound,
    so its lower one is used."""
    if bound == float("inf"):
        bound = 2 * max((known for known in counted if known != bound), default=0.0)
    return round(bound / 2**0.5 * 1e9)


def alarms_of(answer: rpc.StatusResponse) -> list[str]:
    """The names of the alarms in an answer of Maintenance.Status, such as NOSPACE."""
    return sorted({name for text in answer.errors for name in re.findall(r"alarm:(\w+)", text)})


def status_from_variables(text: bytes, *, learner: bool) -> rpc.StatusResponse | None:
    """The status in the page /debug/vars, which has no alarms; None = the page has no status.

    Source: etcd server/etcdserver/raft.go (the variable "raft.status").
    """
    try:
        raft = json.loads(text)["raft.status"]
        status = rpc.StatusResponse(
            header=rpc.ResponseHeader(member_id=int(raft["id"], 16)),
            leader=int(raft["lead"], 16),
            raftTerm=raft["term"],
            raftIndex=raft["commit"],
            raftAppliedIndex=raft["applied"],
            isLearner=learner,
        )
    except (ValueError, LookupError, TypeError):
        return None
    return status if status.header.member_id else None


def alarms_from_health(text: bytes) -> list[str] | None:
    """The first alarm in the page /health, as `errors` of a status; None = the page is unknown.

    Source: etcd server/etcdserver/api/etcdhttp/health.go (checkAlarms).
    """
    try:
        kind, _, name = json.loads(text)["reason"].partition(" ")
    except (ValueError, LookupError, TypeError, AttributeError):
        return None
    return [f"alarm:{name}"] if kind == "ALARM" else []


def page_of(
    answer: rpc.StatusResponse, *, pid: int, incarnation: int, started_at_ns: int, now_ns: int
) -> NodeStatus:
    """The status page for an answer of Maintenance.Status.

    A candidate is shown as a follower, because etcd does not report the difference.
    """
    own, leader = answer.header.member_id, answer.leader
    raised = [flag for flag in AlarmFlag if any(f":{flag.name}" in text for text in answer.errors)]
    corrupt = any(f"memberID:{own} alarm:CORRUPT" in text for text in answer.errors)
    return NodeStatus(
        pid=pid,
        member_id=own,
        incarnation=incarnation,
        started_at_ns=started_at_ns,
        updated_at_ns=now_ns,
        role=Role.LEADER if own == leader else Role.FOLLOWER,
        term=answer.raftTerm,
        leader=leader,
        is_learner=int(answer.isLearner),
        commit=answer.raftIndex,
        applied=answer.raftAppliedIndex,
        alarms=sum(raised),
        corrupt=int(corrupt),
        revision=answer.header.revision,
    )
