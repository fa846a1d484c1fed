"""Decides whether the leader's disk alone has stalled, so that another member should lead.

Heartbeats do not need the disk. A leader with a stalled disk would keep its role, although it
applies nothing. But a new leader helps only if its quorum is much faster. So the leader gives up
after these four steps:

1. A quorum of the other voters has stored entries that the leader is still writing.
2. The leader's disk then completes no write for an election timeout.
3. The leader appends an empty entry, the *test entry*. The other disks may have become slow since
   their last write, and this entry shows their current speed.
4. That quorum stores the test entry, with no write longer than a tenth of the leader's wait.

See docs/adr/0037.
"""

from __future__ import annotations

from dataclasses import dataclass
from enum import Enum

SLOWDOWN_MIN = 10
"""The leader's disk has to be this many times as slow as the quorum."""
LONG_TIMEOUTS = 20
"""A write that takes this many election timeouts is never expected, even of a slow disk."""


class Action(Enum):
    """The leader's next step."""

    WAIT = "wait"
    APPEND_TEST_ENTRY = "append a test entry"
    TRANSFER = "transfer leadership"
    STEP_DOWN = "step down"


@dataclass(slots=True)
class DiskWait:
    """The leader's wait for its next completed write."""

    election_ticks: int
    expected_ticks: int = 0
    """Duration of the write just before. A disk that is as slow again has not stalled."""
    ticks: int = 0
    behind_ticks: int = 0
    """The part of `ticks` in which the quorum was ahead."""
    test_index: int = 0
    """Index of the test entry; 0 = none yet."""
    test_ticks: int = 0
    """The quorum's longest time without progress on its way to the test entry. It may have to store
    many entries before that one."""
    progress: tuple[int, int] = (0, 0)
    """The quorum's index during the test, and `ticks` when it was first seen."""
    transfer_at: int = 0
    """`ticks` at the start of the transfer; 0 = none yet."""

    @property
    def long(self) -> bool:
        return self.ticks >= LONG_TIMEOUTS * self.election_ticks

    def following(self) -> DiskWait:
        """Return the wait for the next write, now that one has completed."""
        return DiskWait(self.election_ticks, 0 if self.long else self.ticks)

    def tick(self, count: int, *, own: int, quorum: int, last: int, queue_ticks: int) -> Action:
        """Count ticks, and decide.

        Args:
            own: the last index on the leader's disk.
            quorum: the last index that a quorum without the leader has stored.
            last: the last index of the leader's log.
            queue_ticks: the time that any disk needs for the queued bytes.
        """
        self.ticks += count
        if self.transfer_at:
            failed = self.ticks - self.transfer_at >= self.election_ticks
            return Action.STEP_DOWN if failed else Action.WAIT
        if quorum > own or quorum == last:  # a write without entries can stall too
            self.behind_ticks += count
        if self.behind_ticks < self.election_ticks + max(self.expected_ticks, queue_ticks):
            return Action.WAIT
        if quorum < self.test_index:
            if quorum != self.progress[0]:
                self.progress = quorum, self.ticks - count
            self.test_ticks = max(self.test_ticks, self.ticks - self.progress[1])
            return Action.WAIT
        if self.test_index and self.behind_ticks >= SLOWDOWN_MIN * self.test_ticks:
            self.transfer_at = self.ticks
            return Action.TRANSFER
        self.test_index, self.test_ticks, self.progress = last + 1, 0, (quorum, self.ticks)
        return Action.APPEND_TEST_ENTRY
