"""Majorities of one set of voters, or of both sets in a joint configuration.

A joint decision needs a majority of both sides; an empty side agrees to everything. Source: Raft
paper §5.2, §5.3 and §6.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from enum import Enum


class Verdict(Enum):
    """The state of a vote."""

    PENDING = "pending"
    WON = "won"
    LOST = "lost"


def majority(voters: int) -> int:
    """The smallest number of `voters` that is more than half."""
    return voters // 2 + 1


@dataclass(frozen=True, slots=True)
class Quorum:
    """The voters that decide. `outgoing` is empty except in a joint configuration."""

    voters: tuple[int, ...]
    outgoing: tuple[int, ...] = ()

    def agreed(self, values: Mapping[int, int]) -> int:
        """Return the largest number that a majority has reached. Voters missing in `values` count
        as 0.

        Example: three voters with the values 7, 5 and 3 agree on 5.
        """
        agreed = _agreed(self.voters, values)
        if self.outgoing:
            agreed = min(agreed, _agreed(self.outgoing, values))
        return agreed

    def formed_by(self, one: int, other: int) -> bool:
        """Whether these two different members alone are a majority."""
        for side in (self.voters, self.outgoing or self.voters):
            if (one in side) + (other in side) < majority(len(side)):
                return False
        return True

    def verdict(self, votes: Mapping[int, bool]) -> Verdict:
        """Count `votes`. Voters missing in it have not answered yet."""
        sides = [_verdict(side, votes) for side in (self.voters, self.outgoing) if side]
        if Verdict.LOST in sides:
            return Verdict.LOST
        return Verdict.PENDING if Verdict.PENDING in sides else Verdict.WON

    def members(self) -> tuple[int, ...]:
        """All voters of both sides, sorted."""
        return tuple(sorted({*self.voters, *self.outgoing}))

    def __contains__(self, member: int) -> bool:
        return member in self.voters or member in self.outgoing


def _agreed(voters: tuple[int, ...], values: Mapping[int, int]) -> int:
    reached = sorted([values.get(voter, 0) for voter in voters])
    return reached[(len(reached) - 1) // 2]


def _verdict(voters: tuple[int, ...], votes: Mapping[int, bool]) -> Verdict:
    granted = sum(votes.get(voter) is True for voter in voters)
    refused = sum(votes.get(voter) is False for voter in voters)
    needed = majority(len(voters))
    if granted >= needed:
        return Verdict.WON
    return Verdict.LOST if len(voters) - refused < needed else Verdict.PENDING
