"""/metrics: this member's figures for Prometheus.

Names, types and labels are etcd's where etcd has the figure, so that its dashboard and alerts
(contrib/mixin) work. Other names begin with `conclave_`. Figures that are not known are omitted,
not shown as zero.

The hot path counts with plain numbers, because a labelled counter of prometheus-client costs more
than the call that it counts. A collector turns them into samples for each scrape. Each member has
its own registry, so that tests can run several members in one process.

Source: the metrics.go files of etcd's server.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from functools import partial
from itertools import accumulate

from prometheus_client import CollectorRegistry, ProcessCollector
from prometheus_client.core import (
    CounterMetricFamily,
    GaugeMetricFamily,
    HistogramMetricFamily,
    Metric,
)
from prometheus_client.registry import Collector

from conclave.node.api.call import Method
from conclave.node.api.call_metrics import render_calls
from conclave.node.api.member import Member
from conclave.node.api.metrics_text import go_number, render
from conclave.node.api.port import Port
from conclave.node.api.probe import Probes
from conclave.node.api.steps import Scheduler, run_in_steps
from conclave.node.machine.key_count import KeyCount
from conclave.node.metrics.status import Durations, Identity, MemberStatus, PeerFigures
from conclave.node.raft.ready import Role
from conclave.node.release import FEATURES

CONTENT_TYPE = "text/plain; version=0.0.4; charset=utf-8"


class KeyTotal:
    """Counts the keys in steps. While a count runs, a scrape shows the result of the last one."""

    def __init__(self, member: Member, scheduler: Scheduler) -> None:
        self._member = member
        self._scheduler = scheduler
        self._counting = False
        self._total: int | None = None

    def total(self) -> int | None:
        """The current number, or the result of the last finished count; None = no count has
        finished."""
        if not self._counting and not self._member.scans_wait:
            self._counting = True
            key_count = self._member.machine.key_count()
            done = partial(self._on_counted, key_count)
            run_in_steps(self._scheduler, self._member.now, lambda: False, key_count.count, done)
        return self._total

    def _on_counted(self, key_count: KeyCount) -> None:
        self._total, self._counting = key_count.total, False


class Metrics(Collector):
    """The member's registry and its collector."""

    def __init__(
        self,
        member: Member,
        methods: Callable[[], list[Method]],
        port: Port,
        probes: Probes,
        keys: KeyTotal,
    ) -> None:
        self._member = member
        self._methods = methods
        self._port = port
        self._probes = probes
        self._keys = keys
        self._registry = CollectorRegistry(auto_describe=False)
        self._registry.register(self)
        ProcessCollector(registry=self._registry)

    def render(self) -> bytes:
        """The current figures as Prometheus text."""
        timed = self._member.limits.metrics == "extensive"
        return render(self._registry) + render_calls(self._methods(), timed=timed)

    def collect(self) -> Iterator[Metric]:
        """The current samples. The registry calls this."""
        status, identity = self._member.status(), self._member.identity
        cluster_version = self._member.machine.downgrade.cluster_version(identity.version)
        yield from _identity(identity, cluster_version)
        yield from _raft(status)
        yield from _storage(status, self._member.limits.quota_bytes)
        yield from _keyspace(status)
        if (total := self._keys.total()) is not None:
            yield _gauge("etcd_debugging_mvcc_keys_total", "Keys.", total)
        yield from _leases_and_watches(status)
        yield from _alarms(status)
        yield from _peers(f"{identity.member_id:x}", status.peers)
        yield from _bytes(self._methods())
        yield from _clients(self._port)
        yield from _health(self._probes)


def _gauge(name: str, text: str, value: float) -> Metric:
    return GaugeMetricFamily(name, text, value=value)


def _counter(name: str, text: str, value: float) -> Metric:
    """`name` without `_total`, which prometheus-client appends."""
    return CounterMetricFamily(name, text, value=value)


def _info(name: str, text: str, label: str, value: str) -> Metric:
    family = GaugeMetricFamily(name, text, labels=(label,))
    family.add_metric((value,), 1)
    return family


def _identity(identity: Identity, cluster_version: str) -> Iterator[Metric]:
    minor = cluster_version.rpartition(".")[0]
    yield _info("etcd_server_version", "Server version.", "server_version", identity.version)
    yield _info("etcd_cluster_version", "Cluster version.", "cluster_version", minor)
    yield _info(
        "etcd_server_id", "Member ID in hexadecimal.", "server_id", f"{identity.member_id:x}"
    )
    features = GaugeMetricFamily(
        "etcd_server_feature_enabled", "1 if the feature is enabled.", labels=("name", "stage")
    )
    for name, feature in FEATURES.items():
        features.add_metric((name, feature.stage), int(feature.enabled))
    yield features


