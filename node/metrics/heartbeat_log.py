"""The last heartbeats to one peer, each with its response. Pure.

A histogram of round trips cannot show the heartbeats that got no response. This log can.
Linearizable reads cause up to thousands of heartbeats a second, so the log keeps a sample.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Sequence
from typing import Final, NamedTuple

HEARTBEATS_MAX: Final = 64
SAMPLE_NS: Final = 47_000_000
"""The least time between two logged heartbeats, so that the log covers 3 s."""
STAMPS_MAX: Final = 4_096
LOG_FIELDS: Final = 2 * HEARTBEATS_MAX


class SentHeartbeat(NamedTuple):
    """Times are nanoseconds of the monotonic clock."""

    sent_ns: int
    round_trip_ns: int
    """0 = no response so far."""


class HeartbeatLog:
    """The writer's side. Each method that records returns whether the log has changed."""

    def __init__(self) -> None:
        self._sent_ns = [0] * HEARTBEATS_MAX
        self._round_trips_ns = [0] * HEARTBEATS_MAX
        self._stamps_ns: deque[int] = deque(maxlen=STAMPS_MAX)
        """When each heartbeat was sent, logged or not; the latest first."""
        self._echo_ns = 0
        """When the heartbeat of the latest response was sent."""

    def add(self, sent_ns: int) -> bool:
        """Record a heartbeat, and forget the oldest."""
        self._stamps_ns.appendleft(sent_ns)
        if self._sent_ns[0] and sent_ns - self._sent_ns[0] < SAMPLE_NS:
            return False
        self._sent_ns = [sent_ns, *self._sent_ns[:-1]]
        self._round_trips_ns = [0, *self._round_trips_ns[:-1]]
        return True

    def answer(self, sent_ns: int, round_trip_ns: int) -> bool:
        """Record the first response to a heartbeat."""
        self._echo_ns = sent_ns
        if sent_ns > self._sent_ns[0] or sent_ns not in self._sent_ns:
            return False
        index = self._sent_ns.index(sent_ns)
        self._round_trips_ns[index] = self._round_trips_ns[index] or max(1, round_trip_ns)
        return True

    def answer_previous(self, now_ns: int) -> bool:
        """Record a response to the heartbeat before that of the latest response."""
        sent_ns = next((each for each in self._stamps_ns if each < self._echo_ns), 0)
        return sent_ns > 0 and self.answer(sent_ns, now_ns - sent_ns)

    def fields(self) -> list[int]:
        """The log as `LOG_FIELDS` numbers."""
        return self._sent_ns + self._round_trips_ns


def read_log(fields: Sequence[int]) -> list[SentHeartbeat]:
    """The heartbeats in the result of `HeartbeatLog.fields`, oldest first."""
    pairs = zip(fields[:HEARTBEATS_MAX], fields[HEARTBEATS_MAX:], strict=True)
    return sorted(SentHeartbeat(*pair) for pair in pairs if pair[0])
