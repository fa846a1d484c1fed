"""A reading of a member's /metrics, as a value. conclave's nodes use etcd's names. Pure.

Source of the names: etcd server/etcdserver/metrics.go, and api/rafthttp/metrics.go there.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Final, TypeAlias

from conclave.cluster.observe.prometheus import read_samples

if TYPE_CHECKING:
    from prometheus_client.samples import Sample

PREFIXES: Final = (
    "conclave_writer_batches",
    "etcd_debugging_mvcc_current_revision",
    "etcd_debugging_mvcc_events_total",
    "etcd_disk_backend_commit_duration_seconds_count",
    "etcd_disk_backend_commit_duration_seconds_sum",
    "etcd_disk_defrag_inflight",
    "etcd_disk_wal_fsync_duration_seconds",
    "etcd_mvcc_db_total_size_in",
    "etcd_mvcc_put_total",
    "etcd_network_active_peers",
    "etcd_network_client_grpc",
    "etcd_network_peer_received_bytes_total",
    "etcd_network_peer_round_trip_time_seconds",
    "etcd_network_peer_sent_bytes_total",
    "etcd_server_has_leader",
    "etcd_server_id",
    "etcd_server_is_leader",
    "etcd_server_is_learner",
    "etcd_server_leader_changes_seen_total",
    "etcd_server_quota_backend_bytes",
    "etcd_server_version",
    "grpc_server_msg_received_total",
    "process_cpu_seconds_total",
    "process_resident_memory_bytes",
    "process_start_time_seconds",
)
"""The series from which `parse_metrics` takes its fields."""
Series: TypeAlias = Mapping[str, "list[Sample]"]
"""Samples by their name."""


@dataclass(frozen=True, slots=True)
class Histogram:
    """Durations in seconds."""

    count: int = 0
    sum_s: float = 0.0
    buckets: Mapping[float, int] = field(default_factory=dict)
    """Counts by upper bound, not cumulative."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Metrics:
    """Counters begin with the member's process. A missing metric is 0, unless it can be None."""

    asked_s: float
    """When the request was sent, on the monotonic clock."""
    endpoint: str = ""
    """Where it was read."""
    member_id: int = 0
    version: str = ""

    has_leader: bool = True
    is_leader: bool = False
    is_learner: bool = False
    leader_changes: float = 0.0
    revision: int = 0

    active_peers: frozenset[int] = frozenset()
    """The IDs of the peers whose connection is open. They may be paused or cut off."""
    sent_bytes: Mapping[int, float] = field(default_factory=dict)
    received_bytes: Mapping[int, float] = field(default_factory=dict)
    """The size of all Raft messages, by the peer's ID. Keep-alives count under the sender 0."""
    round_trips: Mapping[int, Histogram] = field(default_factory=dict)
    """The member's own probes, by the peer's ID. etcd adds some every 30 s."""

    syncs: Histogram = Histogram()
    """Of the log."""
    commits: Histogram = Histogram()
    """Of the database, without buckets."""
    database_bytes: int = 0
    in_use_bytes: int = 0
    quota_bytes: int = 0
    is_defragmenting: bool = False
    waiting_batches: float | None = None
    """The writes that wait for the disk of one of conclave's nodes; None = the member is etcd."""

    requests: Mapping[str, float] = field(default_factory=dict)
    """The messages from clients, by the name of the gRPC method."""
    puts: float = 0.0
    watch_events: float = 0.0
    client_sent_bytes: float = 0.0
    client_received_bytes: float = 0.0

    started_at: float | None = None
    """Seconds since the epoch, by the member's clock."""
    cpu_s: float | None = None
    rss_bytes: float | None = None

    @property
    def is_conclave(self) -> bool:
        return self.waiting_batches is not None


