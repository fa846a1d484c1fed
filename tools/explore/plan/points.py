"""Finds the points that all clean runs have in common.

A segment of a key that differs between the runs becomes `*`, and so does one that makes many keys
of one kind. Of equal requests, the first, the second and the last are points. So is the first one
of each step, of each replica and of each content. On Kubernetes, a write that changes nothing is
not a point.
"""

from __future__ import annotations

import re
from bisect import bisect_left
from collections import defaultdict
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from itertools import accumulate
from typing import Final, NamedTuple

from conclave.cluster.model import trace
from conclave.cluster.model.point import ANY, Point, escaped
from conclave.cluster.model.trace import Record
from conclave.tools.explore.records import EVENTS, LEASES, resource_of, without_numbers
from conclave.tools.explore.result import RunResult

NOT_POINTS: Final = frozenset(
    {trace.CONNECT, trace.DISCONNECT, trace.END, trace.PROGRESS, trace.DROPPED, "unwatch"}
    | {"http", "health", "status", "alarm", "member-list"}
)
"""Records that are not requests, and requests that only discover the cluster."""
UPDATES: Final = frozenset({"update", "patch"})
NUMBERED_MAX: Final = 4
"""More keys that differ only in numbers count as equal."""
SIBLINGS_MAX: Final = 16
"""More keys that differ only in their last segment count as equal."""
LEADING_WORDS: Final = re.compile(r"(?:[A-Za-z]+[-_.:=])*")
Subject = tuple[str, str]
"""A service and a verb."""
Segment = tuple[int, str]
"""A part of an escaped key between slashes, with its place."""


class SeenPoint(NamedTuple):
    """A point with its record in the first clean run."""

    point: Point
    record: Record


def requests_of(run: RunResult) -> list[Record]:
    """Return the records of a run that may be points."""
    records = (each for each in run.records if each.time_ms <= run.ended_ms)
    return [it for it in records if it.verb not in NOT_POINTS and resource_of(it) != EVENTS]


def occurrences(point: Point, records: Sequence[Record], owners: Mapping[str, str]) -> list[Record]:
    """Return the records that count for a point. `owners` has the service of each replica."""
    own = (each for each in records if owners.get(each.service) == point.service)
    return [each for each in own if point.fits(each.verb, each.key)]


def find_points(
    runs: Sequence[RunResult], owners: Mapping[str, str], hide: Callable[[str], str]
) -> list[SeenPoint]:
    """Return the points in the order of the first run.

    Args:
        hide: replaces secrets. The name of a point has none.
    """
    by_subject = [_by_subject(run, owners) for run in runs]
    found, idle = list[SeenPoint](), _idle_records(runs[0].records)
    for subject in by_subject[0]:
        records = [each.get(subject, []) for each in by_subject]
        patterns = _patterns([{each.key for each in own} for own in records], hide)
        indexes = [_by_segment(own) for own in records]
        for pattern in dict.fromkeys(patterns.values()):
            point = Point(*subject, pattern)
            equal = [
                occurrences(point, _candidates(pattern, own, index), owners)
                for own, index in zip(records, indexes, strict=True)
            ]
            # A key may fit a pattern, and be a point by its own name.
            rows = enumerate(zip(*equal, strict=False), 1)
            own_rows = {
                number: row
                for number, row in rows
                if patterns[row[0].key] == pattern and row[0] not in idle
            }
            found += (
                SeenPoint(Point(*subject, pattern, number), own_rows[number][0])
                for number in _distinct(own_rows, runs)
            )
    return sorted(found, key=lambda each: each.record.time_ms)


def _idle_records(records: Sequence[Record]) -> set[Record]:
    """Return the writes to Kubernetes that have changed nothing, and the events of its Leases. A
    change has a newer version than any that was seen before the request."""
    found = {it for it in records if it.verb == trace.EVENT and resource_of(it) == LEASES}
    ended = sorted((each.ended_ms, each.revision) for each in records if resource_of(each))
    newest = [0, *accumulate((revision for _, revision in ended), max)]
    for record in (it for it in records if resource_of(it) and it.verb in trace.KUBERNETES_WRITES):
        known = newest[bisect_left(ended, (record.time_ms, 0))]
        is_old = record.verb in UPDATES and 0 < record.revision <= known
        if is_old or "dry run" in record.request:
            found.add(record)
    return found


