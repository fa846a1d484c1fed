"""Tracks the leader and the time without one, from events. Pure.

The supervisor uses `Leadership` while events happen. `reigns` computes the history from the event
file: a *reign* is one uninterrupted period of one leader.

A leader is *lost* when its process ends or is paused, when it steps down, or when another is
elected in a higher term. A paused leader that resumes before an election is *regained*.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Literal

from conclave.cluster.model.document import Event, Reign

Change = Literal["elected", "regained"]


class Leadership:
    """The current leader, as the supervisor knows it. Times are milliseconds of any one clock."""

    def __init__(self) -> None:
        self.leader: str | None = None
        self.term = 0
        self.elections = 0
        self._leaderless_ms = 0.0
        self._vacant_since: float | None = None

    def elected(self, node: str, term: int, now_ms: float) -> Change | None:
        """Record a node's report that it leads; None = a repetition, or an old term."""
        if term < self.term or (term == self.term and self.leader == node):
            return None
        change: Change = "elected" if term > self.term else "regained"
        self._end_vacancy(now_ms)
        self.leader, self.term = node, term
        self.elections += change == "elected"
        return change

    def lost(self, node: str, now_ms: float) -> bool:
        """Record that a node no longer leads; False = it did not lead."""
        if self.leader != node:
            return False
        self.leader = None
        self._vacant_since = now_ms
        return True

    def leaderless_ms(self, now_ms: float) -> float:
        """Total time without a leader since the first election, the current gap included."""
        running = now_ms - self._vacant_since if self._vacant_since is not None else 0.0
        return self._leaderless_ms + running

    def _end_vacancy(self, now_ms: float) -> None:
        if self._vacant_since is not None:
            self._leaderless_ms += now_ms - self._vacant_since
            self._vacant_since = None


def reigns(events: Iterable[Event]) -> list[Reign]:
    """The history of leaders, oldest first.

    Events of several runs may follow each other. Each run has its own clock (`t_ms`), so gaps and
    durations across runs are unknown.
    """
    rows: list[Reign] = []
    began: float | None = None
    ended: float | None = None
    reason = "start"
    clock_ms = 0.0
    for event in events:
        if event["type"] == "cluster.starting" or event["t_ms"] < clock_ms:
            # A clock that goes back shows another run, even if a full disk has lost its first
            # event.
            began, ended, reason = None, None, "start"
        clock_ms = event["t_ms"]
        match event["type"]:
            case "leader.elected" | "leader.regained" if _names_leader(event):
                _end_last_reign(rows, event, began)
                gap = None if ended is None else event["t_ms"] - ended
                rows.append(_reign(event, gap, reason))
                began, ended, reason = event["t_ms"], None, "higher term"
            case "leader.lost":
                ago_ms = event.get("ago_ms")  # the supervisor of an external etcd notices it late
                ended = max(began or 0, event["t_ms"] - (ago_ms if type(ago_ms) is float else 0))
                _end_last_reign(rows, {**event, "t_ms": ended}, began)
                began, reason = None, event.get("cause", "unknown")
    return rows


def _names_leader(event: Event) -> bool:
    """Whether an event has the fields of an election. Another program may have written to the
    file."""
    return isinstance(event.get("node"), str) and type(event.get("term")) is int


def _reign(event: Event, gap_ms: float | None, reason: str) -> Reign:
    return {
        "leader": event["node"],
        "term": event["term"],
        "since": event["ts"],
        "until": None,
        "duration_ms": None,
        "gap_ms": gap_ms,
        "reason": reason,
        "cause": None,
    }


def _end_last_reign(rows: list[Reign], event: Event, began_ms: float | None) -> None:
    if rows and rows[-1]["until"] is None and began_ms is not None:
        rows[-1]["until"] = event["ts"]
        rows[-1]["duration_ms"] = event["t_ms"] - began_ms
