"""Recognises the same write in each run, although the number of requests before it varies.

Controllers repeat writes that change nothing, and retry after conflicts. So a write is known by its
step and its content, which a trace has as a digest. A random value changes only a part of the
digest, and the other parts still count. Among writes that look the same, the order decides.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import groupby
from math import inf
from typing import Final, NamedTuple, TypeAlias

from conclave.cluster.model.digest import SEPARATOR, digest_fits, whole_hash
from conclave.cluster.model.point import ANY
from conclave.cluster.model.trace import Record
from conclave.tools.explore.model.records import grouped, is_change, is_idle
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
        self._stable = set.intersection(*({it.content for it in own} for own in requests)) - {""}
        self._patterns = _patterns([{it.content for it in own} for own in requests])

    def rows(self) -> list[Row]:
        """Return the writes that all runs have, in the order of the first run."""
        by_kind = [
            grouped((it for it in own if not is_idle(it)), self._kind) for own in self._requests
        ]
        rows = (row for kind in by_kind[0] for row in self._paired([it[kind] for it in by_kind]))
        return sorted(rows, key=lambda row: row[0].time_ms)

    def places(self, rows: Sequence[Row]) -> dict[Row, tuple[int, int]]:
        """Return the step of each write, and its number there. The different changes come first,
        because the number of failed and of repeated writes varies."""
        ranks, seen = dict[Row, tuple[int, bool, bool]](), set[object]()
        for row in rows:
            step, kind = self._runs[0].action_at(row[0].time_ms), self._kind(row[0])
            ranks[row] = step, (step, kind) in seen, not is_change(row[0])
            seen.add((step, kind))
        return {
            row: (step, number)
            for step, own in groupby(sorted(rows, key=ranks.__getitem__), lambda it: ranks[it][0])
            for number, row in enumerate(own, 1)
        }

    def match(self, row: Row) -> WriteMatch:
        """Return how to find a write in another run."""
        changes, content = self._kind(row[0])
        steps = frozenset(
            run.action_at(it.time_ms) for it, run in zip(row, self._runs, strict=True)
        )
        similar = [[it for it in own if digest_fits(it.content, content)] for own in self._requests]
        other_steps = {
            run.action_at(it.time_ms)
            for own, run in zip(similar, self._runs, strict=True)
            for it in own
        }
        # A write may come just before or after the start of a step, so use that only if needed.
        from_step = min(steps) if len(steps) == 1 and min(other_steps) < min(steps) else 0

        earlier = [
            it for it in similar[0][: similar[0].index(row[0])] if is_change(it) or not changes
        ]
        before_trap = [it for it in earlier if self._runs[0].action_at(it.time_ms) < from_step]
        match = WriteMatch(
            occurrence=len(earlier) - len(before_trap) + 1,
            from_step=from_step,
            content=content,
            changes=changes,
            last_step=max(steps) if max(other_steps) > max(steps) else inf,
        )
        seen = {each.content for each in earlier}
        if (
            content in self._stable
            or not changes
            or row[0].content in {"", *seen}
            or len(seen | self._stable) > CONTENTS_MAX
        ):
            return match
        counted = seen - self._stable - {each.content for each in before_trap}
        return match._replace(
            occurrence=len(counted) + 1, unlike=tuple(sorted(map(whole_hash, self._stable)))
        )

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


def _patterns(digests: Sequence[set[str]]) -> dict[str, str]:
    """Return the pattern of each digest of each run: the parts that all runs have. It is empty if
    a run has no write with that pattern."""
    parts = {it: list(enumerate(it.split(SEPARATOR))) for own in digests for it in own}
    common = set.intersection(*({part for it in own for part in parts[it]} for own in digests))
    patterns = {
        digest: SEPARATOR.join(text if (place, text) in common else ANY for place, text in own)
        for digest, own in parts.items()
    }
    shared = set.intersection(*({patterns[it] for it in own} for own in digests)) - {ANY}
    return {digest: it if it in shared else "" for digest, it in patterns.items()}


def _by_step(records: Iterable[Record], run: RunResult) -> Mapping[int, list[Record]]:
    return grouped(records, lambda it: run.action_at(it.time_ms))
