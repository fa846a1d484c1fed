"""Recognises the same write in each run, although the number of requests before it varies.

Controllers repeat writes that change nothing, and retry after conflicts. So a write is known by its
step and its content, which a trace has as a digest. A random value changes only a part of the
digest, and the other parts still count. Among writes that look the same, the order decides.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import filterfalse
from math import inf
from typing import Final, NamedTuple, TypeAlias

from conclave.cluster.model.digest import SEPARATOR, digest_fits, whole_hash
from conclave.cluster.model.point import ANY
from conclave.cluster.model.trace import Record
from conclave.tools.explore.model.records import grouped, is_change, is_idle, numbered
from conclave.tools.explore.model.result import RunResult

Row: TypeAlias = tuple[Record, ...]
"""The same request in each clean run."""
CONTENTS_MAX: Final = 500
"""Half of the digests that a trap accepts. The run adds those that it has seen."""


class WriteMatch(NamedTuple):
    """How a run finds a write among the requests with its verb and key."""

    occurrence: int
    from_step: int = 0
    """Requests count from the beginning of this step."""
    content: str = ""
    """Only requests whose digest fits this pattern count; "" = all."""
    unlike: tuple[str, ...] | None = None
    """Only new contents count, and not these; None = repetitions count too."""
    changes: bool = True
    """Only requests that change the store count."""
    last_step: float = inf
    """A request after this step is another write. Without a limit, no later one looks the same."""


class Writes:
    """The requests of each clean run that have one verb, and keys that fit one pattern."""

    def __init__(self, requests: Sequence[Sequence[Record]], runs: Sequence[RunResult]) -> None:
        self._requests = requests
        self._runs = runs
        digests = [{it.content for it in own} for own in requests]
        self._stable = set.intersection(*digests) - {""}
        """The digests that all runs have, so they have no random part."""
        self._patterns = _patterns(digests)

    def rows(self) -> list[Row]:
        """Return the writes that all runs have, in the order of the first run."""
        by_kind = [grouped(filterfalse(is_idle, own), self._kind) for own in self._requests]
        rows = list[Row]()
        for kind in by_kind[0]:
            rows += self._paired([each[kind] for each in by_kind])
        return sorted(rows, key=lambda row: row[0].time_ms)

    def places(self, rows: Sequence[Row]) -> dict[Row, tuple[int, int]]:
        """Return the step of each write, and its number there. The different changes come first,
        because the number of failed and of repeated writes varies."""
        steps = {row: self._runs[0].action_at(row[0].time_ms) for row in rows}
        among_equal = numbered(rows, lambda row: (steps[row], self._kind(row[0])))
        ranked = sorted(rows, key=lambda row: (among_equal[row] > 1, not is_change(row[0])))
        in_step = numbered(ranked, steps.__getitem__)
        return {row: (steps[row], in_step[row]) for row in rows}

    def match(self, row: Row) -> WriteMatch:
        """Return how to find a write in another run."""
        write = row[0]
        changes, content = self._kind(write)
        steps, similar_steps = set[int](), set[int]()
        for record, own, run in zip(row, self._requests, self._runs, strict=True):
            steps.add(run.action_at(record.time_ms))
            similar_steps |= {run.action_at(it.time_ms) for it in _similar(own, content)}
        # A write may come just before or after the start of a step, so use that only if needed.
        from_step = min(steps) if len(steps) == 1 and min(similar_steps) < min(steps) else 0
        last_step = max(steps) if max(similar_steps) > max(steps) else inf

        similar = _similar(self._requests[0], content)
        earlier = [it for it in similar[: similar.index(write)] if is_change(it) or not changes]
        before_trap = [it for it in earlier if self._runs[0].action_at(it.time_ms) < from_step]
        occurrence = len(earlier) - len(before_trap) + 1

        # A change with a random content is counted among the new contents, without repetitions.
        seen = {each.content for each in earlier}
        is_random = content not in self._stable and write.content not in {"", *seen}
        unlike = None
        if changes and is_random and len(seen | self._stable) <= CONTENTS_MAX:
            occurrence = len(seen - self._stable - {each.content for each in before_trap}) + 1
            unlike = tuple(sorted(map(whole_hash, self._stable)))
        return WriteMatch(occurrence, from_step, content, unlike, changes, last_step)

    def _kind(self, record: Record) -> tuple[bool, str]:
        return is_change(record), self._patterns[record.content]

    def _paired(self, equal: Sequence[Sequence[Record]]) -> Iterator[Row]:
        """Pair equal writes by their order, or within each step if their number varies."""
        if len({len(own) for own in equal}) == 1:
            yield from zip(*equal, strict=True)
            return
        by_step = list(map(_by_step, equal, self._runs))
        for step in by_step[0]:
            yield from zip(*(each[step] for each in by_step), strict=False)


def _similar(records: Iterable[Record], pattern: str) -> list[Record]:
    return [each for each in records if digest_fits(each.content, pattern)]


def _patterns(digests: Sequence[set[str]]) -> dict[str, str]:
    """Return the pattern of each digest of each run: the parts that all runs have. If a run has no
    write with that pattern, it is the empty pattern, which fits all digests."""
    parts = {it: list(enumerate(it.split(SEPARATOR))) for it in set[str]().union(*digests)}
    parts_of_runs = [{part for it in own for part in parts[it]} for own in digests]
    common = set.intersection(*parts_of_runs)
    patterns = dict[str, str]()
    for digest, own in parts.items():
        texts = [text if (place, text) in common else ANY for place, text in own]
        patterns[digest] = SEPARATOR.join(texts)
    patterns_of_runs = [{patterns[it] for it in own} for own in digests]
    shared = set.intersection(*patterns_of_runs) - {ANY}
    return {digest: it if it in shared else "" for digest, it in patterns.items()}


def _by_step(records: Iterable[Record], run: RunResult) -> Mapping[int, list[Record]]:
    return grouped(records, lambda it: run.action_at(it.time_ms))
