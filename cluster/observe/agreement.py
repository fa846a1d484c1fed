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

from collections.abc import Collection, Mapping, Sequence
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


Conflicts: TypeAlias = Mapping[tuple[str, str], Difference]
"""How the first member of a pair differs from the second. Each conflict is there in both orders."""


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
        if self.obstacle in ("", NO_MAJORITY) or self.dispute:
            return []
        return [f"whether the members have the same keys: {self.obstacle}"]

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
    conflicts = _conflicts(readings)
    majorities = _majorities(readings, voters, conflicts)
    differing = _differing(readings, majorities, conflicts)
    # A conflict with a member that differs is explained. No majority decides the others.
    undecided = [(a, b) for a, b in conflicts if a not in differing and b not in differing]
    disputed = frozenset(name for pair in undecided for name in pair)
    agreeing = {
        name: reading
        for name, reading in readings.items()
        if name not in differing and name not in disputed
    }
    return Comparison(
        differing=differing,
        disputed=disputed,
        dispute=_dispute(disputed, undecided[0], conflicts[undecided[0]]) if undecided else "",
        consistent=_consistent(agreeing, majorities),
        verified=_verified(agreeing, voters),
        alarmed=_alarmed(readings),
    )


def _conflicts(readings: Mapping[str, Reading]) -> Conflicts:
    conflicts = {}
    for a, b in permutations(sorted(readings), 2):
        if difference := _conflict(readings[a], readings[b]):
            conflicts[a, b] = difference
    return conflicts


def _majorities(
    readings: Mapping[str, Reading], voters: Collection[str], conflicts: Conflicts
) -> list[tuple[str, ...]]:
    """Each quorum of voters that have responded, and have no conflict among themselves."""
    responding = [name for name in sorted(readings) if name in voters]
    return [
        group
        for group in combinations(responding, quorum_of(len(voters)))
        if not any(pair in conflicts for pair in combinations(group, 2))
    ]


def _differing(
    readings: Mapping[str, Reading], majorities: Sequence[tuple[str, ...]], conflicts: Conflicts
) -> dict[str, Difference]:
    """A conflict with only a part of a majority does not show which side is wrong."""
    differing = {}
    for name in sorted(readings):
        for majority in majorities:
            if all((name, other) in conflicts for other in majority):
                differing[name] = conflicts[name, majority[0]]
    return differing


def _consistent(
    agreeing: Mapping[str, Reading], majorities: Sequence[tuple[str, ...]]
) -> frozenset[str]:
    # Without a majority, the lack of a conflict may only be a lack of responses.
    if not majorities:
        return frozenset()
    # A member without a leader has too little in its reading to be in conflict.
    return frozenset(name for name, reading in agreeing.items() if reading.last.leader)


def _verified(agreeing: Mapping[str, Reading], voters: Collection[str]) -> frozenset[str]:
    """A learner can be verified, but its hash does not count toward the quorum."""
    votes = [reading.hash for name, reading in agreeing.items() if name in voters]
    return frozenset(
        name
        for name, reading in agreeing.items()
        if reading.hash is not None and votes.count(reading.hash) >= quorum_of(len(voters))
    )


def _alarmed(readings: Mapping[str, Reading]) -> frozenset[str]:
    """The report of any member counts, because the corrupt one may not have applied the alarm."""
    alarms = {alarm for reading in readings.values() for alarm in reading.last.alarms or ()}
    return frozenset(
        name
        for name, reading in readings.items()
        if Alarm("CORRUPT", reading.last.member_id) in alarms
    )


def _dispute(names: Collection[str], pair: tuple[str, str], example: Difference) -> str:
    return (
        f"{listed(sorted(names))} differ, and no majority shows which is right "
        f"({pair[0]} compared with {pair[1]}: {example.text})"
    )


def _conflict(own: Reading, other: Reading) -> Difference | None:
    """The first aspect of the table above in which two members differ. Each one explains those
    after it. A value that either member has not reported is not a conflict."""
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
    return _hash_conflict(own.hash, other.hash)


def _hash_conflict(own: Hash | None, other: Hash | None) -> Difference | None:
    if own is None or other is None:
        return None
    # A hash covers the history from the compaction to its revision, so both must be equal.
    if own.revision != other.revision or own.compacted != other.compacted:
        return None
    if own.value == other.value:
        return None
    values = f"{own.value} instead of {other.value}"
    return Difference("hash", f"its keys at revision {own.revision} have the hash {values}")


def _is_ahead(own: Reading, other: Reading) -> bool:
    """Whether a member has a higher revision than another that has applied all of its entries.

    A status is not atomic: etcd reads the revision first, and then the indexes. So a revision
    belongs at most to the commit index of its status, and at least to the applied index of the
    previous one. Without a leader, a member that has restarted may not know its commit index.

    Source: etcd server/etcdserver/api/v3rpc/maintenance.go (Status).
    """
    for status in own.statuses:
        if not status.leader or status.commit <= 0:
            continue
        for before, after in pairwise(other.statuses):
            has_all_entries = status.commit <= before.applied
            if has_all_entries and after.revision and status.revision > after.revision:
                return True
    return False
