"""Builds the supervisor's Prometheus metrics about the whole cluster from a status document.

Each node serves its own metrics, with etcd's names, on its client port. These metrics add what only
the supervisor knows: processes, leadership, and the figures of paused or dead nodes.
"""

from __future__ import annotations

import os
from collections import Counter
from collections.abc import Iterable, Mapping
from datetime import datetime
from typing import get_args

from prometheus_client import CollectorRegistry, generate_latest
from prometheus_client.core import (
    CounterMetricFamily,
    GaugeMetricFamily,
    InfoMetricFamily,
)
from prometheus_client.metrics_core import Metric
from prometheus_client.registry import Collector

from conclave.cluster.model.document import (
    BackupsDocument,
    FaultKind,
    HealthDocument,
    HealthState,
    NodeDocument,
    ServiceDocument,
    StatusDocument,
)
from conclave.cluster.model.external import certificate_expiry
from conclave.cluster.supervisor.health import STILL_SERVING
from conclave.cluster.supervisor.status import STATE_WORDS
from conclave.transport.mesh.traffic import Via

NODE_GAUGES: Mapping[str, tuple[str, str, float]] = {
    "uptime_ms": ("conclave_node_uptime_seconds", "Time since the process started.", 1e-3),
    "applied": ("conclave_node_applied_index", "Index of the last applied entry.", 1),
    "commit": ("conclave_node_commit_index", "Highest commit index known to the node.", 1),
    "lag": ("conclave_node_lag_entries", "Entries behind the cluster's commit index.", 1),
    "term": ("conclave_node_term", "The node's Raft term.", 1),
    "hb_age_ms": (
        "conclave_heartbeat_age_seconds",
        "Time since the last heartbeat from the leader.",
        1e-3,
    ),
    "fsync_p99_ms": ("conclave_node_fsync_p99_seconds", "Latency of recent disk syncs.", 1e-3),
    "write_p50_ms": ("conclave_node_write_p50_seconds", "Latency of recent client writes.", 1e-3),
    "write_p99_ms": ("conclave_node_write_p99_seconds", "Latency of recent client writes.", 1e-3),
    "late_p99_ms": (
        "conclave_node_late_p99_seconds",
        "Delay of the node's recent ticks and heartbeats.",
        1e-3,
    ),
    "rss_bytes": ("conclave_node_resident_memory_bytes", "Resident memory.", 1),
    "database_bytes": ("conclave_node_database_size_bytes", "Size of the database.", 1),
    "in_use_bytes": (
        "conclave_node_database_in_use_bytes",
        "Size of the database after a defragmentation.",
        1,
    ),
    "quota_bytes": ("conclave_node_database_quota_bytes", "Quota of the database.", 1),
    "age_ms": ("conclave_node_figures_age_seconds", "Age of the node's metrics.", 1e-3),
}
"""Key of a node's document → metric name, help text, and the factor to the metric's unit."""
QUANTILES: Mapping[str, str] = {"p50_ms": "0.5", "p99_ms": "0.99", "max_ms": "1"}


def exposition(status: StatusDocument, frames: Mapping[Via, int]) -> bytes:
    """Return the metrics as Prometheus text.

    `frames` counts the messages between members by transport. It is empty for a real etcd.
    """
    registry = CollectorRegistry()
    registry.register(_Page(status, frames))
    return generate_latest(registry)


class _Page(Collector):
    def __init__(self, status: StatusDocument, frames: Mapping[Via, int]) -> None:
        self._status = status
        self._frames = frames

    def collect(self) -> Iterable[Metric]:
        yield from _cluster(self._status)
        yield from _health(self._status["health"])
        yield from _nodes(self._status["nodes"], self._status["health"])
        yield from _services(self._status["services"])
        yield from _links(self._status)
        yield _certificates(self._status)
        yield from _backups(self._status.get("backups"))
        yield _transport(self._frames)
        yield from _faults(self._status)


