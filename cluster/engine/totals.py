"""Derives the totals on the status page of a real etcd from its metrics and its status. Pure."""

from __future__ import annotations

import re
from collections import Counter, deque
from contextlib import suppress
from typing import Final

from msgspec.structs import replace

from conclave.node.metrics.totals import METHODS, Totals

METRICS: Final = {
    b"etcd_disk_wal_fsync_duration_seconds_count": "syncs",
    b"etcd_disk_wal_fsync_duration_seconds_sum": "sync_ns",
    b"etcd_disk_backend_commit_duration_seconds_count": "commits",
    b"etcd_disk_backend_commit_duration_seconds_sum": "commit_ns",
    b"process_cpu_seconds_total": "cpu_ns",
    b"etcd_debugging_mvcc_events_total": "watch_events",
    b"etcd_network_client_grpc_sent_bytes_total": "sent_bytes",
    b"etcd_network_client_grpc_received_bytes_total": "received_bytes",
    b"etcd_mvcc_db_total_size_in_bytes": "database_bytes",
    b"etcd_mvcc_db_total_size_in_use_in_bytes": "in_use_bytes",
    b"etcd_server_quota_backend_bytes": "quota_bytes",
    b"etcd_disk_defrag_inflight": "is_defragmenting",
}
SERIES: Final = re.compile(
    rb'\n(?:(%b)|grpc_server_msg_received_total\{grpc_method="(\w+)"[^\n]*\}) (\d\S*)'
    % b"|".join(METRICS)
)
"""Groups: a metric or a method, and the number."""
NUMBER_MAX: Final = 2**63
STATUSES_MAX: Final = 200


def totals_of(page: bytes, read_at_ns: int) -> Totals:
    """The totals in a /metrics page. Malformed numbers count as 0."""
    found: dict[str, int] = {}
    requests: Counter[str] = Counter()
    for metric, method, text in SERIES.findall(page):
        with suppress(ValueError, OverflowError):
            if method:
                requests[method.decode()] += int(float(text))
            else:
                scale = 1e9 if METRICS[metric].endswith("_ns") else 1
                found[METRICS[metric]] = min(int(float(text) * scale), NUMBER_MAX)
    counts = tuple(min(requests[method], NUMBER_MAX) for method in METHODS)
    return Totals(read_at_ns=read_at_ns, requests=counts, **found)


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
