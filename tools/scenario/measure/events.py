"""Finds the pauses and the unexpected exits of services in the supervisor's events. Pure."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping
from math import inf
from typing import Any, NamedTuple

from conclave.tools.scenario.plan.step import Pause


class PauseSpan(NamedTuple):
    """A time in which a replica was paused."""

    replica: str
    began_ms: float
    ended_ms: float


def pauses_of(
    events: Iterable[Mapping[str, Any]],
    begin: str = "service.paused",
    ends: Collection[str] = Pause.end_events,
) -> list[PauseSpan]:
    """Return the times in which services were paused. The events have `at_ms`."""
    pauses, since_ms = [], dict[str, float]()
    for event in events:
        name = event.get("node", "")
        if event["type"] == begin:
            since_ms.setdefault(name, event["at_ms"])
        elif event["type"] in ends and name in since_ms:
            pauses.append(PauseSpan(name, since_ms.pop(name), event["at_ms"]))
    return [*pauses, *(PauseSpan(name, at_ms, inf) for name, at_ms in since_ms.items())]


def is_death(event: Mapping[str, Any]) -> bool:
    """Return whether a service has ended by itself."""
    return event["type"] == "service.exited" and not event["expected"]
