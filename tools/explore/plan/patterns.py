"""Gives the keys of the clean runs names that hold in the next run.

A segment of a key that differs between the runs becomes `*`, and so does one that makes many keys
of one kind.
"""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from typing import Final

from conclave.cluster.model.point import ANY, escaped
from conclave.cluster.model.trace import Record

NUMBERED_MAX: Final = 4
"""More keys that differ only in numbers count as equal."""
SIBLINGS_MAX: Final = 16
"""More keys that differ only in one segment count as equal."""
LEADING_WORDS: Final = re.compile(r"(?:[A-Za-z]+[-_.:=])*")
Segment = tuple[int, str]
"""A part of an escaped key between slashes, with its place."""


def patterns_of(keys: Sequence[Collection[str]], hide: Callable[[str], str]) -> dict[str, str]:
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


def by_segment(records: Sequence[Record]) -> dict[Segment, list[Record]]:
    found = defaultdict[Segment, list[Record]](list)
    for record in records:
        for segment in enumerate(escaped(record.key).split("/")):
            found[segment].append(record)
    return found


def candidates(
    pattern: str, records: Sequence[Record], index: Mapping[Segment, Sequence[Record]]
) -> Sequence[Record]:
    """Return the records whose keys have the rarest fixed segment of a pattern."""
    fixed = (each for each in enumerate(pattern.split("/")) if ANY not in each[1])
    return min((index.get(each, ()) for each in fixed), key=len, default=records)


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
