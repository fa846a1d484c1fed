"""Accounts for the requests and events of the clean runs: each is a point, or has a reason."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from functools import reduce
from operator import or_
from typing import Final, Literal, TypeAlias

import msgspec

from conclave.cluster.model.trace import PROGRESS, Record
from conclave.tools.explore.model.records import (
    DISCOVERY,
    NOT_REQUESTS,
    is_change,
    is_event_object,
    resource_of,
)
from conclave.tools.explore.model.result import CleanResult

Reason: TypeAlias = Literal[
    "discovery",
    "watch-control",
    "event-object",
    "other-server",
    "after-end",
    "heartbeat",
    "no-change",
    "conflict",
    "repeated",
    "later-event",
    "similar-key",
    "too-many",
    "not-in-all-runs",
]
CONTENTS_IN_STEP_MAX: Final = 32
"""A counter has a new content in each write, and would give runs without end."""
REASONS: Final[Mapping[Reason, str]] = {
    "discovery": "discovery, status, health and plain HTTP",
    "watch-control": "cancellations and progress notifications of watches",
    "event-object": "requests for Event objects",
    "other-server": "requests to etcd in a search on Kubernetes",
    "after-end": "after the last step, or in a program's second run",
    "heartbeat": "further keep-alives, and further requests and events of Leases",
    "no-change": "dry runs, and writes that change nothing",
    "conflict": "updates that failed with a conflict",
    "repeated": "repetitions of an equal request",
    "later-event": "further events of the same key and type in one step",
    "similar-key": "further keys of a series, such as jobs/*",
    "too-many": f"writes after {CONTENTS_IN_STEP_MAX} different ones to one key in one step",
    "not-in-all-runs": "not in all clean runs",
}


class LeftOut(msgspec.Struct, frozen=True):
    """The requests and events that are not points for one reason."""

    reason: Reason
    text: str
    count: int
    changes: int
    """How many of them are writes that change the store."""
    writes: tuple[str, ...] = ()
    """The verbs and resources of those writes, such as `update pods`."""


def fixed_reason(record: Record, run: CleanResult) -> Reason | None:
    """Return why a request is never a point; None = it may be one."""
    if record.verb in DISCOVERY:
        return "discovery"
    if record.verb in (PROGRESS, "unwatch"):
        return "watch-control"
    if is_event_object(record):
        return "event-object"
    return "after-end" if record.time_ms > run.ended_ms else None


def requests_of(run: CleanResult) -> list[Record]:
    """Return the records of a run that may be points."""
    return [it for it in _sent(run.records) if not fixed_reason(it, run)]


def count_left_out(
    runs: Sequence[CleanResult], reasons: Iterable[tuple[Record, Reason]]
) -> list[LeftOut]:
    """Count what is left out of the first run, and what only other runs have.

    Args:
        reasons: for those of `requests_of` that are not points.
    """
    kinds = defaultdict[Reason, Counter[tuple[str, bool]]](Counter)
    for record, reason in reasons:
        kinds[reason][_kind_of(record)] += 1
    for record in _sent(runs[0].records):
        if fixed := fixed_reason(record, runs[0]):
            kinds[fixed][_kind_of(record)] += 1
    kinds["other-server"].update(map(_kind_of, _sent(runs[0].other_records)))
    first, *others = (Counter(map(_kind_of, requests_of(run))) for run in runs)
    kinds["not-in-all-runs"] += reduce(or_, others, first) - first
    return [_left_out(reason, kinds[reason]) for reason in REASONS if kinds[reason]]


def _kind_of(record: Record) -> tuple[str, bool]:
    """Return a title such as `update pods`, and whether the request has changed the store."""
    return f"{record.verb} {resource_of(record)}".strip(), is_change(record)


def _left_out(reason: Reason, kinds: Counter[tuple[str, bool]]) -> LeftOut:
    writes = {title: count for (title, changes), count in kinds.items() if changes}
    return LeftOut(reason, REASONS[reason], kinds.total(), sum(writes.values()), tuple(writes))


def _sent(records: Iterable[Record]) -> Iterator[Record]:
    return (each for each in records if each.verb not in NOT_REQUESTS)