def _is_heartbeat(record: Record) -> bool:
    return record.verb == trace.KEEP_ALIVE or resource_of(record) == LEASES


def _by_subject(run: RunResult, owners: Mapping[str, str]) -> dict[Subject, list[Record]]:
    found = defaultdict[Subject, list[Record]](list)
    for record in requests_of(run):
        found[owners[record.service], record.verb].append(record)
    return found


def _by_segment(records: Sequence[Record]) -> dict[Segment, list[Record]]:
    found = defaultdict[Segment, list[Record]](list)
    for record in records:
        for segment in enumerate(escaped(record.key).split("/")):
            found[segment].append(record)
    return found


def _candidates(
    pattern: str, records: Sequence[Record], index: Mapping[Segment, Sequence[Record]]
) -> Sequence[Record]:
    """Return the records whose keys have the rarest fixed segment of a pattern."""
    fixed = (each for each in enumerate(pattern.split("/")) if ANY not in each[1])
    return min((index.get(each, ()) for each in fixed), key=len, default=records)


def _distinct(rows: Mapping[int, Sequence[Record]], runs: Sequence[RunResult]) -> set[int]:
    """Choose among equal requests. A row has the record of each run for one occurrence."""
    numbers, firsts = list(rows), dict[object, int]()
    for number, row in rows.items():
        kinds = {_kind_of(record, run) for record, run in zip(row, runs, strict=True)}
        if len(kinds) == 1:
            firsts.setdefault(kinds.pop(), number)
    # The number of the last keep-alive depends on the speed of the run.
    last = [each for each in numbers[-1:] if not _is_heartbeat(rows[each][0])]
    return {*numbers[:2], *last, *firsts.values()}


def _kind_of(record: Record, run: RunResult) -> tuple[str, int, str]:
    step = 0 if _is_heartbeat(record) else run.step_at(record.time_ms)
    content = record.response if record.verb == trace.EVENT else record.request
    return record.service, step, without_numbers(content)


def _patterns(keys: Sequence[Collection[str]], hide: Callable[[str], str]) -> dict[str, str]:
    """Return the pattern of each key of the first run. `keys` has those of each run."""
    common = set.intersection(*({part for key in own for part in key.split("/")} for own in keys))
    patterns = {key: "/".join(_segments(key, common, hide)) for key in sorted(keys[0])}
    for merge, most in ((_without_numbers, NUMBERED_MAX), (_any_sibling, SIBLINGS_MAX)):
        groups = defaultdict[str, set[str]](set)
        for pattern in patterns.values():
            groups[merge(pattern)].add(pattern)
        merged = {wide: _narrowed(wide, own) for wide, own in groups.items() if len(own) > most}
        patterns = {key: merged.get(merge(each), each) for key, each in patterns.items()}
    return patterns


def _narrowed(wide: str, patterns: Collection[str]) -> str:
    """Return a pattern with the segments that all of `patterns` have in common, such as `v1`."""
    columns = zip(wide.split("/"), *(each.split("/") for each in patterns), strict=True)
    return "/".join(own[0] if len(set(own)) == 1 else either for either, *own in columns)


def _segments(key: str, common: Collection[str], hide: Callable[[str], str]) -> Iterator[str]:
    shown = hide(key).split("/")
    for segment, word in zip(key.split("/"), escaped(key).split("/"), strict=True):
        if segment not in shown:
            yield ANY
        else:
            yield word if segment in common else _stem(word) + ANY


def _stem(word: str) -> str:
    """Return the beginning of a segment that is not generated: `job-` of `job-8f3a`. Eight random
    hex digits may all be letters."""
    found = LEADING_WORDS.match(word)
    return re.sub(r"\b[a-f]{4,}\b.*", "", found[0] if found else "")


def _without_numbers(pattern: str) -> str:
    return "/".join(_stem(it) + ANY if _has_number(it) else it for it in pattern.split("/"))


def _has_number(word: str) -> bool:
    """An escaped byte may be a part of a binary number, but a space is text."""
    return any(map(str.isdigit, word.replace(escaped(" "), "")))


def _any_sibling(pattern: str) -> str:
    parent, slash, _ = pattern.rpartition("/")
    return f"{parent}{slash}{ANY}"
