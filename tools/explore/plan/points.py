"""Finds the points that all clean runs have in common.

Each write with a new content is a point. Of equal requests, the first, the second and the last are
points, and so is the first one of each step and of each replica. All other requests and events get
a reason (`coverage`).
"""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from math import inf
from typing import Final, NamedTuple

from msgspec.structs import replace

from conclave.cluster.model.point import Point, pastable
from conclave.cluster.model.trace import EVENT, Record
from conclave.tools.explore.model.records import (
    CHANGES,
    grouped,
    is_change,
    is_idle,
    is_lease,
    is_refused_write,
    is_renewal,
    resource_of,
    without_numbers,
    words_of,
)
from conclave.tools.explore.model.result import CleanResult
from conclave.tools.explore.plan.coverage import (
    CONTENTS_IN_STEP_MAX,
    LeftOut,
    Reason,
    count_left_out,
    requests_of,
)
from conclave.tools.explore.plan.patterns import NUMBERED_MAX, KeyIndex, patterns_of, similar_points
from conclave.tools.explore.plan.writes import Row, WriteMatch, Writes

DELETED: Final = re.compile(r"\bdeleted [1-9]")
"""In the response of a transaction."""


class SeenPoint(NamedTuple):
    """A point with its record in the first clean run."""

    point: Point
    record: Record


class _Write(NamedTuple):
    series: Writes
    row: Row


@dataclass(slots=True)
class Points:
    """The points of a search."""

    seen: list[SeenPoint] = field(default_factory=list)
    """In the order of the first clean run."""
    similar: list[SeenPoint] = field(default_factory=list)
    """Left out of a whole search, because points with similar keys stand for them."""
    left_out: list[LeftOut] = field(default_factory=list)
    writes: dict[Point, _Write] = field(default_factory=dict)
    """Each write that all clean runs have, under each of its names, even if it is left out."""

    def write_at(self, point: Point) -> Record | None:
        """Return the first clean run's record of a write; None = only its number identifies it."""
        write = self._write(point)
        return write.row[0] if write else None

    def has_writes(self, point: Point) -> bool:
        """Whether the search has points with the service, the verb and the key of this write."""
        place = point.service, point.verb, point.key
        return any((each.service, each.verb, each.key) == place for each in self.writes)

    def match(self, point: Point) -> WriteMatch | None:
        """Return how a run finds a write; None = only its number identifies it."""
        write = self._write(point)
        return write.series.match(write.row) if write else None

    def _write(self, point: Point) -> _Write | None:
        """A name with a step may have `*` for a segment that a report has hidden."""
        point = replace(point, before=False)
        if point in self.writes or point.step is None:
            return self.writes.get(point)
        own = (each for each in self.writes if each.service == point.service)
        keys = {each.key for each in own if point.fits(each.verb, each.key)}
        return self.writes.get(replace(point, key=keys.pop())) if len(keys) == 1 else None


def occurrences(point: Point, records: Sequence[Record], owners: Mapping[str, str]) -> list[Record]:
    """Return the records that count for a point. `owners` has the service of each replica."""
    own = (each for each in records if owners.get(each.service) == point.service)
    return [each for each in own if point.fits(each.verb, each.key)]


def find_points(
    runs: Sequence[CleanResult], owners: Mapping[str, str], hide: Callable[[str], str]
) -> Points:
    """Return the points of clean runs.

    Args:
        hide: replaces secrets. The name of a point has none.
    """
    points = Points()
    reasons = list[tuple[Record, Reason]]()
    new_writes = set(_new_writes(runs[0]))
    for point, own, fitting in _series(runs, owners, hide):
        if point.verb in CHANGES and not all(map(is_renewal, own)):
            rows = _write_rows(point, own, fitting, runs, points)
        else:
            rows = _numbered_rows(point, own, fitting)
        is_series = len({each.key for each in own}) > NUMBERED_MAX  # such as jobs/*
        chosen = _first_of_kinds(rows, runs)
        if not is_series:
            chosen |= _with_new_content(rows, runs, new_writes)
        points.seen += (SeenPoint(name, row[0]) for name, row in rows.items() if name in chosen)
        names = {row[0]: name for name, row in rows.items()}
        for it in own:
            if names.get(it) not in chosen:
                why = _reason(it, in_all=it in names, is_series=is_series, is_new=it in new_writes)
                reasons.append((it, why))
    points.seen.sort(key=lambda each: each.record.time_ms)
    similar = similar_points(dict(points.seen), runs[0])
    points.similar = [each for each in points.seen if each.point in similar]
    points.seen = [each for each in points.seen if each.point not in similar]
    reasons += ((each.record, "similar-key") for each in points.similar)
    points.left_out = count_left_out(runs, reasons)
    return points


