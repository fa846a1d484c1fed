"""Finds the times without a leader, and the faults that caused them. Pure.

    kill n1 ── leader.lost ── raft.campaign ── leader.elected ── cluster.ready
    began_ms   lost_ms        campaign_ms      led_ms            ended_ms

Outages and the election of such a *leader loss* belong to its fault, whatever else fails meanwhile.
After a partition or a transfer, the campaign may come before `leader.lost`.

The event of a kill, a pause or a stop has the request ID of its step. Other faults act through
Raft, so the most likely one counts. An election without any such fault is *unexplained*.
"""

from __future__ import annotations

import re
from collections.abc import Container, Iterable, Iterator, Mapping, Sequence
from enum import IntEnum
from math import inf
from typing import Any, Final, NamedTuple, TypeAlias

from conclave.tools.drill.report.document import Election, Injection

Event: TypeAlias = Mapping[str, Any]
"""An event of the supervisor, with `at_ms`."""

VOTING_MS: Final = 250.0
"""Campaigns in this time before an election count as its beginning."""
AFTERMATH_MS: Final = 5_000.0
"""A fault may cause an election this long after its end, for example when a member returns."""
ESTIMATE_MS: Final = 250.0
"""In a recording without request IDs, the clock was estimated, and events may be this early."""
REMOVING: Final = frozenset(
    {"kill", "stop", "restart", "pause", "transfer", "remove", "replace", "restore"}
)


class LeaderLoss(NamedTuple):
    """A time without a leader. Times as in the report; infinite = never."""

    injection: int
    """The fault that caused it."""
    began_ms: float
    """When this fault was executed."""
    lost_ms: float
    """When the leader was known to be lost. It has not committed a write that was sent later."""
    led_ms: float
    """When a member led again."""
    ended_ms: float
    """When the supervisor had committed a write again."""
    campaign_ms: float | None = None
    """The first campaign since the fault; None = none was seen."""
    elected: bool = True
    """False = the same leader came back, or no member led again."""
    direct: bool = True
    """The fault was active on the leader. Otherwise, it is only the most likely cause."""
    signalled: bool = False
    """The leader was killed or paused, so the election cannot have begun before `lost_ms`."""

    def overlaps(self, began_ms: float, until_ms: float) -> bool:
        """Return whether there was no leader at some moment of an interval."""
        return self.began_ms <= until_ms and began_ms <= self.ended_ms


class Force(IntEnum):
    """How surely a fault removes a leader that it hits."""

    NONE = 0
    """It acts only between clients and members."""
    IMPAIRS = 1
    CUTS = 2
    REMOVES = 3


class Vacancy(NamedTuple):
    """The events from the loss of one leader until the next leader."""

    lost: Event
    ending: Event
    """The kill, pause or stop of the lost leader; empty = it kept running, or crashed."""
    campaigns_ms: Sequence[float]
    """All campaigns since the previous election."""
    led_ms: float = inf
    elected: bool = False


def leader_losses(injections: Sequence[Injection], events: Sequence[Event]) -> list[LeaderLoss]:
    """Return the leader losses that faults caused, in order."""
    faults = [each for each in injections if each.harmful and _force(each) > Force.NONE]
    ready = [event["at_ms"] for event in events if event["type"] == "cluster.ready"]
    losses = []
    # A step such as `recover` stops the leader because of an earlier fault.
    repairs = {each.request for each in injections if not each.harmful}
    for vacancy in _vacancies(each for each in events if not _is_part_of(each, repairs)):
        lost_ms = vacancy.lost["at_ms"]
        if (fault := _cause(faults, vacancy)) is not None:
            campaigns = (at_ms for at_ms in vacancy.campaigns_ms if at_ms >= fault.at_ms)
            losses.append(
                LeaderLoss(
                    injection=fault.number,
                    began_ms=fault.at_ms,
                    lost_ms=max(lost_ms, fault.at_ms),
                    led_ms=vacancy.led_ms,
                    ended_ms=next((at_ms for at_ms in ready if at_ms >= lost_ms), inf),
                    campaign_ms=next(campaigns, None),
                    elected=vacancy.elected,
                    direct=_hits(fault, vacancy),
                    signalled=_is_signalled(vacancy),
                )
            )
    return losses


def unexplained_elections(
    events: Iterable[Event], losses: Iterable[LeaderLoss], ended_ms: float
) -> tuple[Election, ...]:
    """Return the elections during the load that ended none of these losses."""
    explained = {loss.led_ms for loss in losses if loss.elected}
    return tuple(
        Election(at_ms=event["at_ms"], node=event.get("node", ""), term=event.get("term", 0))
        for event in events
        if event["type"] == "leader.elected"
        and 0 <= event["at_ms"] < ended_ms
        and event["at_ms"] not in explained
    )


def times_without_leader(events: Sequence[Event]) -> list[tuple[float, float]]:
    """Return from when until when the supervisor knew of no leader, whatever the cause."""
    return [(vacancy.lost["at_ms"], vacancy.led_ms) for vacancy in _vacancies(events)]


