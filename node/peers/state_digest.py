"""The checksums that members exchange with heartbeats, and the vote that finds a corrupt member.

There are two kinds (`node.corruption.state_check`). The *running digest* covers the applied
entries; a *checkpoint* is its value at one index. A *state check* covers all stored records at the
index of its log entry, which also identifies it.

    leader    heartbeat: the checkpoint to compare, its own digest there, and the newest state check
              on which a majority agrees
    follower  answer: its digest at that checkpoint, and the newest state check that it has finished

Each value belongs to a log index. So a digest may arrive late, twice or not at all: the next one
contains the same facts or more.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Hashable, Mapping
from dataclasses import dataclass, field
from typing import Generic, TypeVar

import msgspec

from conclave.node.raft.message import Number

Value = TypeVar("Value", bound=Hashable)


class StateDigest(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """The state of one member. Indexes: 0 = none."""

    index: Number = 0
    """Log index of the checkpoint that the leader compares."""
    origin: Number = 0
    """Log index at which the running digest started. Only digests of one origin are comparable."""
    crc: Number = 0
    """The running digest at `index`."""
    checking: Number = 0
    """The newest state check that this member has started."""
    checked: Number = 0
    """The newest state check that this member has finished."""
    state: Number | None = None
    """Checksum of the whole state at `checked`; None = it cannot be compared."""
    agreed: Number = 0
    """Sent by a leader: the newest state check on which a majority agrees."""
    agreed_state: Number = 0
    """The checksum on which the majority agrees."""
    wants: bool = False
    """This member asks for a state check: its state was read from disk or sent by another one."""


@dataclass(slots=True)
class Comparison(Generic[Value]):
    """A comparison of the members' values at one log index."""

    index: int
    asked_at: float
    values: dict[int, Value] = field(default_factory=dict)
    """Values by member."""
    undecided_since: float | None = None
    """Since when the values differ without a majority; None = they do not."""


class Verdict(msgspec.Struct, Generic[Value], frozen=True):
    """The result of a comparison."""

    agreed: Value | None = None
    """The value of a majority of the voters."""
    corrupt: tuple[int, ...] = ()
    """IDs of members with another value: they are corrupt."""
    undecided: bool = False
    """The values differ and none has a majority."""


def judge(values: Mapping[int, Value], voters: Collection[int]) -> Verdict[Value]:
    """Compare values by member. Only voters count for the majority, but a learner can be corrupt.

    Without a majority no member is called corrupt: of two values, either may be right. The leader's
    value has no more weight, since a leader is elected for its log and not for its state.
    """
    votes = Counter(values[member] for member in sorted(voters) if member in values)
    for value, count in votes.most_common(1):
        if 2 * count > len(voters):
            corrupt = [member for member in sorted(values) if values[member] != value]
            return Verdict(value, tuple(corrupt))
    return Verdict(undecided=len(set(values.values())) > 1)
