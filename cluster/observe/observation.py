"""What a member says about itself and about its cluster, as values. Pure.

Times are seconds of the monotonic clock.
"""

from __future__ import annotations

import json
import re
from dataclasses import dataclass
from typing import Final, NamedTuple

from conclave.node.proto import rpc

ALARM: Final = re.compile(r"(?:memberID:(\d+)\s+)?alarm:(\w+)")
"""An alarm among the errors of a status, such as "memberID:7 alarm:NOSPACE"."""


class Alarm(NamedTuple):
    name: str
    """Such as NOSPACE."""
    member_id: int = 0
    """The member that has raised it; 0 = unknown."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Observation:
    """The state of one member at one moment. It needs no quorum, so it may be that of a member
    that is cut off. 0 and "" = none, or unknown."""

    member_id: int
    asked_s: float = 0.0
    """When the request was sent. The state is not older."""
    duration_s: float = 0.0
    """How long the response took."""
    cluster_id: int = 0
    version: str = ""
    is_learner: bool = False
    leader: int = 0
    """The ID of the member that it regards as the leader."""
    term: int = 0
    commit: int = 0
    applied: int = 0
    """After a snapshot from the leader, etcd reports its old applied index until the next entry."""
    revision: int = 0
    database_bytes: int = 0
    in_use_bytes: int = 0
    quota_bytes: int = 0
    """The status has it since etcd 3.6. Before that, only the metrics have it."""
    alarms: tuple[Alarm, ...] | None = ()
    """Those of the whole cluster; None = unknown, which requires a `refusal`."""
    refusal: str = ""
    """The error with which the member has refused its status; "" = it has not. If it has, the
    cluster ID, version, revision and sizes are unknown, and so is any alarm but the first."""

    @property
    def leads(self) -> bool:
        return self.leader == self.member_id

    @property
    def alarm_names(self) -> list[str]:
        return sorted({each.name for each in self.alarms or ()})


class ListedMember(NamedTuple):
    id: int
    name: str = ""
    """"" = it has never started."""
    is_learner: bool = False
    client_urls: tuple[str, ...] = ()
    peer_urls: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class MemberList:
    """The members of a cluster, as one of them knows them."""

    member_id: int
    """The member that has responded."""
    cluster_id: int
    """0 = a gRPC proxy has responded, which lists itself."""
    term: int
    members: tuple[ListedMember, ...]
    ended_s: float
    """When the response has arrived."""


def from_status(status: rpc.StatusResponse, asked_s: float, duration_s: float) -> Observation:
    """The observation in a response of Maintenance.Status."""
    alarms = (found for text in status.errors for found in ALARM.findall(text))
    return Observation(
        member_id=status.header.member_id,
        asked_s=asked_s,
        duration_s=duration_s,
        cluster_id=status.header.cluster_id,
        version=status.version,
        is_learner=status.isLearner,
        leader=status.leader,
        term=status.raftTerm,
        commit=status.raftIndex,
        applied=status.raftAppliedIndex,
        revision=status.header.revision,
        database_bytes=status.dbSize,
        in_use_bytes=status.dbSizeInUse,
        quota_bytes=max(0, status.dbSizeQuota),
        alarms=tuple(Alarm(name, int(member or 0)) for member, name in alarms),
    )


def from_variables(page: bytes, asked_s: float, duration_s: float) -> Observation | None:
    """The observation in the page /debug/vars, which has only Raft's state; None = it has none.

    Source: etcd server/etcdserver/raft.go (the variable "raft.status").
    """
    try:
        raft = json.loads(page)["raft.status"]
        status = rpc.StatusResponse(  # it checks the types and ranges of the numbers
            header=rpc.ResponseHeader(member_id=int(raft["id"], 16)),
            leader=int(raft["lead"], 16),
            raftTerm=raft["term"],
            raftIndex=raft["commit"],
            raftAppliedIndex=raft["applied"],
        )
    except (ValueError, LookupError, TypeError):
        return None
    return from_status(status, asked_s, duration_s) if status.header.member_id else None


def alarms_in_health(page: bytes) -> tuple[Alarm, ...] | None:
    """The first alarm in the page /health; None = the page has another form.

    Source: etcd server/etcdserver/api/etcdhttp/health.go (checkAlarms).
    """
    try:
        kind, _, name = json.loads(page)["reason"].partition(" ")
    except (ValueError, LookupError, TypeError, AttributeError):
        return None
    return (Alarm(name),) if kind == "ALARM" else ()


def from_member_list(response: rpc.MemberListResponse, ended_s: float) -> MemberList:
    """The list in a response of Cluster.MemberList."""
    return MemberList(
        member_id=response.header.member_id,
        cluster_id=response.header.cluster_id,
        term=response.header.raft_term,
        members=tuple(
            ListedMember(
                each.ID, each.name, each.isLearner, tuple(each.clientURLs), tuple(each.peerURLs)
            )
            for each in response.members
        ),
        ended_s=ended_s,
    )
