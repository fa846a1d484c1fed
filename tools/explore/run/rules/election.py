"""Tells from the trace whether a controller has lost its Lease. It then exits on purpose."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from conclave.cluster.model.trace import KUBERNETES_WRITES, Record
from conclave.tools.explore.model.records import grouped, is_lease


def has_lost_lease(records: Iterable[Record], exit_ms: float) -> bool:
    """Whether a process has held a Lease, and could not renew it before its exit.

    Args:
        records: those of this process alone.
    """
    requests = (it for it in records if it.verb == "get" or it.verb in KUBERNETES_WRITES)
    by_object = grouped(requests, lambda it: it.key).values()
    return any(_is_lost(each, exit_ms) for each in by_object if any(map(is_lease, each)))


def _is_lost(requests: Sequence[Record], exit_ms: float) -> bool:
    def has_succeeded(record: Record) -> bool:
        return record.outcome == "ok" and record.ended_ms <= exit_ms

    writes = [each for each in requests if each.verb != "get" and has_succeeded(each)]
    if not writes:
        return False
    renewals = [each for each in writes if each.holder == writes[0].holder]  # others release it
    later = [each for each in requests if each.time_ms > renewals[-1].time_ms]
    # A renewal may begin with a read. A second read means that the first has seen another holder.
    return not all(map(has_succeeded, later)) or sum(each.verb == "get" for each in later) > 1
