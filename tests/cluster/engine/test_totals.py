"""The totals of a real etcd come from its metrics, and from the durations of its status."""

from conclave.cluster.engine.totals import Lateness, totals_of
from conclave.node.metrics.totals import METHODS, Totals

PAGE = b"""# TYPE etcd_disk_wal_fsync_duration_seconds histogram
etcd_disk_wal_fsync_duration_seconds_sum 0.25
etcd_disk_wal_fsync_duration_seconds_count 12
etcd_server_quota_backend_bytes 2.147483648e+09
etcd_mvcc_db_total_size_in_bytes 1e999
etcd_debugging_mvcc_events_total 1x
process_cpu_seconds_total -3
grpc_server_msg_received_total{grpc_method="Watch",grpc_service="etcdserverpb.Watch"} 7
grpc_server_msg_received_total{grpc_method="Watch",grpc_service="grpc.health.v1.Health"} 0
"""


def test_metrics_give_totals_and_malformed_numbers_are_zero():
    requests = tuple(7 * (method == "Watch") for method in METHODS)

    assert totals_of(PAGE, 5) == Totals(
        read_at_ns=5, syncs=12, sync_ns=250_000_000, quota_bytes=2**31, requests=requests
    )


def test_lateness_is_the_time_beyond_the_fastest_recent_status():
    lateness = Lateness(3)

    for duration_ns in (10, 50, 40, 40):
        lateness.add(duration_ns)

    assert lateness.added_to(Totals(), 1) == Totals(process=1, wakeups=4, late_ns=70)
