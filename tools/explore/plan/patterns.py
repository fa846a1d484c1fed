"""Gives the keys of the clean runs names that hold in the next run.

A segment of a key that differs between the runs becomes `*`, and so does one that makes many keys
of one kind. Many keys that differ only in an inner segment, as `users/<name>/profile` do, keep
their own names, and a few of them stand for all.
"""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from typing import Final

from conclave.cluster.model.point import ANY, Point, escaped
from conclave.cluster.model.trace import Record
from conclave.tools.explore.model.records import is_change, resource_of, without_numbers, words_of
from conclave.tools.explore.model.result import RunResult

NUMBERED_MAX: Final = 4
"""More keys that differ only in numbers count as equal."""
SIBLINGS_MAX: Final = 16
"""More keys that differ only in one segment count as equal."""
SEPARATOR: Final = re.compile(r"[-_.:=]")
LEADING_WORDS: Final = re.compile(rf"(?:[A-Za-z]+{SEPARATOR.pattern})*")


class KeyIndex:
    """Records by the segments of their keys, so that a pattern is not tried on all of them."""

    def __init__(self, records: Sequence[Record]) -> None:
        self._records = records
        self._by_segment = defaultdict[tuple[int, str], list[Record]](list)
        for record in records:
            for place, word in enumerate(escaped(record.key).split("/")):
                self._by_segment[place, word].append(record)

    def candidates(self, pattern: str) -> Sequence[Record]:
        """Return the records whose keys have the rarest fixed segment of a pattern."""
        fixed = [(place, word) for place, word in enumerate(pattern.split("/")) if ANY not in word]
        return min((self._by_segment[each] for each in fixed), key=len, default=self._records)


def patterns_of(keys: Sequence[Collection[str]], hide: Callable[[str], str]) -> dict[str, str]:
    """Return the pattern of each key of the first run. `keys` has those of each run."""
    segments = [{part for key in own for part in key.split("/")} for own in keys]
    common = set.intersection(*segments)
    stems = set.intersection(*(_stems(own) for own in segments))
    patterns = {key: "/".join(_segments(key, common, stems, hide)) for key in sorted(keys[0])}
    for widen, most in ((_any_number, NUMBERED_MAX), (_any_sibling, SIBLINGS_MAX)):
        groups = defaultdict[str, set[str]](set)
        for pattern in patterns.values():
            groups[widen(pattern)].add(pattern)
        merged = {wide: _narrowed(wide, own) for wide, own in groups.items() if len(own) > most}
        patterns = {key: merged.get(widen(each), each) for key, each in patterns.items()}
    return patterns


def similar_points(points: Mapping[Point, Record], run: RunResult) -> set[Point]:
    """Return the points for which those with similar keys stand. `points` is in the run's order."""
    kept = dict(points)
    depth = max((each.key.count("/") for each in points), default=0)
    for place in range(depth):
        for series in _large_groups(kept, place):
            for point in series.keys() - _samples(series, place, run):
                del kept[point]
    return points.keys() - kept.keys()


def _large_groups(points: Mapping[Point, Record], place: int) -> Iterable[Mapping[Point, Record]]:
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


def _narrowed(wide: str, patterns: Collection[str]) -> str:
    """Return a pattern with the segments that all of `patterns` have in common, such as `v1`."""
    columns = zip(wide.split("/"), *(each.split("/") for each in patterns), strict=True)
    return "/".join(own[0] if len(set(own)) == 1 else either for either, *own in columns)


def _segments(
    key: str, common: Collection[str], stems: Collection[str], hide: Callable[[str], str]
) -> Iterator[str]:
    shown = hide(key).split("/")
    for segment, word in zip(key.split("/"), escaped(key).split("/"), strict=True):
        if segment not in shown:
            yield ANY  # it has a secret
        elif segment in common:
            yield word
        else:
            yield _shared_stem(word, stems) + ANY


def _stems(segments: Iterable[str]) -> set[str]:
    """Return the beginnings of these segments, up to each separator."""
    words = map(escaped, segments)
    return {word[: found.end()] for word in words for found in SEPARATOR.finditer(word)}


def _shared_stem(word: str, stems: Collection[str]) -> str:
    """A generated part may have only letters, as in `test-xkqzt-db`, so all runs need the stem."""
    stem = _stem(word)
    while stem and stem not in stems:
        stem = stem[:-1]
    return stem


def _stem(word: str) -> str:
    """Return the beginning of a segment that is not generated: `job-` of `job-8f3a`. Eight random
    hex digits may all be letters."""
    found = LEADING_WORDS.match(word)
    return re.sub(r"\b[a-f]{4,}\b.*", "", found[0] if found else "")


def _any_number(pattern: str) -> str:
    return "/".join(_stem(it) + ANY if _has_number(it) else it for it in pattern.split("/"))


def _has_number(word: str) -> bool:
    """An escaped byte may be a part of a binary number, but a space is text."""
    return any(map(str.isdigit, word.replace(escaped(" "), "")))


def _any_sibling(pattern: str) -> str:
    parent, slash, _ = pattern.rpartition("/")
    return f"{parent}{slash}{ANY}"