def _vacancies(events: Iterable[Event]) -> Iterator[Vacancy]:
    vacancy: Vacancy | None = None
    campaigns: list[float] = []
    endings: dict[str, Event] = {}
    for event in events:
        kind, node, at_ms = event["type"], event.get("node", ""), event["at_ms"]
        if _ends_node(event):
            endings.setdefault(node, event)
        elif kind in ("node.starting", "node.resumed", "node.failed"):
            endings.pop(node, None)
        elif kind == "raft.campaign":
            campaigns.append(at_ms)
        elif kind == "leader.lost":
            if vacancy is not None:
                yield vacancy._replace(campaigns_ms=tuple(campaigns))
            vacancy = Vacancy(event, endings.pop(node, {}), ())
        elif kind == "leader.regained" and vacancy is not None:
            yield vacancy._replace(campaigns_ms=tuple(campaigns), led_ms=at_ms)
            vacancy = None
        elif kind == "leader.elected":
            vacancy = vacancy or Vacancy({"at_ms": at_ms}, {}, ())
            yield vacancy._replace(campaigns_ms=campaigns, led_ms=at_ms, elected=True)
            vacancy, campaigns = None, []
    if vacancy is not None:
        yield vacancy._replace(campaigns_ms=campaigns)


def _is_part_of(event: Event, repairs: Container[str]) -> bool:
    return event.get("request") in repairs and _ends_node(event)


def _ends_node(event: Event) -> bool:
    match event:
        case (
            {"type": "node.paused" | "node.stopping"}
            | {"type": "node.signalled", "signal": "SIGKILL"}
            | {"type": "node.exited", "reason": "killed"}
        ):
            return True
    return False


def _cause(faults: Sequence[Injection], vacancy: Vacancy) -> Injection | None:
    """Return the fault whose request ended the leader. Without an ID, return the strongest fault on
    the leader, else the strongest active fault, else the last one if it has just ended.
    None = no fault of the drill can have caused the loss."""

    def likelihood(fault: Injection) -> tuple[bool, Force, int]:
        force = _force(fault) if _is_active(fault, vacancy) else Force.NONE
        return _hits(fault, vacancy), force, fault.number

    lost_ms = vacancy.lost["at_ms"]
    if request := vacancy.ending.get("request"):
        return next((each for each in faults if each.request == request), None)
    possible = [each for each in faults if _may_cause(each, vacancy)]
    earlier = [each for each in possible if each.at_ms <= lost_ms]
    if vacancy.ending and not earlier:
        estimated = (each for each in possible if not each.request)
        return next((each for each in estimated if each.at_ms <= lost_ms + ESTIMATE_MS), None)
    return max(earlier, key=likelihood, default=None)


def _may_cause(fault: Injection, vacancy: Vacancy) -> bool:
    if not vacancy.ending:
        return fault.ended_ms is None or vacancy.lost["at_ms"] <= fault.ended_ms + AFTERMATH_MS
    if vacancy.ending["type"] == "node.exited":  # a failpoint can do that too
        return _hits(fault, vacancy) and fault.verb not in ("link", "partition")
    return _hits(fault, vacancy) and fault.verb in REMOVING


def _force(fault: Injection) -> Force:
    if fault.verb in REMOVING:
        return Force.REMOVES
    words = set(re.findall(r"\w+", fault.text)) if fault.verb == "link" else set()
    if "client" in words:
        return Force.NONE
    return Force.CUTS if fault.verb == "partition" or "blocked" in words else Force.IMPAIRS


def _hits(fault: Injection, vacancy: Vacancy) -> bool:
    """Return whether a fault was active on the lost leader."""
    if fault.request == vacancy.ending.get("request"):
        return True
    nodes = fault.nodes[:1] if fault.verb == "transfer" else fault.nodes
    return vacancy.lost.get("node") in nodes and _is_active(fault, vacancy)


def _is_active(fault: Injection, vacancy: Vacancy) -> bool:
    """Return whether a fault lasted until the leader was lost, or until the election began."""
    voting = (at_ms for at_ms in vacancy.campaigns_ms if at_ms >= vacancy.led_ms - VOTING_MS)
    return fault.ended_ms is None or fault.ended_ms >= min([vacancy.lost["at_ms"], *voting])


def _is_signalled(vacancy: Vacancy) -> bool:
    return vacancy.ending.get("type") in ("node.signalled", "node.paused", "node.exited")


def cause_of(
    injections: Iterable[Injection], losses: Iterable[LeaderLoss], began_ms: float, until_ms: float
) -> int | None:
    """Return the number of the fault that caused the beginning of an outage: the fault that removed
    the leader, else the last one; None = there was no fault yet."""
    taken = [loss.injection for loss in losses if loss.overlaps(began_ms, until_ms)]
    last = [each.number for each in injections if each.harmful and each.at_ms <= until_ms]
    return next(reversed(taken or last), None)
