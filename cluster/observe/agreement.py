"""Decides which members differ from the majority of their cluster. Pure.

Two members are in *conflict* if no lag, election or change of members can explain their readings:

    aspect      the two members have
    cluster     different cluster IDs
    members     different member lists, although a quorum has confirmed each
    leader      different leaders, although a quorum has confirmed each
    revision    different revisions at one index of the log
    hash        different checksums at one revision and one compaction revision

A member *differs* if it is in conflict with a quorum of voters that have none among themselves.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import dataclass, field
from itertools import combinations, pairwise, permutations
from typing import Final, Literal, NamedTuple, TypeAlias

from conclave.cluster.model.quorum import quorum_of
from conclave.cluster.observe.observation import Alarm, Observation
from conclave.wording import listed

ALONE: Final = "lists itself as the only member, so it forms a cluster of its own"
NO_MAJORITY: Final = "no majority has responded"
Aspect: TypeAlias = Literal["cluster", "members", "leader", "revision", "hash"]


class Hash(NamedTuple):
    revision: int
    compacted: int
    value: int


@dataclass(frozen=True, slots=True, kw_only=True)
class Reading:
    """The responses of one member in one comparison. All members are asked in the same steps."""

    statuses: tuple[Observation, ...]
    """At least one. Each was requested after all members had responded to the previous step."""
    leader: int = 0
    """The leader in all statuses, if linearizable reads between them have succeeded; else 0."""
    members: frozenset[int] | None = None
    """The IDs in the lists of those reads; None = there are none, or they have changed."""
    hash: Hash | None = None

    @property
    def last(self) -> Observation:
        return self.statuses[-1]


class Difference(NamedTuple):
    aspect: Aspect
    text: str
    """A clause about the member, such as "it belongs to cluster 1f instead of 2e"."""

    @property
    def is_of_data(self) -> bool:
        """False = the member does not take part in the cluster at all."""
        return self.aspect in ("revision", "hash")

    def sentence(self, name: str) -> str:
        return f"{name} differs from the majority: {self.text}"


@dataclass(frozen=True, slots=True, kw_only=True)
class Comparison:
    """The result, by the members' names."""

    differing: Mapping[str, Difference] = field(default_factory=dict)
    disputed: frozenset[str] = frozenset()
    """They are in conflict, and no majority decides."""
    dispute: str = ""
    """A sentence about them; "" = there are none."""
    consistent: frozenset[str] = frozenset()
    """They have a leader, and no conflict with a quorum that has responded."""
    verified: frozenset[str] = frozenset()
    """They have the checksum of a quorum."""
    alarmed: frozenset[str] = frozenset()
    """A CORRUPT alarm names them."""
    obstacle: str = ""
    """Why no member is verified; "" = one is."""
    scan_s: float = 0.0
    """The longest time that a member has taken for a hash."""

    def is_open(self, decided: Collection[str]) -> bool:
        """Whether a dispute remains without the members that are known to be wrong."""
        return len(self.disputed.difference(decided)) > 1

    def not_seen(self) -> list[str]:
        """What was left out. Health already names a dispute, and the members that are missing."""
        is_told = self.obstacle in ("", NO_MAJORITY) or self.dispute
        return [] if is_told else [f"whether the members have the same keys: {self.obstacle}"]

    def objection(self, name: str) -> str:
        """A sentence that says why no data may be taken from a member; "" = it may."""
        if name in self.differing:
            return self.differing[name].sentence(name)
        if name in self.alarmed:
            return f"the CORRUPT alarm names {name}"
        return ""

    def doubt(self, name: str) -> str:
        """A sentence that says why a member's data may be wrong; "" = it is that of a quorum."""
        if name in self.verified:
            return ""
        if name in self.disputed:
            return self.dispute
        obstacle = self.obstacle or "it gave no checksum at their revision"
        return f"the data of {name} was not compared with the other members: {obstacle}"


def decide(readings: Mapping[str, Reading], voters: Collection[str]) -> Comparison:
    """Compare the members that have responded. `voters` are all, also those without a reading."""
    quorum, present = quorum_of(len(voters)), sorted(readings.keys() & voters)
    pairs = permutations(sorted(readings), 2)
    conflicts = {(a, b): found for a, b in pairs if (found := _conflict(readings[a], readings[b]))}
    majorities = [
        group
        for group in combinations(present, quorum)
        if not any(pair in conflicts for pair in combinations(group, 2))
    ]
    differing = {
        name: conflicts[name, group[0]]
        for name in sorted(readings)
        for group in majorities
        if all((name, other) in conflicts for other in group)
    }
    open_pairs = [pair for pair in conflicts if not differing.keys() & pair]
    disputed = frozenset(name for pair in open_pairs for name in pair)
    rest = {name: readings[name] for name in readings.keys() - differing.keys() - disputed}
    hashes = [rest[name].hash for name in present if name in rest]
    alarms = {alarm for each in readings.values() for alarm in each.last.alarms or ()}
    return Comparison(
        differing=differing,
        disputed=disputed,
        dispute=_dispute(disputed, open_pairs[0], conflicts[open_pairs[0]]) if open_pairs else "",
        consistent=frozenset(name for name in rest if majorities and rest[name].last.leader),
        verified=frozenset(
            name for name, each in rest.items() if each.hash and hashes.count(each.hash) >= quorum
        ),
        alarmed=frozenset(
            name
            for name, each in readings.items()
            if Alarm("CORRUPT", each.last.member_id) in alarms
        ),
    )


def _dispute(names: Collection[str], pair: tuple[str, str], example: Difference) -> str:
    return (
        f"{listed(sorted(names))} differ, and no majority shows which is right "
        f"({pair[0]} compared with {pair[1]}: {example.text})"
    )


def _conflict(own: Reading, other: Reading) -> Difference | None:
    a, b = own.last.cluster_id, other.last.cluster_id
    if a and b and a != b:
        return Difference("cluster", f"it belongs to a different cluster, {a:x} instead of {b:x}")
    if own.members and other.members and own.members != other.members:
        if len(own.members) == 1:
            text = "it lists itself as the only member, as after --force-new-cluster"
        else:
            ids = listed([f"{each:x}" for each in sorted(own.members)])
            text = f"it has a different member list ({ids})"
        return Difference("members", text)
    if own.leader and other.leader and own.leader != other.leader:
        return Difference("leader", "it has a different leader, so it forms a cluster of its own")
    if _is_ahead(own, other) or _is_ahead(other, own):
        revisions = f"{own.last.revision} instead of {other.last.revision}"
        return Difference("revision", f"after the same log entries, its revision is {revisions}")
    if own.hash and other.hash and own.hash[:2] == other.hash[:2] and own.hash != other.hash:
        values = f"{own.hash.value} instead of {other.hash.value}"
        return Difference(
            "hash", f"its keys at revision {own.hash.revision} have the hash {values}"
        )
    return None


def _is_ahead(own: Reading, other: Reading) -> bool:
    """Whether a member has a higher revision than another that has applied all of its entries.

    A status is not atomic: etcd reads the revision first, and then the indexes. So a revision
    belongs at most to the commit index of its status, and at least to the applied index of the
    previous one. Without a leader, a member that has restarted may not know its commit index.

    Source: etcd server/etcdserver/api/v3rpc/maintenance.go (Status).
    """
    return any(
        status.leader and 0 < status.commit <= before.applied and status.revision > after.revision
        for status in own.statuses
        for before, after in pairwise(other.statuses)
        if after.revision
    )