def _raft(status: MemberStatus) -> Iterator[Metric]:
    is_leader = status.role is Role.LEADER
    yield _gauge("etcd_server_has_leader", "1 if a leader is known.", int(status.leader != 0))
    yield _gauge("etcd_server_is_leader", "1 if this member is the leader.", int(is_leader))
    yield _gauge("etcd_server_is_learner", "1 if this member is a learner.", int(status.is_learner))
    yield _counter(
        "etcd_server_leader_changes_seen", "Number of leader changes seen.", status.leader_changes
    )
    # etcd declares these as gauges, despite their names.
    yield _gauge("etcd_server_proposals_committed_total", "Last committed index.", status.commit)
    yield _gauge("etcd_server_proposals_applied_total", "Last applied index.", status.applied)
    yield _gauge(
        "etcd_server_proposals_pending", "Number of pending proposals.", status.proposals_pending
    )
    yield _counter(
        "etcd_server_proposals_failed", "Number of failed proposals.", status.proposals_failed
    )
    yield _counter(
        "etcd_server_read_indexes_failed",
        "Number of failed read index requests.",
        status.reads_failed,
    )
    yield _gauge(
        "etcd_server_snapshot_apply_in_progress_total",
        "1 while a snapshot is being installed.",
        int(status.installing),
    )
    yield _gauge("conclave_raft_term", "Current Raft term.", status.term)
    yield _gauge("conclave_raft_last_index", "Last index in the Raft log.", status.last_index)
    yield _counter(
        "conclave_loop_slow_turns",
        "Number of event loop iterations that took too long.",
        status.slow_turns,
    )


def _storage(status: MemberStatus, quota: int) -> Iterator[Metric]:
    # One sync here stands for both the log and the state.
    for name in ("etcd_disk_wal_fsync", "etcd_disk_backend_commit"):
        family = HistogramMetricFamily(f"{name}_duration_seconds", "Fsync latency per batch.")
        _add_durations(family, (), status.sync_times)
        yield family
    yield _gauge(
        "etcd_disk_defrag_inflight", "1 while defragmentation is in progress.", status.defragmenting
    )
    yield _gauge("etcd_mvcc_db_total_size_in_bytes", "Database size in bytes.", status.db_size)
    yield _gauge(
        "etcd_mvcc_db_total_size_in_use_in_bytes",
        "Database size in use, in bytes.",
        status.db_size_in_use,
    )
    yield _gauge("etcd_server_quota_backend_bytes", "Backend storage quota in bytes.", quota)
    yield _gauge(
        "conclave_disk_size_bytes", "Total size of the data files in bytes.", status.disk_size
    )
    yield _gauge(
        "conclave_writer_batches",
        "Number of batches waiting to be written to disk.",
        status.writer_batches,
    )
    yield _gauge(
        "conclave_quarantined", "1 if this member's data is corrupt.", bool(status.corrupt_reason)
    )
    yield _counter(
        "conclave_state_checks", "Number of full corruption checks.", status.state_checks
    )
    yield _gauge(
        "conclave_state_records",
        "Number of records in the latest corruption check.",
        status.state_records,
    )
    yield _counter(
        "conclave_state_mismatches",
        "Number of mismatches found by corruption checks.",
        status.state_mismatches,
    )


def _keyspace(status: MemberStatus) -> Iterator[Metric]:
    tally = status.tally
    yield _counter("etcd_mvcc_range", "Number of range operations.", tally.ranges)
    yield _counter("etcd_mvcc_put", "Number of put operations.", tally.puts)
    yield _counter("etcd_mvcc_delete", "Number of delete operations.", tally.deletes)
    yield _counter("etcd_mvcc_txn", "Number of requests with more than one operation.", tally.txns)
    yield _gauge(
        "etcd_debugging_mvcc_total_put_size_in_bytes",
        "Total size of put keys and values in bytes.",
        tally.put_bytes,
    )
    yield _gauge("etcd_debugging_mvcc_current_revision", "Current revision.", status.revision)
    yield _gauge(
        "etcd_debugging_mvcc_compact_revision",
        "Revision of the last compaction.",
        status.compact_revision,
    )
    yield _counter(
        "etcd_debugging_mvcc_db_compaction_keys",
        "Number of key versions removed by compaction.",
        tally.versions_compacted,
    )


def _leases_and_watches(status: MemberStatus) -> Iterator[Metric]:
    tally = status.tally
    yield _gauge(
        "etcd_debugging_auth_revision", "Current revision of the auth store.", status.auth_revision
    )
    yield _counter(
        "etcd_debugging_lease_granted", "Number of leases granted.", tally.leases_granted
    )
    yield _counter(
        "etcd_debugging_lease_revoked", "Number of leases revoked.", tally.leases_revoked
    )
    yield _counter(
        "etcd_debugging_lease_renewed",
        "Number of lease renewals handled as the leader.",
        status.leases_renewed,
    )
    yield _counter(
        "etcd_debugging_server_lease_expired",
        "Number of leases that expired while this member was the leader.",
        status.leases_expired,
    )
    yield _gauge(
        "etcd_debugging_mvcc_watch_stream_total", "Number of watch streams.", status.watch_streams
    )
    yield _gauge("etcd_debugging_mvcc_watcher_total", "Number of watchers.", status.watchers)
    yield _gauge(
        "etcd_debugging_mvcc_slow_watcher_total",
        "Number of slow (unsynced) watchers.",
        status.watchers_behind,
    )
    yield _counter("etcd_debugging_mvcc_events", "Number of watch events sent.", status.events_sent)


