"""What the responses of an external etcd have shown about each member. No I/O.

Each response counts for the member whose ID it has, not for its endpoint, because a tunnel or a
load balancer can lead anywhere. Times are seconds of the monotonic clock.
"""

from __future__ import annotations

import re
from collections import deque
from collections.abc import Sequence
from dataclasses import dataclass, field, replace
from math import inf
from typing import Final, NamedTuple

from conclave.cluster.engine.external.description import ExternalCluster, endpoint_of
from conclave.cluster.engine.figures import Lateness
from conclave.cluster.model.quorum import quorum_of
from conclave.cluster.model.selector import WORDS
from conclave.cluster.observe.metrics import Metrics
from conclave.cluster.observe.observation import ListedMember, Observation
from conclave.cluster.observe.rates import added, has_restarted, percentile_ns

USABLE_NAME: Final = re.compile(r"[A-Za-z0-9][\w.-]{0,99}", re.ASCII)
NEVER: Final = -inf
RIVAL_S: Final = 3.0
"""For so long after its last status, a member counts against a list that omits it."""
STATUSES_MAX: Final = 10
"""After so many slow responses, the delay counts as that of the supervisor's link."""


class Read(NamedTuple):
    """A linearizable read that a member has served. A majority has confirmed its leader."""

    sent_s: float
    ended_s: float
    leader: int
    """The ID of that leader; 0 = unknown."""
    wait_s: float
    """Its duration without the way to the supervisor."""
    commit: int = 0
    """The member has applied at least the entries up to this index."""


@dataclass(slots=True, kw_only=True, eq=False)
class PolledMember:
    """One member of the cluster's list, with what the polls have shown about it."""

    id: int
    name: str
    """Unique in the cluster. It is the ID in hexadecimal if the member has no usable name."""
    learner: bool = False
    has_started: bool = True
    """False = it was added, and has not published its name and URLs."""
    advertised: tuple[str, ...] = ()
    """Its client URLs in the member list, as endpoints."""
    peer_urls: tuple[str, ...] = ()
    """Its peer URLs there, as endpoints."""
    peer_url: str = ""
    """The same as they are listed, separated by commas."""
    version: str = ""
    """The release that it has reported last."""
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
    """Its endpoint refuses connections, although the supervisor should be able to reach it."""
    is_alone: bool = False
    """Its last list has had only itself, and was outvoted."""
    observation: Observation | None = None
    """The last one, however old it is."""
    reads: deque[Read] = field(default_factory=lambda: deque(maxlen=8))
    """The last ones, oldest first."""
    metrics: deque[Metrics] = field(default_factory=lambda: deque(maxlen=32))
    """The last readings of its present process."""
    scraped_s: float = NEVER
    """When its metrics were last asked for, at any endpoint."""
    probes_s: dict[int, float] = field(default_factory=dict)
    """etcd's latest own round trip to each peer."""
    sync_p99_ns: int = 0
    """Between the last two readings that differ in their syncs."""
    restarts: int = 0
    """How often its metrics have shown a new process."""
    lateness: Lateness = field(default_factory=lambda: Lateness(STATUSES_MAX))

    @property
    def recent_metrics(self) -> list[Metrics]:
        """The older ones only serve to count keep-alives."""
        return list(self.metrics)[-4:]

    @property
    def observed_s(self) -> float:
        """When the request for the last observation was sent."""
        return self.observation.asked_s if self.observation else NEVER

    @property
    def follows(self) -> int:
        """The ID of the leader in the last observation; 0 = none."""
        return self.observation.leader if self.observation else 0

    def take_observation(self, seen: Observation, delay_s: float, fastest_s: float) -> None:
        self.observation, self.delay_s, self.fastest_s = seen, delay_s, fastest_s
        self.version = seen.version or self.version
        self.is_alone &= seen.leader == self.id
        self.lateness.add(round(seen.duration_s * 1e9))

    def take_metrics(self, now: Metrics, apart_s_min: float) -> None:
        """Add a reading, with the values that are differences of two. One that follows the last
        within `apart_s_min` is dropped, because two endpoints may lead to this member."""
        if self.metrics and has_restarted(self.metrics[-1], now):
            self.metrics.clear()
            self.restarts += 1
        before = self.metrics[-1] if self.metrics else Metrics(asked_s=NEVER)
        if now.asked_s - before.asked_s < apart_s_min:
            return
        self.metrics.append(now)
        self.sync_p99_ns = percentile_ns(added(before.syncs, now.syncs), 0.99) or self.sync_p99_ns
        for peer, trips in now.round_trips.items():
            if (new := added(before.round_trips.get(peer), trips)).count:
                self.probes_s[peer] = new.sum_s / new.count


def listed_quorum(listed: Sequence[ListedMember]) -> int:
    return quorum_of(sum(not each.is_learner for each in listed))


