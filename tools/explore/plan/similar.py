"""Finds the points that add nothing, because many keys differ only in one inner segment.

A few of the keys `users/<name>/profile` stand for all. Unlike the keys that `patterns` merges, they
keep their own names.
"""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Iterable, Mapping

from conclave.cluster.model.point import ANY, Point
from conclave.cluster.model.trace import Record
from conclave.tools.explore.model.records import is_change, resource_of, without_numbers, words_of
from conclave.tools.explore.model.result import RunResult
from conclave.tools.explore.plan.patterns import SIBLINGS_MAX


def similar_points(points: Mapping[Point, Record], run: RunResult) -> set[Point]:
    """Return the points that a search leaves out. `points` is in the order of the run."""
    kept = dict(points)
    for place in range(max((each.key.count("/") for each in points), default=0)):
        for series in _series(kept, place):
            for point in series.keys() - _samples(series, place, run):
                del kept[point]
    return points.keys() - kept.keys()


def _series(points: Mapping[Point, Record], place: int) -> Iterable[Mapping[Point, Record]]:
    """Return the large groups of points whose keys differ only in the segment at a place. A
    segment before a wildcard names a kind, as in `jobs/*` and `locks/*`."""
    groups = defaultdict[object, dict[Point, Record]](dict)
    for point, record in points.items():
        segments = point.key.split("/")
        if place < len(segments) - 1 and ANY not in segments[place + 1]:
            segments[place] = ANY
            subject = point.service, point.verb, record.group, resource_of(record)
            groups[subject, tuple(segments)][point] = record
    return [own for own in groups.values() if len({it.key for it in own}) > SIBLINGS_MAX]


def _samples(series: Mapping[Point, Record], place: int, run: RunResult) -> set[Point]:
    """Choose the first two points, the last one, and the first one of each kind. The lowest key of
    each kind is added, so that shards share a point even if the order of the keys is random."""
    kinds = defaultdict[object, list[Point]](list)
    for point, record in series.items():
        when = run.step_at(record.time_ms), point.occurrence
        result = record.outcome, is_change(record)
        kinds[record.service, when, result, _form(record, place)].append(point)
    first, second, *_, last = series
    firsts = (own[0] for own in kinds.values())
    lowest = (min(own, key=lambda it: it.key) for own in kinds.values())
    return {first, second, last, *firsts, *lowest}


def _form(record: Record, place: int) -> str:
    """Return a record's text without numbers, and without the segment that varies."""
    name = re.escape(record.key.split("/")[place])
    return without_numbers(re.sub(rf"(?<!\w){name}(?!\w)", ANY, words_of(record)))