def _series(
    runs: Sequence[CleanResult], owners: Mapping[str, str], hide: Callable[[str], str]
) -> Iterator[tuple[Point, list[Record], list[list[Record]]]]:
    """Yield each pattern of keys, the first run's requests that it names, and each run's requests
    that fit it. A key may fit a pattern, and be a point by its own name."""
    by_verb = [grouped(requests_of(run), lambda it: (owners[it.service], it.verb)) for run in runs]
    for service, verb in by_verb[0]:
        records = [each[service, verb] for each in by_verb]
        keys = [{each.key for each in own} for own in records]
        patterns = patterns_of(keys, hide)
        indexes = [KeyIndex(own) for own in records]
        for pattern in dict.fromkeys(patterns.values()):
            point = Point(service, verb, pastable(pattern))
            fitting = [occurrences(point, index.candidates(pattern), owners) for index in indexes]
            yield point, [it for it in fitting[0] if patterns[it.key] == pattern], fitting


def _numbered_rows(
    point: Point, own: Sequence[Record], fitting: Sequence[Sequence[Record]]
) -> dict[Point, Row]:
    """Pair the requests of the runs by their number. The events of a Lease are not points."""
    named = {it for it in own if not is_idle(it) and not (it.verb == EVENT and is_lease(it))}
    rows = enumerate(zip(*fitting, strict=False), 1)
    return {replace(point, occurrence=number): row for number, row in rows if row[0] in named}


def _write_rows(
    point: Point,
    own: Sequence[Record],
    fitting: Sequence[Sequence[Record]],
    runs: Sequence[CleanResult],
    points: Points,
) -> dict[Point, Row]:
    """Name each write by its number if that is reliable, and else by its step. Both names are added
    to `points.writes`."""
    writes = Writes(fitting, runs)
    named = set(own)
    own_rows = [each for each in writes.rows() if each[0] in named]
    places = writes.places(own_rows)
    numbers = {it: number for each in fitting for number, it in enumerate(each, 1)}
    # Chance decides how many writes change nothing, so no number after the first is reliable.
    first_idle = min((number for it, number in numbers.items() if is_idle(it)), default=inf)
    rows = dict[Point, Row]()
    for row in own_rows:
        step, in_step = places[row]
        name = replace(point, step=step, occurrence=in_step)
        points.writes[name] = _Write(writes, row)
        number = numbers[row[0]]
        if all(numbers[each] == number for each in row):
            by_number = replace(point, occurrence=number)
            points.writes[by_number] = _Write(writes, row)
            if number < first_idle:
                name = by_number
        rows[name] = row
    return rows


def _first_of_kinds(rows: Mapping[Point, Row], runs: Sequence[CleanResult]) -> set[Point]:
    """Choose the first two requests, the last one, and the first one of each step, replica and
    form."""
    firsts = dict[object, Point]()
    for name, row in rows.items():
        kinds = {_kind_of(record, run) for record, run in zip(row, runs, strict=True)}
        if len(kinds) == 1:
            firsts.setdefault(kinds.pop(), name)
    # The number of a controller's failed writes, and of keep-alives, depends on the run's speed.
    names = [name for name, row in rows.items() if not is_refused_write(row[0])]
    chosen = {*names[:2], *firsts.values()}
    if names and not is_renewal(rows[names[-1]][0]):
        chosen.add(names[-1])
    return chosen


def _kind_of(record: Record, run: CleanResult) -> tuple[object, ...]:
    step = 0 if is_renewal(record) else run.step_at(record.time_ms)
    return record.service, step, record.group, without_numbers(words_of(record))


def _with_new_content(
    rows: Mapping[Point, Row], runs: Sequence[CleanResult], new_writes: Collection[Record]
) -> set[Point]:
    """Choose the requests that differ from earlier ones, even if only in a number."""
    by_step = defaultdict[int, list[Point]](list)
    seen = set[object]()
    for name, (first, *others) in rows.items():
        step = runs[0].action_at(first.time_ms)
        content = _content_of(first)
        is_stable = all(_content_of(each) == content for each in others)
        is_new = is_stable and (step, content) not in seen and first.verb != EVENT
        seen.add((step, content))
        if first in new_writes or (is_new and not is_renewal(first)):
            by_step[step].append(name)
    return {name for names in by_step.values() for name in names[:CONTENTS_IN_STEP_MAX]}


def _content_of(record: Record) -> tuple[str, bool]:
    return record.content or record.request, is_change(record)


def _new_writes(run: CleanResult) -> Iterator[Record]:
    """Yield the changes that do not repeat the last change of their key. The API server stores no
    repetition, so each of its changes has something new, if only a timestamp."""
    last = dict[tuple[str, str], tuple[str, str]]()
    for record in run.records:
        if not is_change(record) and record.verb != "revoke":
            continue
        if record.verb in ("delete", "revoke") or DELETED.search(record.response):
            last.clear()  # it may have removed any key
        key = record.group, record.key
        write = record.verb, record.content
        if is_change(record) and (last.get(key) != write or resource_of(record)):
            yield record
        last[key] = write


def _reason(record: Record, *, in_all: bool, is_series: bool, is_new: bool) -> Reason:
    if is_renewal(record):
        return "heartbeat"
    if is_idle(record):
        return "no-change" if record.unchanged else "conflict"
    if not in_all:
        return "not-in-all-runs"
    if is_series:
        return "similar-key"
    if record.verb == EVENT:
        return "later-event"
    return "too-many" if is_new else "repeated"