def _cluster(status: StatusDocument) -> Iterable[Metric]:
    path = os.fsencode(status["directory"]).decode(errors="replace")
    yield InfoMetricFamily(
        "conclave_cluster",
        "Information about the cluster.",
        {"name": status["cluster"], "path": path},
    )
    state = GaugeMetricFamily(
        "conclave_cluster_state", "1 for the current state.", labels=["state"]
    )
    for word in STATE_WORDS:
        state.add_metric([word], float(status["state"] == word))
    yield state
    for name, text, value in (
        (
            "conclave_has_leader",
            "Whether the cluster has a leader.",
            float(status["leader"] is not None),
        ),
        ("conclave_term", "Highest known Raft term.", status["term"]),
        ("conclave_commit_index", "Highest known commit index.", status["commit"]),
        (
            "conclave_quorum_needed",
            "Number of voters required for quorum.",
            status["quorum"]["needed"],
        ),
        (
            "conclave_quorum_up",
            "Number of voters whose process is running.",
            status["quorum"]["up"],
        ),
        (
            "conclave_supervisor_loop_lag_seconds",
            "Maximum recent lag of the supervisor's event loop.",
            status["supervisor"]["loop_lag_ms"] / 1e3,
        ),
        (
            "conclave_supervisor_uptime_seconds",
            "Time since the supervisor started.",
            status["uptime_ms"] / 1e3,
        ),
    ):
        yield GaugeMetricFamily(name, text, float(value))
    yield CounterMetricFamily(
        "conclave_leader_elections",
        "Number of leaders elected since the supervisor started.",
        status["elections"],
    )
    yield CounterMetricFamily(
        "conclave_leaderless_seconds", "Time without a leader.", status["leaderless_ms"] / 1e3
    )


def _health(health: HealthDocument) -> Iterable[Metric]:
    cluster = GaugeMetricFamily(
        "conclave_health", "1 for the current health state.", labels=["state"]
    )
    members = GaugeMetricFamily(
        "conclave_member_health", "1 for the current health state.", labels=["member", "state"]
    )
    for state in get_args(HealthState):
        cluster.add_metric([state], float(health["state"] == state))
        for member in health["members"]:
            members.add_metric([member["name"], state], float(member["state"] == state))
    reasons = GaugeMetricFamily(
        "conclave_health_reason",
        "1 for each current reason for not being healthy.",
        labels=["member", "code"],
    )
    for labels in sorted({(each["member"] or "", each["code"]) for each in health["reasons"]}):
        reasons.add_metric(labels, 1)
    warnings = GaugeMetricFamily(
        "conclave_health_warning", "1 for each current warning.", labels=["member", "code"]
    )
    for each in sorted({(e["member"] or "", e["code"]) for e in health["warnings"]}):
        warnings.add_metric(each, 1)
    yield from (cluster, members, reasons, warnings)
    yield GaugeMetricFamily(
        "conclave_health_may_fail",
        "Number of member failures that the cluster can tolerate.",
        health["may_fail"],
    )


def _nodes(nodes: list[NodeDocument], health: HealthDocument) -> Iterable[Metric]:
    away = {each["member"] for each in health["reasons"] if each["code"] not in STILL_SERVING}
    up = GaugeMetricFamily(
        "conclave_node_up",
        "Whether the node is running and is neither paused nor partitioned.",
        labels=["node"],
    )
    leads = GaugeMetricFamily(
        "conclave_node_is_leader",
        "Whether the node reports that it is the leader.",
        labels=["node"],
    )
    restarts = CounterMetricFamily("conclave_node_restarts", "Number of restarts.", labels=["node"])
    ended = GaugeMetricFamily(
        "conclave_node_ended",
        "1 for a node that exited unexpectedly.",
        labels=["node", "reason"],
    )
    versions = InfoMetricFamily("conclave_node", "The node's version of etcd.", labels=["node"])
    for node in nodes:
        if node["version"]:
            versions.add_metric([node["name"]], {"version": node["version"]})
        if node["exit"] is not None and not node["exit"]["expected"]:
            ended.add_metric([node["name"], node["exit"]["reason"]], 1)
        up.add_metric([node["name"]], float(node["name"] not in away))
        leads.add_metric([node["name"]], float(node["role"] == "leader"))
        restarts.add_metric([node["name"]], node["restarts"])
    yield from (up, leads, restarts, ended, versions)
    for field, (name, text, factor) in NODE_GAUGES.items():
        gauge = GaugeMetricFamily(name, text, labels=["node"])
        for node in nodes:
            value = node[field]  # type: ignore[literal-required]
            if value is not None:
                gauge.add_metric([node["name"]], value * factor)
        yield gauge


def _services(services: list[ServiceDocument]) -> Iterable[Metric]:
    up = GaugeMetricFamily(
        "conclave_service_up", "Whether the service is running.", labels=["service"]
    )
    available = GaugeMetricFamily(
        "conclave_service_available",
        "Whether the service responded to the last probe.",
        labels=["service"],
    )
    unavailable = CounterMetricFamily(
        "conclave_service_unavailable_seconds",
        "Time during which the service did not respond.",
        labels=["service"],
    )
    for service in services:
        label = [service["name"]]
        up.add_metric(label, float(service["state"] == "running"))
        if service["available"] is not None:
            available.add_metric(label, float(service["available"]))
            unavailable.add_metric(label, service["unavailable_total_ms"] / 1e3)
    yield from (up, available, unavailable)


