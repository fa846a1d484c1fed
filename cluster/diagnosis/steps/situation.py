"""The facts that decide the next steps of a cluster."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Literal, TypeAlias

from conclave.cluster.model.document import HealthReason

Condition: TypeAlias = Literal[
    "healthy", "slow", "away", "starting", "unseen", "down", "lost", "corrupt", "foreign"
]
"""
healthy, slow   it serves
away            its process exists, but is paused, silent or cut off
starting        it starts, stops, or waits for its restart
unseen          it is not known whether its process exists
down            it has exited, and nothing is known against its store
lost            it has exited, and its store is gone or unusable
corrupt         it runs, but its data differs from the majority's
foreign         it runs as a member of another cluster, or of one of its own
"""
Contents: TypeAlias = Literal["unknown", "history", "fragmentation", "keys", "alarm"]
"""What fills a database. `alarm`: nothing does any more, but NOSPACE is still active."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Member:
    name: str
    voter: bool = True
    condition: Condition = "healthy"
    finding: str = ""
    """A sentence about its problem, with its name."""
    is_intended: bool = False
    """A command or an injected fault has ended it."""
    advice: str = ""
    """The commands for the cause of its exit, if that needs more than a start."""
    obstacle: str = ""
    """Why a start is of no use now; "" = it may be."""
    unmanaged: str = ""
    """Why conclave can neither start nor replace it; "" = it can."""

    @property
    def serves(self) -> bool:
        return self.condition in ("healthy", "slow")

    @property
    def has_step(self) -> bool:
        """Whether `next_steps` answers its condition."""
        return not self.serves and self.condition not in ("away", "starting")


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

    @property
    def voters(self) -> list[Member]:
        return [each for each in self.members if each.voter]

    @property
    def quorum(self) -> int:
        return len(self.voters) // 2 + 1
