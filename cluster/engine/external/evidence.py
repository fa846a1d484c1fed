"""What the responses of an external etcd have shown about each member. No I/O.

Each response counts for the member whose ID it has, not for its endpoint, because a tunnel or a
load balancer can lead anywhere. Times are seconds of the monotonic clock.
"""

from __future__ import annotations

import re
from collections import deque
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from math import inf
from typing import Final, NamedTuple

from conclave.cluster.engine.external.description import ExternalCluster, endpoint_of
from conclave.cluster.engine.figures import Buckets
from conclave.cluster.engine.totals import Lateness
from conclave.cluster.model.selector import WORDS
from conclave.node.metrics.totals import Totals
from conclave.node.proto import rpc

USABLE_NAME: Final = re.compile(r"[A-Za-z0-9][\w.-]{0,99}", re.ASCII)
NEVER: Final = -inf
STATUSES_MAX: Final = 10
"""After so many slow responses, the delay counts as that of the supervisor's link."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Metrics:
    """One reading of a member's /metrics. The keys of the mappings are IDs of its peers."""

    asked_s: float
    endpoint: str = ""
    has_leader: bool = True
    is_leader: bool = False
    leader_changes: float = 0.0
    active_peers: frozenset[int] = frozenset()
    """Those whose connection is open. They may be paused or cut off."""
    sent_bytes: Mapping[int, float] = field(default_factory=dict)
    received_bytes: Mapping[int, float] = field(default_factory=dict)
    probes: Mapping[int, tuple[float, float]] = field(default_factory=dict)
    """The sum in seconds and the number of etcd's own round trips. It adds some every 30 s."""
    syncs: Buckets = field(default_factory=dict)
    started_at: float | None = None
    """Seconds since the epoch, by the member's clock."""
    cpu_s: float | None = None
    rss_bytes: float | None = None
    quota_bytes: float | None = None
    totals: Totals = field(default_factory=Totals)


class Read(NamedTuple):
    """A linearizable read that a member has served. A majority has confirmed its leader."""

    sent_s: float
    ended_s: float
    leader: int
    wait_s: float
    """Its duration without the way to the supervisor."""
    commit: int = 0
    """The member has applied at least the entries up to this index."""


@dataclass(slots=True, kw_only=True, eq=False)
class Member:
    id: int
    name: str
    learner: bool = False
    has_started: bool = True
    advertised: tuple[str, ...] = ()
    endpoint: str = ""
    """Where it has responded last; "" = nowhere, or another member responds there now."""
    responds: bool = False
    """An endpoint that leads only to this member responds now."""
    changed_s: float = 0.0
    """When `responds` has changed."""
    delay_s: float = 0.0
    """A high estimate of the round trip between it and the supervisor."""
    fastest_s: float = 0.0
    """A low estimate of it."""
    error: str = ""
    """Why it does not respond."""
    is_port_closed: bool = False
    refusal: str = ""
    """The error that keeps the supervisor from seeing its alarms."""
    status: rpc.StatusResponse | None = None
    status_s: float = NEVER
    """When the request for that status was sent."""
    reads: deque[Read] = field(default_factory=lambda: deque(maxlen=8))
    metrics: deque[Metrics] = field(default_factory=lambda: deque(maxlen=4))
    """The last readings of its present process."""
    scraped_s: float = NEVER
    probes_s: dict[int, float] = field(default_factory=dict)
    """etcd's latest own round trip to each peer."""
    sync_p99_ns: int = 0
    restarts: int = 0
    lateness: Lateness = field(default_factory=lambda: Lateness(STATUSES_MAX))


class Evidence:
    """The members of one cluster."""

    def __init__(self, cluster: ExternalCluster, now_s: float) -> None:
        self.cluster_id = cluster.cluster_id
        self.members = {
            each.id: Member(
                id=each.id,
                name=each.name,
                learner=each.learner,
                endpoint=each.endpoint,
                changed_s=now_s,
            )
            for each in cluster.members
        }
        self.leader = 0
        """The last leader that a majority has confirmed."""
        self.term = 0
        self.elected_s = NEVER
        """When it was first confirmed as the successor of another leader."""
        self.confirmed_s = NEVER
        """When the last read that has confirmed it was sent."""
        self.is_balanced = False
        """Whether a load balancer chooses a member for each request."""
        self._listed_s = NEVER

    def take_read(self, member: Member, read: Read, term: int) -> None:
        member.reads.append(read)
        if read.leader in self.members and read.sent_s >= self.confirmed_s:
            if self.leader not in (0, read.leader):
                self.elected_s = read.sent_s
            self.leader, self.term, self.confirmed_s = read.leader, term, read.sent_s

    def take_members(self, listed: Sequence[rpc.Member], sent_s: float, now_s: float) -> None:
        """Follow a member list, unless it may be older than the last change."""
        if sent_s < self._listed_s:
            return
        before = {(each.id, each.learner) for each in self.members.values()}
        if before != {(each.ID, each.isLearner) for each in listed}:
            self._listed_s = now_s
        self.members = {
            each.ID: self.members.get(each.ID)
            or Member(id=each.ID, name=f"{each.ID:x}", changed_s=now_s)
            for each in listed
        }
        for each in listed:
            member = self.members[each.ID]
            member.learner, member.has_started = each.isLearner, bool(each.name or each.clientURLs)
            member.advertised = tuple(filter(None, map(endpoint_of, each.clientURLs)))
            if member.name == f"{each.ID:x}" and self._is_usable(each.name):
                member.name = each.name

    def _is_usable(self, name: str) -> bool:
        """etcd allows any name, even twice. A member has none before its first start."""
        is_taken = name in WORDS or any(each.name == name for each in self.members.values())
        return bool(USABLE_NAME.fullmatch(name)) and not is_taken
