"""Turns two readings of a member's /metrics into the fields of a sample. Pure.

conclave's nodes and etcd use the same names.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Mapping
from dataclasses import dataclass
from math import isfinite
from typing import Final

from conclave.cluster.diagnosis.sample import Durations, MemberSample

SERIES: Final = re.compile(
    rb"\n((?:etcd_(?:server_(?:id|version|quota)|mvcc_(?:db|put)|debugging_mvcc_events"
    rb"|network_(?:client|peer_rec|peer_sent_b)|disk_defrag_in|[a-z_]+_seconds_(?=sum|count))"
    rb"|grpc_server_msg_rec|process_(?:cpu|start)|conclave_writer)\w*)"
    rb'(?:\{\w+="([^"]*)"[^\n]*\})? (\S+)'
)
"""Groups: the name, the value of the first label, and the number."""
OBSERVATION: Final = frozenset({"Check", "MemberList", "Status"})
"""The methods that observers call. They are not load."""


@dataclass(frozen=True, slots=True)
class Reading:
    """The numbers of one page, by the name of the metric and by its first label."""

    series: Mapping[str, Mapping[str, float]]

    @classmethod
    def parse(cls, page: bytes) -> Reading:
        """Raises `ValueError` for a malformed number."""
        series: dict[str, dict[str, float]] = {}
        for name, label, text in SERIES.findall(page):
            if isfinite(number := float(text)):
                values, key = series.setdefault(name.decode(), {}), label.decode(errors="replace")
                values[key] = values.get(key, 0.0) + number  # two services have a method Watch
        return cls(series)

    def value(self, name: str, label: str = "") -> float:
        return self.series.get(name, {}).get(label, 0.0)

    def label(self, name: str) -> str:
        """The label of a metric such as `etcd_server_id`; "" = it is missing."""
        return next(iter(self.series.get(name, ())), "")

    @property
    def started_at(self) -> float:
        return self.value("process_start_time_seconds")

    @property
    def is_conclave(self) -> bool:
        return "conclave_writer_batches" in self.series

    @property
    def waits_for_disk(self) -> bool:
        return self.value("conclave_writer_batches") > 0


def fill(member: MemberSample, before: Reading, now: Reading, names: Mapping[str, str]) -> None:
    """Add the growth of the counters of one process.

    Args:
        names: the name of each member, by its ID in hexadecimal.
    """

    def growth(name: str, label: str = "") -> float:
        return max(0.0, now.value(name, label) - before.value(name, label))

    def durations(name: str, label: str = "") -> Durations:
        count, sum_s = (growth(f"{name}_seconds_{part}", label) for part in ("count", "sum"))
        return Durations(int(count), round(sum_s * 1e3, 1))

    def by_peer(name: str) -> dict[str, int]:
        return dict(+Counter({peer: int(growth(name, i)) for i, peer in names.items()}))

    member.syncs = durations("etcd_disk_wal_fsync_duration")
    if now.is_conclave:  # etcd's own round trips are averages over minutes
        trips = {
            name: durations("etcd_network_peer_round_trip_time", i) for i, name in names.items()
        }
        member.round_trips = {name: each for name, each in trips.items() if each.count}
    else:
        member.commits = durations("etcd_disk_backend_commit_duration")
    member.peer_bytes = by_peer("etcd_network_peer_received_bytes_total")
    member.peer_sent_bytes = by_peer("etcd_network_peer_sent_bytes_total")
    methods = now.series.get("grpc_server_msg_received_total", {}).keys() - OBSERVATION
    member.requests = dict(
        +Counter({m: int(growth("grpc_server_msg_received_total", m)) for m in methods})
    )
    member.puts = int(growth("etcd_mvcc_put_total"))
    member.watch_events = int(growth("etcd_debugging_mvcc_events_total"))
    member.sent_bytes = int(growth("etcd_network_client_grpc_sent_bytes_total"))
    member.received_bytes = int(growth("etcd_network_client_grpc_received_bytes_total"))
    member.cpu_ms = round(growth("process_cpu_seconds_total") * 1e3)
    member.is_defragmenting = now.value("etcd_disk_defrag_inflight") > 0
    member.database_bytes = int(now.value("etcd_mvcc_db_total_size_in_bytes"))
    member.in_use_bytes = int(now.value("etcd_mvcc_db_total_size_in_use_in_bytes"))
    member.quota_bytes = int(now.value("etcd_server_quota_backend_bytes"))