def _links(status: StatusDocument) -> Iterable[Metric]:
    trips = Metric(
        "conclave_heartbeat_rtt_seconds",
        "Heartbeat round trips, usually of the last 2 s; quantile 1 is the maximum.",
        "summary",
    )
    counts = CounterMetricFamily(
        "conclave_heartbeat_rtt_samples", "Number of round trips measured.", labels=["from", "to"]
    )
    unanswered = GaugeMetricFamily(
        "conclave_heartbeat_unanswered_ratio",
        "Fraction of the heartbeats of the last 3 s without a response.",
        labels=["from", "to"],
    )
    for link in status["links"]:
        ends = [link["from"], link["to"]]
        counts.add_metric(ends, link["count"])
        if (ratio := link["unanswered_ratio"]) is not None:
            unanswered.add_metric(ends, ratio)
        for field, quantile in QUANTILES.items():
            value = link[field]  # type: ignore[literal-required]
            if value is not None:
                labels = {"from": link["from"], "to": link["to"], "quantile": quantile}
                trips.add_sample(trips.name, labels, value / 1e3)
    yield from (trips, counts, unanswered)


def _certificates(status: StatusDocument) -> Metric:
    expiry = GaugeMetricFamily(
        "conclave_certificate_expiry_timestamp_seconds",
        "When the first certificate in use expires, CAs included.",
    )
    if not_after := certificate_expiry(status):
        expiry.add_metric([], datetime.fromisoformat(not_after).timestamp())
    return expiry


def _backups(backups: BackupsDocument | None) -> Iterable[Metric]:
    """Without a schedule, the metrics have no samples."""
    confirmed = GaugeMetricFamily(
        "conclave_backup_last_success_timestamp_seconds",
        "When a scheduled backup last had all of the cluster's data.",
    )
    size = GaugeMetricFamily("conclave_backup_size_bytes", "Size of the newest backup's file.")
    failing = GaugeMetricFamily("conclave_backup_failing", "Whether the last attempt has failed.")
    overdue = GaugeMetricFamily(
        "conclave_backup_overdue",
        "Whether the first backup failed, none succeeded for two intervals, or changes lag.",
    )
    failures = CounterMetricFamily("conclave_backup_failures", "Number of failed attempts.")
    lag = GaugeMetricFamily(
        "conclave_backup_lag_seconds", "The backups have all writes that are older than this."
    )
    verified = GaugeMetricFamily(
        "conclave_backup_last_verification_timestamp_seconds",
        "When the backups were last verified.",
    )
    problems = GaugeMetricFamily(
        "conclave_backup_verification_problems", "Number of problems that it has found."
    )
    if backups is not None:
        lag.add_metric([], backups["lag_ms"] / 1e3)
        if result := backups["verified"]:
            verified.add_metric([], datetime.fromisoformat(result["time"]).timestamp())
            problems.add_metric([], len(result["problems"]))
        if backups["confirmed"]:
            confirmed.add_metric([], datetime.fromisoformat(backups["confirmed"]).timestamp())
        if backups["newest"]:
            size.add_metric([], backups["newest"]["file_bytes"])
        failing.add_metric([], float(bool(backups["error"])))
        overdue.add_metric([], float(backups["overdue"]))
        failures.add_metric([], backups["failures"])
    yield from (confirmed, size, failing, overdue, failures, lag, verified, problems)


def _transport(frames: Mapping[Via, int]) -> Metric:
    sent = CounterMetricFamily(
        "conclave_transport_frames", "Frames that the nodes sent to each other.", labels=["via"]
    )
    for via, count in frames.items():
        sent.add_metric([via.value], count)
    return sent


def _faults(status: StatusDocument) -> Iterable[Metric]:
    active = GaugeMetricFamily("conclave_fault_active", "Active injected faults.", labels=["kind"])
    counts = Counter(fault["kind"] for fault in status["faults"])
    for kind in get_args(FaultKind):
        active.add_metric([kind], counts[kind])
    yield active
    yield CounterMetricFamily(
        "conclave_fault_hits", "Number of times that faults took effect.", status["fault_hits"]
    )
