"""Finds the times without a leader, and the faults that caused them. Pure.

Such a *leader loss* begins with the fault that hit the leader, for example `kill n1`. It lasts
through the events `leader.lost` and `leader.elected`, and ends with `cluster.ready`.

Outages and elections in this time belong to that fault, whatever else fails meanwhile.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from math import inf
from typing import Any, NamedTuple

from conclave.tools.drill.report.document import Injection


class LeaderLoss(NamedTuple):
    """A time without a leader. Times as in the report."""

    injection: int
    """The last fault that hit the leader."""
    began_ms: float
    """When this fault was executed."""
    ended_ms: float
    """When the next leader had committed an entry; infinite = never."""

    def overlaps(self, began_ms: float, until_ms: float) -> bool:
        """Return whether there was no leader at some moment of an interval."""
        return self.began_ms <= until_ms and began_ms <= self.ended_ms


def leader_losses(
    injections: Sequence[Injection], events: Iterable[Mapping[str, Any]]
) -> list[LeaderLoss]:
    """Return the leader losses that faults caused, in order.

    Args:
        events: the supervisor's events, with `at_ms`.
    """
    losses: list[LeaderLoss] = []
    for event in events:
        at_ms = event["at_ms"]
        if event["type"] == "leader.lost":
            causes = [each for each in injections if _hits(each, event.get("node"), at_ms)]
            losses += [LeaderLoss(each.number, each.at_ms, inf) for each in causes[-1:]]
        elif event["type"] == "cluster.ready":
            losses = [loss._replace(ended_ms=min(loss.ended_ms, at_ms)) for loss in losses]
    return losses


def _hits(injection: Injection, node: str | None, at_ms: float) -> bool:
    """Return whether a fault was active on a node."""
    ended_ms = inf if injection.ended_ms is None else injection.ended_ms
    return injection.harmful and node in injection.nodes and injection.at_ms <= at_ms <= ended_ms


def cause_of(
    injections: Iterable[Injection], losses: Iterable[LeaderLoss], began_ms: float, until_ms: float
) -> int | None:
    """Return the number of the fault that caused an event or the beginning of an outage: the fault
    that removed the leader, else the last one; None = there was no fault yet."""
    taken = [loss.injection for loss in losses if loss.overlaps(began_ms, until_ms)]
    last = [each.number for each in injections if each.harmful and each.at_ms <= until_ms]
    return next(reversed(taken or last), None)