class Evidence:
    """The members of one cluster."""

    def __init__(self, cluster: ExternalCluster, now_s: float) -> None:
        self.begin(cluster, now_s)

    def begin(self, cluster: ExternalCluster, now_s: float) -> None:
        """Know only a description, as at the start or after a restore."""
        self._names = {url: name for name, url in cluster.peer_urls.items()}
        """The names in the target file, by peer URL."""
        self.cluster_id = cluster.cluster_id
        self.members = {
            each.id: PolledMember(
                id=each.id,
                name=each.name,
                learner=each.learner,
                advertised=each.advertised,
                peer_url=each.peer_url,
                version=each.version,
                endpoint=each.endpoint,
                changed_s=now_s,
            )
            for each in cluster.members
        }
        self.leader = 0
        """The last leader that a majority has confirmed."""
        self.term = 0
        """The term of that confirmation."""
        self.elected_s = NEVER
        """When it was first confirmed as the successor of another leader."""
        self.confirmed_s = NEVER
        """When the last read that has confirmed it was sent."""
        self.is_balanced = False
        """Whether a load balancer chooses a member for each request."""
        self.estranged: frozenset[int] = frozenset()
        """The members that a comparison has shown to form another cluster."""
        self._listed_s = NEVER
        """When the members or their votes were last seen to change."""

    def take_read(self, member: PolledMember, read: Read, term: int) -> None:
        """Add a read. It confirms its leader, unless a later read has confirmed one."""
        member.reads.append(read)
        if read.leader in self.members and read.sent_s >= self.confirmed_s:
            if self.leader not in (0, read.leader):
                self.elected_s = read.sent_s
            self.leader, self.term, self.confirmed_s = read.leader, term, read.sent_s

    def is_outvoted(self, sender: int, listed: Sequence[ListedMember], now_s: float) -> bool:
        """Whether a member's list is not that of the majority, although its own quorum confirms it.

        A member that was removed stops. So a list is outvoted if it omits as many voters that still
        have a leader as have confirmed it. One that has not been asked yet may have a leader.
        """
        ids = {each.id for each in listed}
        omitted = [each for each in self.members.values() if each.id not in ids]
        if sender in self.estranged and omitted:
            return True
        if any(self._is_ahead(each, self.members.get(sender), now_s) for each in omitted):
            return True

        def is_led(member: PolledMember) -> bool:
            if member.observation is None:
                return now_s - member.changed_s < RIVAL_S and bool(member.endpoint)
            return bool(member.follows) and now_s - member.observed_s < RIVAL_S

        rivals = sum(is_led(e) and not e.learner and e.id not in self.estranged for e in omitted)
        return rivals > 0 and rivals >= listed_quorum(listed)

    def _is_ahead(self, omitted: PolledMember, sender: PolledMember | None, now_s: float) -> bool:
        """A removal is a later entry than any that the removed member has. So a sender with a
        shorter log has lost its data, and founded a cluster. It may have the same IDs, which etcd
        derives from the founding flags: kubeadm's first member does."""
        if omitted.observation is None or sender is None or sender.observation is None:
            return False
        counts = now_s - omitted.observed_s < RIVAL_S or omitted.peer_url in self._names
        return counts and omitted.observation.commit > sender.observation.commit

    @property
    def quorum(self) -> int:
        return quorum_of(sum(not each.learner for each in self.members.values()))

    def take_metrics(self, member: PolledMember, now: Metrics, apart_s_min: float) -> None:
        """Add a reading of a member. etcd may list a removed peer as active until its restart."""
        peers = now.active_peers.intersection(self.members)
        member.take_metrics(replace(now, active_peers=peers), apart_s_min)

    def take_members(self, listed: Sequence[ListedMember], sent_s: float, now_s: float) -> None:
        """Follow a member list, unless it may be older than the last change."""
        if sent_s < self._listed_s:
            return
        before = {(each.id, each.learner) for each in self.members.values()}
        if before != {(each.id, each.is_learner) for each in listed}:
            self._listed_s = now_s
        self.members = {
            each.id: self.members.get(each.id)
            or PolledMember(id=each.id, name=f"{each.id:x}", changed_s=now_s)
            for each in listed
        }
        for each in listed:
            member = self.members[each.id]
            member.learner, member.has_started = (
                each.is_learner,
                bool(each.name or each.client_urls),
            )
            member.advertised = tuple(filter(None, map(endpoint_of, each.client_urls)))
            member.peer_urls = tuple(filter(None, map(endpoint_of, each.peer_urls)))
            member.peer_url = ",".join(each.peer_urls)
            in_file = self._names.get(member.peer_url)
            name = in_file or ("" if each.name in self._names.values() else each.name)
            if member.name == f"{each.id:x}" and self._is_usable(name):
                member.name = name

    def _is_usable(self, name: str) -> bool:
        """etcd allows any name, even twice. A member has none before its first start."""
        is_taken = name in WORDS or any(each.name == name for each in self.members.values())
        return bool(USABLE_NAME.fullmatch(name)) and not is_taken