def parse_metrics(page: bytes, endpoint: str, asked_s: float) -> Metrics:
    """The metrics in a page. A page that is not a member's has the `member_id` 0."""
    series: defaultdict[str, list[Sample]] = defaultdict(list)
    for sample in read_samples(page.decode(errors="replace"), *PREFIXES):
        series[sample.name].append(sample)

    def value(name: str) -> float | None:
        return series[name][0].value if series[name] else None

    def whole(name: str) -> int:
        return int(value(name) or 0)

    def by_id(name: str, label: str) -> dict[int, float]:
        return {peer: _sum(each[name]) for peer, each in _by_id(series, name, label).items()}

    requests: defaultdict[str, float] = defaultdict(float)
    for sample in series["grpc_server_msg_received_total"]:  # two services have a method Watch
        requests[sample.labels.get("grpc_method", "")] += sample.value
    versions = (each.labels.get("server_version", "") for each in series["etcd_server_version"])
    active = by_id("etcd_network_active_peers", "Remote")
    trips = "etcd_network_peer_round_trip_time_seconds"
    return Metrics(
        asked_s=asked_s,
        endpoint=endpoint,
        member_id=next(iter(by_id("etcd_server_id", "server_id")), 0),
        version=next(versions, ""),
        has_leader=bool(value("etcd_server_has_leader")),
        is_leader=bool(value("etcd_server_is_leader")),
        is_learner=bool(value("etcd_server_is_learner")),
        leader_changes=whole("etcd_server_leader_changes_seen_total"),
        revision=whole("etcd_debugging_mvcc_current_revision"),
        active_peers=frozenset(peer for peer, is_active in active.items() if is_active),
        sent_bytes=by_id("etcd_network_peer_sent_bytes_total", "To"),
        received_bytes=by_id("etcd_network_peer_received_bytes_total", "From"),
        round_trips={
            peer: _histogram(each, trips) for peer, each in _by_id(series, trips, "To").items()
        },
        syncs=_histogram(series, "etcd_disk_wal_fsync_duration_seconds"),
        commits=_histogram(series, "etcd_disk_backend_commit_duration_seconds"),
        database_bytes=whole("etcd_mvcc_db_total_size_in_bytes"),
        in_use_bytes=whole("etcd_mvcc_db_total_size_in_use_in_bytes"),
        quota_bytes=whole("etcd_server_quota_backend_bytes"),
        is_defragmenting=bool(value("etcd_disk_defrag_inflight")),
        waiting_batches=value("conclave_writer_batches"),
        requests=dict(requests),
        puts=whole("etcd_mvcc_put_total"),
        watch_events=whole("etcd_debugging_mvcc_events_total"),
        client_sent_bytes=whole("etcd_network_client_grpc_sent_bytes_total"),
        client_received_bytes=whole("etcd_network_client_grpc_received_bytes_total"),
        started_at=value("process_start_time_seconds"),
        cpu_s=value("process_cpu_seconds_total"),
        rss_bytes=value("process_resident_memory_bytes"),
    )


def _by_id(series: Series, prefix: str, label: str) -> dict[int, Series]:
    """Divide the series with a prefix by a label that has a member's ID in hexadecimal."""
    found: dict[int, defaultdict[str, list[Sample]]] = {}
    for name in (name for name in series if name.startswith(prefix)):
        for sample in series[name]:
            with suppress(KeyError, ValueError):
                member_id = int(sample.labels[label], 16)
                found.setdefault(member_id, defaultdict(list))[name].append(sample)
    return dict(found)


def _histogram(series: Series, name: str) -> Histogram:
    buckets, below = {}, 0
    for sample in series[f"{name}_bucket"]:  # the format orders them by their bounds
        with suppress(KeyError, ValueError):
            buckets[float(sample.labels["le"])] = int(sample.value) - below
            below = int(sample.value)
    return Histogram(int(_sum(series[f"{name}_count"])), _sum(series[f"{name}_sum"]), buckets)


def _sum(samples: list[Sample]) -> float:
    return sum(each.value for each in samples)
