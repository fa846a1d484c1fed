"""When the next turn of a member's loop is due, and how much time has passed since the last one.

Without input, a loop sleeps until its *alarm*, a timer for the earliest of three times:

    Raft has to act            a heartbeat or an election timeout, counted in ticks
    housekeeping is due        counted in rounds of `HOUSEKEEPING_MS`
    a peer counts as lost      one tick after its connection has ended

A process that was paused has received no heartbeats and knows nothing of its peers. It therefore
counts at most half an election timeout for the pause. The members share a host and mostly pause
together, so they would otherwise elect a new leader after each pause. See docs/adr/0025.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from math import inf

from conclave.node.config import Ticks
from conclave.node.member.background import BackgroundWork
from conclave.node.member.parts import HOUSEKEEPING_MS, Parts

ROUND_SECONDS = HOUSEKEEPING_MS / 1000
IDLE_ROUNDS = 5
"""An idle member runs its housekeeping only once in this many rounds."""
ROUNDING_SECONDS = 1e-6
"""Something that is due within this time is due now."""
LATE_SHARE = 0.1
"""An alarm that is late by more than this part of the election timeout shows a busy host."""
BUSY_SECONDS = 1.0
"""The host counts as busy for this time after a late alarm."""


class Timers:
    """The alarm of one loop. It turns the time that has passed into ticks and rounds."""

    def __init__(
        self,
        parts: Parts,
        background: BackgroundWork,
        ticks: Ticks,
        clock: Callable[[], float],
        wake: Callable[[], None],
    ) -> None:
        """`clock` returns monotonic seconds. `wake` is called when a turn is due."""
        self.set_alarm: Callable[[float], object] = lambda seconds: None
        """Set by the owner: schedules a call of `ring` after the given seconds, and cancels the
        call that was scheduled before."""
        self.tick_seconds = ticks.tick_ms / 1000
        self.lateness_seconds = 0.0
        """Delay of the last alarm."""
        self._parts = parts
        self._background = background
        self._election_ticks = ticks.election
        self._clock = clock
        self._wake = wake
        self._alarm_at = inf
        self._ticked_at = self._round_at = clock()
        """End of the last tick, and of the last round, that was counted."""
        self._host_busy_until = -inf
        self._active_until = self._round_at + ROUND_SECONDS
        self._lost_peers: Mapping[int, int] = {}
        """Peers that have just disconnected: member ID → incarnation (the ID of its process)."""
        self._lost_peers_due = inf

    # -- the alarm -----------------------------------------------------------------------------

    def sleep(self, now: float) -> None:
        """Set the alarm for the next turn. Call it at the end of each turn."""
        # An alarm within the next tick is early enough. It saves 15 of a put's 800 function calls.
        if self._alarm_at - now <= self.tick_seconds:
            return
        due = max(self._due_at(), now)
        if due != self._alarm_at:
            self._alarm_at = due
            self.set_alarm(due - now)

    def ring(self) -> None:
        """Wake the loop if something is due. The alarm may be older than the last turns."""
        now = self._clock()
        late, self._alarm_at = now - self._alarm_at, inf
        if self._due_at() > now + ROUNDING_SECONDS:
            self.sleep(now)
            return
        self.lateness_seconds = late
        if late > self.election_seconds * LATE_SHARE:
            self._host_busy_until = now + BUSY_SECONDS
        self._wake()

    def _due_at(self) -> float:
        parts = self._parts
        ticks = min(parts.core.ticks_left, self._election_ticks // 2)  # see `take_ticks`
        if self._background.pending:
            ticks = 1
        return min(
            self._ticked_at + ticks * self.tick_seconds,
            self._round_at + self._rounds_left() * ROUND_SECONDS,
            self._lost_peers_due,
        )

    # -- Raft's ticks --------------------------------------------------------------------------

    @property
    def election_seconds(self) -> float:
        """The shortest election timeout."""
        return self._election_ticks * self.tick_seconds

    def take_ticks(self, now: float) -> int:
        """Return the ticks since the last call; after a pause, at most half an election timeout."""
        passed = now - self._ticked_at
        ticks = int((passed + ROUNDING_SECONDS) / self.tick_seconds)
        if not ticks:
            return 0
        self._ticked_at += ticks * self.tick_seconds
        if ticks >= self._election_ticks:
            self._parts.reporter.report("node.late", seconds=round(passed, 3))
            self._parts.leases.resume(now)
        return min(ticks, self._election_ticks // 2)

    def host_is_busy(self, now: float) -> bool:
        """Whether an alarm was late recently, so that messages may be late too."""
        return now < self._host_busy_until

    # -- housekeeping --------------------------------------------------------------------------

    def take_rounds(self, now: float) -> int:
        """Return the rounds since the last housekeeping if it is due, else 0.

        A member that is awake anyway does this work up to two rounds early, which saves an alarm.
        """
        rounds = int((now - self._round_at + ROUNDING_SECONDS) / ROUND_SECONDS)
        if not rounds or rounds < self._rounds_left() - 2:
            return 0
        self._round_at += rounds * ROUND_SECONDS
        return rounds

    def note_activity(self, now: float) -> None:
        """The state or the leader has changed, so the next rounds have work to do."""
        self._active_until = now + ROUND_SECONDS

    def was_active(self, now: float) -> bool:
        """Whether the state or the leader has changed within the last round."""
        return now < self._active_until

    def _rounds_left(self) -> int:
        """Return the rounds from the last housekeeping to the next."""
        parts = self._parts
        if (
            self._round_at < self._active_until
            or parts.proposals.pending
            or parts.reads.pending
            or parts.lease_requests.pending
            or parts.leases.running
            or parts.purge.busy
        ):
            return 1
        return parts.hub.ticks_left(IDLE_ROUNDS)

    # -- lost connections ----------------------------------------------------------------------

    def note_lost_peers(self, peers: Mapping[int, int], now: float) -> None:
        """Give these peers, by ID and incarnation, one tick to connect again."""
        self._lost_peers = {**self._lost_peers, **peers}
        self._lost_peers_due = now + self.tick_seconds

    def take_lost_peers(self, now: float) -> Mapping[int, int]:
        """Return and forget the disconnected peers, once their tick to connect again is over."""
        if now + ROUNDING_SECONDS < self._lost_peers_due:
            return {}
        peers, self._lost_peers, self._lost_peers_due = self._lost_peers, {}, inf
        return peers
