"""Chooses the events of a cluster that explain a trace, and puts them into words. Pure.

12:01:09.500  ── fault: pause app-1
12:01:12.704  ── new leader: n2, term 3
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Sequence
from itertools import groupby
from math import inf
from typing import Final, NamedTuple

from conclave.cluster.model.document import Event
from conclave.tools.terminal.view.event_view import parse_time
from conclave.tools.terminal.view.fault_view import first_of

FAULT_WORDS: Final = {"fault.set": "fault", "fault.cleared": "healed", "fault.expired": "healed"}
TOGETHER_MS: Final = 50.0
"""Faults with the same text share a mark if they follow each other within this time."""
OF_CLUSTER: Final = {
    "cluster.starting": "cluster starting",
    "cluster.stopping": "cluster stopping",
    "cluster.restored": "cluster restored to a saved state",
    "quorum.lost": "quorum lost",
    "quorum.regained": "quorum regained",
    "proxy.exited": "the proxy exited: its connections were closed, and records may be missing",
}


class Mark(NamedTuple):
    """An event between the records of a trace. The text is not escaped."""

    time_ms: float
    text: str


def marks_of(events: Iterable[Event], services: Collection[str]) -> list[Mark]:
    """Return the marks for the traces of some services.

    Members that exit because the cluster stops get no marks.
    """
    marks = list[Mark]()
    stopping = False
    for together in _bursts(events):
        event = together[0]
        stopping &= event["type"] != "cluster.starting"
        if not stopping and (text := _text(together, services)):
            marks.append(Mark(time_ms_of(event), text))
        stopping |= event["type"] == "cluster.stopping"
    return marks


def around(
    events: Sequence[Event], services: Collection[str], first_ms: float, since_ms: float = -inf
) -> list[Event]:
    """Return the events of the time that traces cover, and the faults that are active at its start.

    Args:
        first_ms: the time of the first record. The starts of the services before it are included.
        since_ms: the traces begin no earlier.
    """
    own = [event for event in events if event.get("node") in services]
    starts = {
        event["node"]: time_ms_of(event)
        for event in own
        if event["type"] == "service.spawned" and time_ms_of(event) <= first_ms
    }
    begin_ms = max(since_ms, min(starts.values(), default=first_ms))
    last = {event["node"]: event for event in own if event["type"].startswith("service.")}
    removed = [time_ms_of(event) for event in last.values() if event["type"] == "service.removed"]
    end_ms = max(removed) if removed and len(removed) == len(services) else inf
    active = dict[object, Event]()
    within = list[Event]()
    for event in events:
        if (time_ms := time_ms_of(event)) >= begin_ms:
            within += [event] if time_ms <= end_ms else []
        elif event["type"] == "fault.set":
            active[str(event.get("fault"))] = event
        elif event["type"] in FAULT_WORDS:
            active.pop(str(event.get("fault")), None)
        elif event["type"] == "cluster.starting":
            active.clear()
    return [*active.values(), *within]


def time_ms_of(event: Event) -> float:
    """Return the time of an event in milliseconds since 1970; 0 = it has none."""
    moment = parse_time(event.get("ts"))
    return moment.timestamp() * 1e3 if moment else 0.0


def _bursts(events: Iterable[Event]) -> Iterator[list[Event]]:
    """Yield each event alone, but the faults of one command together."""
    shown = (event for event in events if event["type"] != "fault.hit")
    for (kind, _), alike in groupby(shown, lambda event: (event["type"], event.get("text"))):
        first, *others = alike
        burst = [first]
        for event in others:
            if kind not in FAULT_WORDS or time_ms_of(event) - time_ms_of(burst[-1]) > TOGETHER_MS:
                yield burst
                burst = []
            burst.append(event)
        yield burst


def _text(together: Sequence[Event], services: Collection[str]) -> str:
    """Return the words of a mark; "" = there is none."""
    event = together[0]
    kind, name = event["type"], event.get("node")
    if kind in FAULT_WORDS:
        targets = first_of([str(each.get("target")) for each in together])
        place = "" if event.get("kind") == "pause" else " on"
        return f"{FAULT_WORDS[kind]}: {event.get('text')}{place} {targets}"
    if kind.startswith("service.") and name not in services:
        return ""
    match kind:
        case "service.spawned" | "node.serving":
            return f"{name} started"
        case "service.exited" | "node.exited":
            code = event.get("code")
            how = f"exit code {code}" if code is not None else event.get("signal")
            return f"{name} exited: {how or event.get('reason')}"
        case "leader.elected":
            return f"new leader: {name}, term {event.get('term')}"
    return OF_CLUSTER.get(kind, "")
