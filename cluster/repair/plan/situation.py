"""The facts that decide the next steps of a cluster."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Literal, TypeAlias

from conclave.cluster.members.rules.member import Member
from conclave.cluster.model.document import HealthReason
from conclave.cluster.model.quorum import quorum_of

Contents: TypeAlias = Literal["unknown", "history", "fragmentation", "keys", "alarm"]
"""What fills a database. `alarm`: nothing does any more, but NOSPACE is still active."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Space:
    """A database that is full, or nearly."""

    finding: str
    contents: Contents = "unknown"
    has_alarm: bool = False
    quota_bytes: int = 0
    """0 = unknown."""


@dataclass(frozen=True, slots=True, kw_only=True)
class SlowLeader:
    name: str
    finding: str
    successor: str | None = None
    """A follower that is seen not to have the same problem."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Situation:
    members: Sequence[Member]
    leader: str | None = None
    serves: bool = True
    """The cluster commits writes, unless an alarm refuses them."""
    dispute: str = ""
    """A sentence if members differ, and no majority shows which are right."""
    history_change: HealthReason | None = None
    """The revision went back or members were forced out, and no person has accepted that."""
    verified: frozenset[str] | None = None
    """The members whose data a comparison has just confirmed; None = there was no comparison."""
    has_corrupt_alarm: bool = False
    unfinished: str = ""
    """A sentence about an operation that has begun and not ended."""
    space: Space | None = None
    slow_leader: SlowLeader | None = None
    runs_etcd: bool = False
    runs_members: bool = True
    allows_maintenance: bool = True
    endpoints: Sequence[str] = ()
    """Those of an external etcd, for hints."""
    has_name: bool = True
    """False for a single look, whose commands need the endpoints."""

    @property
    def voters(self) -> list[Member]:
        return [each for each in self.members if each.voter]

    @property
    def quorum(self) -> int:
        return quorum_of(len(self.voters))