def _alarms(status: MemberStatus) -> Iterator[Metric]:
    raised = GaugeMetricFamily(
        "etcd_debugging_server_alarms",
        "1 while the alarm is active.",
        labels=("server_id", "alarm_type"),
    )
    for alarm in status.alarms:
        raised.add_metric((f"{alarm.member_id:x}", alarm.name), 1)
    yield raised


def _peers(own: str, peers: tuple[PeerFigures, ...]) -> Iterator[Metric]:
    ends = ("Local", "Remote")
    known = GaugeMetricFamily("etcd_network_known_peers", "1 for each known peer.", labels=ends)
    active = GaugeMetricFamily(
        "etcd_network_active_peers", "1 if the peer is connected.", labels=ends
    )
    sent, failures = (
        CounterMetricFamily(f"etcd_network_peer_sent_{name}", text, labels=("To",))
        for name, text in (
            ("bytes", "Total bytes sent to the peer."),
            ("failures", "Number of failed sends to the peer."),
        )
    )
    received = CounterMetricFamily(
        "etcd_network_peer_received_bytes", "Total bytes received from the peer.", labels=("From",)
    )
    round_trips = HistogramMetricFamily(
        "etcd_network_peer_round_trip_time_seconds", "Heartbeat round-trip time.", labels=("To",)
    )
    for peer in peers:
        name = f"{peer.member_id:x}"
        known.add_metric((own, name), 1)
        active.add_metric((own, name), int(peer.connected))
        sent.add_metric((name,), peer.sent_bytes)
        received.add_metric((name,), peer.received_bytes)
        failures.add_metric((name,), peer.unsent)
        _add_durations(round_trips, (name,), peer.round_trips)
    yield from (known, active, sent, received, failures, round_trips)


def _add_durations(
    family: HistogramMetricFamily, labels: tuple[str, ...], durations: Durations
) -> None:
    bounds = (*map(go_number, durations.bounds_seconds), "+Inf")
    buckets = list(zip(bounds, accumulate(durations.counts), strict=True))
    family.add_metric(labels, buckets=buckets, sum_value=durations.sum_seconds)


def _bytes(methods: list[Method]) -> Iterator[Metric]:
    received, sent = (
        sum(method.bytes_received for method in methods),
        sum(method.bytes_sent for method in methods),
    )
    yield _counter(
        "etcd_network_client_grpc_received_bytes",
        "Total bytes received from gRPC clients.",
        received,
    )
    yield _counter("etcd_network_client_grpc_sent_bytes", "Total bytes sent to gRPC clients.", sent)


def _clients(port: Port) -> Iterator[Metric]:
    yield _gauge(
        "conclave_client_connections", "Number of open client connections.", port.connections
    )
    yield _gauge("conclave_client_open_calls", "Number of RPCs in progress.", port.open_calls)
    yield _counter(
        "conclave_client_connections_refused",
        "Number of connections rejected at the limit.",
        port.refused,
    )
    yield _counter("conclave_client_writes", "Number of writes to gRPC sockets.", port.writes)
    yield _counter(
        "conclave_client_handshakes", "Number of successful TLS handshakes.", port.handshakes.done
    )
    failed = CounterMetricFamily(
        "conclave_client_handshakes_failed",
        "Number of failed client handshakes, by cause.",
        labels=("cause",),
    )
    for cause, count in sorted(port.refusals.causes.items()):
        failed.add_metric((cause,), count)
    yield failed


def _health(probes: Probes) -> Iterator[Metric]:
    # Gauges, because prometheus-client would append `_total` to the names of counters.
    yield _gauge(
        "etcd_server_health_success", "Number of successful health checks.", probes.health[True]
    )
    yield _gauge(
        "etcd_server_health_failures", "Number of failed health checks.", probes.health[False]
    )
    last = GaugeMetricFamily(
        "etcd_server_healthcheck",
        "Latest result of each health check (1 = success).",
        labels=("type", "name"),
    )
    for labels, passed in probes.last.items():
        last.add_metric(labels, passed)
    checks = CounterMetricFamily(
        "etcd_server_healthchecks",
        "Number of health checks, by result.",
        labels=("type", "name", "status"),
    )
    for (kind, name, passed), count in probes.checks.items():
        checks.add_metric((kind, name, "success" if passed else "error"), count)
    yield from (last, checks)
