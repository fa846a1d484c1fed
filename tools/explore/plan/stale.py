"""Finds the points of the fault `stale`.

A controller restarts after each step that changes a resource. Its list then lacks that step, or
the last two such steps: deleting an object and creating it again takes two.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Final

from msgspec.structs import replace

from conclave.cluster.model.point import Point
from conclave.cluster.model.trace import EVENT, WATCH, Record
from conclave.tools.explore.model.records import allows_stale, resource_of
from conclave.tools.explore.model.result import RunResult
from conclave.tools.explore.model.scenario import Scenario
from conclave.tools.explore.plan.points import SeenPoint

STEPS_BACK: Final = 2


def stale_points(
    scenario: Scenario, clean: RunResult, points: Sequence[SeenPoint]
) -> Iterator[Point]:
    """Yield the points, some of them twice."""
    if scenario.is_one_shot:
        return
    firsts = {(it.service, it.group, it.key): it for it in clean.records[::-1] if allows_stale(it)}
    for listed in reversed(firsts.values()):
        if point := _point_of(listed, scenario.owners[listed.service], points):
            steps = _changing_steps(listed, clean)
            for place, step in enumerate(steps, 1):
                for first_unseen in reversed(steps[:place][-STEPS_BACK:]):
                    as_of = clean.action_of(first_unseen - 1)
                    yield replace(point, step=step, as_of=as_of)


def _point_of(listed: Record, service: str, points: Sequence[SeenPoint]) -> Point | None:
    """The namespace may be random or hidden. Resources are never merged."""
    for point, _ in points:
        if point.service == service and point.fits(listed.verb, listed.key):
            key = "/".join([resource_of(listed), *point.key.split("/")[1:]])
            return Point(service, listed.verb, key)
    return None


def _changing_steps(listed: Record, clean: RunResult) -> list[int]:
    """Without a watch, the trace does not show them, so all steps count."""
    resource = listed.group, resource_of(listed)
    own = [it for it in clean.records if (it.group, resource_of(it)) == resource]
    if any(each.verb == WATCH for each in own):
        times_ms = [each.time_ms for each in own if each.verb == EVENT]
    else:
        times_ms = [each.time_ms for each in clean.steps]
    return sorted(set(map(clean.action_at, times_ms)) - {0})
