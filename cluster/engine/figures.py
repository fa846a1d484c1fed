"""Converts the observations and metrics of a real etcd to the values that conclave's own nodes
report to the supervisor. Pure."""

from __future__ import annotations

from collections import deque
from typing import Final

from msgspec.structs import replace

from conclave.cluster.observe.metrics import Metrics
from conclave.cluster.observe.observation import Alarm, Observation
from conclave.node.metrics.status_page import AlarmFlag, ReportedStatus
from conclave.node.metrics.totals import METHODS, Totals
from conclave.node.raft.ready import Role

NUMBER_MAX: Final = 2**63
"""A larger total would not fit on a status page."""
STATUSES_MAX: Final = 200


def status_of(
    seen: Observation, *, at_ns: int, read_index: int, sync_p99_ns: int
) -> ReportedStatus:
    """A candidate is shown as a follower, because etcd does not report the difference.

    Args:
        read_index: the member has served a linearizable read since its commit index was this one.
            That corrects an old `Observation.applied`.
    """
    return ReportedStatus(
        member_id=seen.member_id,
        updated_at_ns=at_ns,
        role=Role.LEADER if seen.leads else Role.FOLLOWER,
        term=seen.term,
        leader=seen.leader,
        is_learner=int(seen.is_learner),
        commit=seen.commit,
        applied=max(seen.applied, min(read_index, seen.commit)),
        sync_p99_ns=sync_p99_ns,
        alarms=sum(flag for flag in AlarmFlag if flag.name in seen.alarm_names),
        corrupt=int(Alarm("CORRUPT", seen.member_id) in (seen.alarms or ())),
        revision=seen.revision,
    )


def totals_of(metrics: Metrics, read_at_ns: int) -> Totals:
    """The totals without the lateness, which `Lateness` adds."""
    return Totals(
        read_at_ns=read_at_ns,
        syncs=_total(metrics.syncs.count),
        sync_ns=_total(metrics.syncs.sum_s * 1e9),
        commits=_total(metrics.commits.count),
        commit_ns=_total(metrics.commits.sum_s * 1e9),
        cpu_ns=_total((metrics.cpu_s or 0) * 1e9),
        watch_events=_total(metrics.watch_events),
        sent_bytes=_total(metrics.client_sent_bytes),
        received_bytes=_total(metrics.client_received_bytes),
        database_bytes=metrics.database_bytes,
        in_use_bytes=metrics.in_use_bytes,
        quota_bytes=metrics.quota_bytes,
        is_defragmenting=int(metrics.is_defragmenting),
        requests=tuple(_total(metrics.requests.get(method, 0)) for method in METHODS),
    )


def _total(number: float) -> int:
    return min(int(number), NUMBER_MAX)


class Lateness:
    """Sums up how much longer the requests for a status take than the fastest recent one."""

    def __init__(self, statuses_max: int = STATUSES_MAX) -> None:
        self._recent_ns: deque[int] = deque(maxlen=statuses_max)
        self._count = 0
        self._late_ns = 0

    def add(self, duration_ns: int) -> None:
        self._recent_ns.append(duration_ns)
        self._count += 1
        self._late_ns += duration_ns - min(self._recent_ns)

    def added_to(self, totals: Totals, process: int) -> Totals:
        return replace(totals, process=process, wakeups=self._count, late_ns=self._late_ns)
