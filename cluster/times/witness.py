"""Finds what the reports of the members prove about the cluster's revision. Pure.

An acknowledged write is in the log of a member of each majority. So once a member has applied all
entries that a majority had at some time, its revision has each write that was acknowledged by then.
That needs no leader, so it also works during an election.

A real etcd reports only its committed entries. Its leader sends each commit to the followers while
it applies it (server/etcdserver/raft.go), so they learn of a write when its client does.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Sequence
from operator import attrgetter
from typing import Final, NamedTuple

from conclave.cluster.times.entry import NEVER

PENDING_MAX: Final = 100


class Position(NamedTuple):
    """None of these numbers decreases within one history."""

    revision: int = 0
    term: int = 0
    applied: int = 0


class Report(NamedTuple):
    """The state of one member."""

    time_s: float
    position: Position
    last_index: int
    """The last entry that it is known to have."""
    is_voter: bool = True
    leads: bool = False
    is_current: bool = False
    """Linearizable reads have shown that it has all writes, so it needs no majority."""


class Reading(NamedTuple):
    """What all reports show together."""

    position: Position
    confirmed_s: float
    """As in an `Entry` of that revision, or of the known one if that is higher."""
    is_final: bool
    """A leader has applied its log, or a member is current. So no other member is ahead."""


class Witness:
    """It remembers the majorities whose entries no member has applied yet."""

    def __init__(self) -> None:
        self._pending: deque[tuple[float, int]] = deque(maxlen=PENDING_MAX)

    def read(self, reports: Sequence[Report], quorum: int, known: Position) -> Reading:
        """Take the last report of each member. There is at least one.

        Args:
            known: the furthest position so far. Its member may no longer report.
        """
        best = max(reports, key=lambda each: (each.position, each.leads))
        voters = sorted((each for each in reports if each.is_voter), key=attrgetter("time_s"))
        if len(majority := voters[-quorum:]) == quorum:
            self._pending.append((majority[0].time_s, max(each.last_index for each in majority)))
        self._pending.extend((each.time_s, each.last_index) for each in reports if each.is_current)
        applied = max(each.position.applied for each in reports)
        times = (time_s for time_s, index in self._pending if index <= max(applied, known.applied))
        confirmed_s = max(times, default=NEVER)
        waiting = (each for each in self._pending if each[0] > confirmed_s)
        self._pending = deque(waiting, PENDING_MAX)
        is_final = any(e.is_current or (e.leads and e.last_index <= applied) for e in reports)
        term = max(each.position.term for each in reports)
        return Reading(Position(best.position.revision, term, applied), confirmed_s, is_final)
