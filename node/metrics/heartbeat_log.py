"""The last heartbeats to one peer, each with its response. Pure.

A histogram of round trips cannot show the heartbeats that got no response. This log can.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final, NamedTuple

HEARTBEATS_MAX: Final = 64
"""More than 3 s at the default interval."""
LOG_FIELDS: Final = 2 * HEARTBEATS_MAX


class SentHeartbeat(NamedTuple):
    """Times are nanoseconds of the monotonic clock."""

    sent_ns: int
    round_trip_ns: int
    """0 = no response so far."""


class HeartbeatLog:
    """The writer's side."""

    def __init__(self) -> None:
        self._sent_ns = [0] * HEARTBEATS_MAX
        self._round_trips_ns = [0] * HEARTBEATS_MAX
        self._echo_ns = 0
        """When the heartbeat of the latest response was sent."""

    def add(self, sent_ns: int) -> None:
        """Add a heartbeat, and forget the oldest."""
        if sent_ns != self._sent_ns[0]:  # responses could not tell the two apart
            self._sent_ns = [sent_ns, *self._sent_ns[:-1]]
            self._round_trips_ns = [0, *self._round_trips_ns[:-1]]

    def answer(self, sent_ns: int, round_trip_ns: int) -> None:
        """Record the first response to a heartbeat."""
        self._echo_ns = sent_ns
        if sent_ns in self._sent_ns:
            index = self._sent_ns.index(sent_ns)
            self._round_trips_ns[index] = self._round_trips_ns[index] or max(1, round_trip_ns)

    def answer_previous(self, now_ns: int) -> None:
        """Record a response to the heartbeat before that of the latest response."""
        if sent_ns := next((each for each in self._sent_ns if each < self._echo_ns), 0):
            self.answer(sent_ns, now_ns - sent_ns)

    def fields(self) -> list[int]:
        """The log as `LOG_FIELDS` numbers."""
        return self._sent_ns + self._round_trips_ns


def read_log(fields: Sequence[int]) -> list[SentHeartbeat]:
    """The heartbeats in the result of `HeartbeatLog.fields`, oldest first."""
    pairs = zip(fields[:HEARTBEATS_MAX], fields[HEARTBEATS_MAX:], strict=True)
    return sorted(SentHeartbeat(*pair) for pair in pairs if pair[0])
