"""Converting etcd's observations and metrics to the values that nodes report."""

from conclave.cluster.engine.figures import Lateness, status_of, totals_of
from conclave.cluster.observe.metrics import parse_metrics
from conclave.cluster.observe.observation import Alarm, Observation
from conclave.node.metrics.status_page import AlarmFlag
from conclave.node.metrics.totals import METHODS, Totals
from conclave.node.raft.ready import Role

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


def status(read_index=0, **fields):
    seen = Observation(member_id=7, **fields)
    return status_of(seen, at_ns=3, read_index=read_index, sync_p99_ns=0)


def test_member_that_names_itself_as_leader_leads():
    leads = status(leader=7, term=3, commit=9, applied=8)
    follows = status(leader=8, is_learner=True)

    assert (leads.role, leads.term, leads.commit, leads.applied) == (Role.LEADER, 3, 9, 8)
    assert (follows.role, follows.leader, follows.is_learner) == (Role.FOLLOWER, 8, 1)


def test_read_corrects_the_applied_index_after_a_snapshot():
    assert status(read_index=90, commit=100, applied=8).applied == 90
    assert status(read_index=120, commit=100, applied=8).applied == 100


def test_alarms_become_flags_and_only_the_named_member_is_corrupt():
    named = status(alarms=(Alarm("CORRUPT", 7), Alarm("NOSPACE", 8)))
    other = status(alarms=(Alarm("CORRUPT", 8),))

    assert (named.alarms, named.corrupt) == (AlarmFlag.CORRUPT | AlarmFlag.NOSPACE, 1)
    assert (other.alarms, other.corrupt) == (AlarmFlag.CORRUPT, 0)


def test_metrics_give_totals_and_malformed_numbers_are_zero():
    requests = tuple(7 * (method == "Watch") for method in METHODS)

    assert totals_of(parse_metrics(PAGE, "", 0.0), 5) == Totals(
        read_at_ns=5, syncs=12, sync_ns=250_000_000, quota_bytes=2**31, requests=requests
    )


def test_lateness_is_the_time_beyond_the_fastest_recent_status():
    lateness = Lateness(3)

    for duration_ns in (10, 50, 40, 40):
        lateness.add(duration_ns)

    assert lateness.added_to(Totals(), 1) == Totals(process=1, wakeups=4, late_ns=70)
