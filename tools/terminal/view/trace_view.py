"""Folds the records of a trace into rows, and puts a row into words. Pure.

    keep-alive  lease 694d → ttl 3s (14 times, the last 13.0 s later)

A *run* is a series of records that repeat each other. It becomes one row, at the time of its first
record. The text is not escaped.
"""

from __future__ import annotations

import re
from bisect import bisect_right
from collections.abc import Iterable
from math import inf
from typing import Final, NamedTuple

from conclave.cluster.model.trace import (
    CONNECT,
    CUT,
    DISCONNECT,
    DROPPED,
    EVENT,
    HTTP,
    KEEP_ALIVE,
    KUBERNETES,
    PROGRESS,
    Record,
)
from conclave.wording import format_measured

SLOW_MS: Final = 500.0
"""A successful request that took longer has its own row."""
LATE_MS: Final = 500.0
"""A gap is longer than two usual intervals of its run, and at least this much longer than one."""
FIRST_INTERVAL_MS_MAX: Final = 15_000.0
"""The longest time between the first two polls of a run. For keep-alives it is the lease's TTL."""
READS: Final = frozenset(
    {"range", "leader", "leases", "member-list", "status", "health", "alarm", HTTP, "get", "list"}
)
HEADER_REVISION: Final = re.compile(r", (rev|version) \d+$")
"""Writes to other keys change this part of a response."""
PATCH_BODY: Final = re.compile(r"\b(json|merge|strategic|apply) (.*)")
LEASE_GROUPS: Final = ("coordination.k8s.io", "")
"""A stored record may have no group."""
UNANSWERED: Final = {
    "pending": "no response yet",
    "cancelled": "cancelled by the service",
    "broken": "connection lost",
    "error": "error",
}
"""The words for each outcome but `ok`."""


class Repeated(NamedTuple):
    """A row of a trace: one record, or a run."""

    first: Record
    count: int  # type: ignore[assignment]  # hides `tuple.count`
    last_ms: float
    """The time of the last record."""

    @classmethod
    def once(cls, record: Record) -> Repeated:
        """Return the row of a single record."""
        return cls(record, 1, record.time_ms)

    def extended(self, record: Record) -> Repeated:
        """Return the run with one more record."""
        return Repeated(self.first, self.count + 1, record.time_ms)


def folded(
    records: Iterable[Record], breaks_ms: Iterable[float] = (), *, polls: bool = False
) -> list[Repeated]:
    """Return the rows of records that are ordered by time.

    Successful quick keep-alives of one service, member and lease fold, and so does the progress of
    a watch, and the reads, renewals and events of a Lease of Kubernetes. A failed or slow one ends
    the run, and so does a gap or a new holder. Routine connections of HTTP are left out.

    Args:
        breaks_ms: times that end all runs, such as those of faults.
        polls: also fold identical reads, and identical attempts that have failed.
    """
    breaks = sorted(breaks_ms)
    rows: list[Repeated] = []
    latest: dict[tuple[str, ...], int] = {}
    """The position in `rows` of the last row of each subject."""
    for record in records:
        if is_routine(record):
            continue
        subject = subject_of(record)
        if (at := latest.get(subject)) is not None:
            row = rows[at]
            unbroken = bisect_right(breaks, row.last_ms) == bisect_right(breaks, record.time_ms)
            if unbroken and continues(row, record, polls=polls):
                rows[at] = row.extended(record)
                continue
        latest[subject] = len(rows)
        rows.append(Repeated.once(record))
    return rows


def is_routine(record: Record) -> bool:
    """Whether a record only says that a connection of HTTP was opened or closed. Many clients have
    a connection for each request."""
    of_connection = record.verb in (CONNECT, DISCONNECT)
    return of_connection and record.protocol in ("http", KUBERNETES) and record.outcome == "ok"


def subject_of(record: Record) -> tuple[str, ...]:
    """Return what all records of a run have in common."""
    request = "" if _tends_lease(record) else request_text(record)
    return record.service, record.member, record.verb, record.key, request


def continues(row: Repeated, record: Record, *, polls: bool = False) -> bool:
    """Whether a record continues the last row of its subject."""
    first = row.first
    return (
        first.outcome == record.outcome
        and may_repeat(first, polls=polls)
        and may_repeat(record, polls=polls)
        and (record.verb == PROGRESS or _result(first) == _result(record))
        and not (record.outcome == "ok" and "spec.holderIdentity" in record.changes)
        and record.time_ms <= run_ends_ms(row)
    )


def may_repeat(record: Record, *, polls: bool = False) -> bool:
    """Whether a record may be part of a run."""
    if record.outcome != "ok":
        return polls and record.outcome != "pending" and record.verb != DROPPED
    repeats = record.verb in (KEEP_ALIVE, PROGRESS) or (polls and record.verb in READS)
    return (repeats or _tends_lease(record)) and (record.took_ms or 0.0) <= SLOW_MS


def run_ends_ms(row: Repeated) -> float:
    """Return the time after which the next record of a run would follow a gap."""
    first = row.first
    if first.verb == PROGRESS:
        return inf  # clients request it at any time
    longest_ms = first.ttl_s * 1000.0 or inf
    if row.count == 1:
        return row.last_ms + (longest_ms if first.ttl_s else FIRST_INTERVAL_MS_MAX)
    usual_ms = (row.last_ms - first.time_ms) / (row.count - 1)
    return row.last_ms + min(longest_ms, usual_ms + max(usual_ms, LATE_MS))


def summary(row: Repeated) -> str:
    """Return the text after verb and key, such as `if create = 0: put "a" → succeeded, rev 41`."""
    record = row.first
    if record.verb == DROPPED:
        return f"missing from the trace: {record.response}"
    result = ": ".join(filter(None, (UNANSWERED.get(record.outcome), record.response)))
    request = request_text(record)
    # An event has no request, so it has no arrow.
    arrow = "→" if result and (request or record.took_ms is not None) else ""
    later = format_measured(row.last_ms - record.time_ms)
    times = f"({row.count} times, the last {later} later)" if row.count > 1 else ""
    return " ".join(filter(None, (request, arrow, result, times)))


def request_text(record: Record) -> str:
    """Return a request with the fields that it changes. A short patch shows them itself."""
    if not record.changes:
        return record.request
    if patch := PATCH_BODY.search(record.request):
        is_whole = patch[1] != "apply" and not patch[2].endswith((CUT, " bytes)"))
        return record.request if is_whole else record.request[: patch.start(2)] + record.changes
    return ": ".join(filter(None, (record.request, record.changes)))


def _tends_lease(record: Record) -> bool:
    """Whether a leader election of Kubernetes has read, renewed or watched its Lease. The version
    differs each time."""
    is_lease = record.protocol == KUBERNETES and record.key.startswith("leases/")
    is_upkeep = record.verb in ("get", "update", "patch", EVENT)
    return is_lease and is_upkeep and record.group in LEASE_GROUPS


def _result(record: Record) -> str:
    if record.outcome == "ok" and record.verb != EVENT and _tends_lease(record):
        return ""
    return HEADER_REVISION.sub("", record.response)
