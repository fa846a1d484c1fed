"""Converting etcd's status and metrics to a status page."""

from __future__ import annotations

from typing import Any

from conclave.cluster.engine import figures
from conclave.node.metrics.status_page import AlarmFlag, NodeStatus
from conclave.node.proto import rpc
from conclave.node.raft.ready import Role

METRICS = b"""\
# TYPE etcd_disk_wal_fsync_duration_seconds histogram
etcd_disk_wal_fsync_duration_seconds_bucket{le="0.001"} 90
etcd_disk_wal_fsync_duration_seconds_bucket{le="0.002"} 98
etcd_disk_wal_fsync_duration_seconds_bucket{le="+Inf"} 100
etcd_disk_wal_fsync_duration_seconds_sum 1.25
etcd_network_peer_round_trip_time_seconds_bucket{To="a1",le="0.0001"} 0
etcd_network_peer_round_trip_time_seconds_bucket{To="a1",le="0.0002"} 3
etcd_network_peer_round_trip_time_seconds_bucket{To="b2",le="0.0001"} 1
"""


def page(**answer: Any) -> NodeStatus:
    response = rpc.StatusResponse(**answer)
    return figures.page_of(response, pid=1, incarnation=1, started_at_ns=2, now_ns=3)


def test_histograms_are_read_by_peer() -> None:
    assert figures.buckets(METRICS, figures.SYNCS) == {"": {0.001: 90, 0.002: 8, float("inf"): 2}}
    assert figures.buckets(METRICS, figures.ROUND_TRIPS) == {
        "a1": {0.0001: 0, 0.0002: 3},
        "b2": {0.0001: 1},
    }


def test_received_bytes_are_read_by_peer() -> None:
    line = b'etcd_network_peer_received_bytes_total{From="%s"} %s\n'

    found = figures.received_bytes(line % (b"a1", b"120") + line % (b"b2", b"1.5e+06"))

    assert found == {0xA1: 120, 0xB2: 1_500_000}


def test_percentiles_cover_the_counts_since_the_last_measurement() -> None:
    now = figures.buckets(METRICS, figures.SYNCS)[""]

    recent = figures.since({0.001: 90, 0.002: 5}, now)

    assert recent == {0.002: 3, float("inf"): 2}
    assert 1_000_000 < figures.percentile_ns(recent, 0.5) < 2_000_000
    assert figures.percentile_ns(recent, 0.99) > 2_000_000
    assert figures.percentile_ns({}, 0.99) == 0


def test_member_that_names_itself_as_leader_leads() -> None:
    header = rpc.ResponseHeader(member_id=7, revision=5)

    leads = page(header=header, leader=7, raftTerm=3, raftIndex=9, raftAppliedIndex=8)
    follows = page(header=header, leader=8, isLearner=True)

    assert (leads.role, leads.term, leads.commit, leads.applied) == (Role.LEADER, 3, 9, 8)
    assert (follows.role, follows.leader, follows.is_learner) == (Role.FOLLOWER, 8, 1)


def test_alarms_become_flags_and_only_the_named_member_is_corrupt() -> None:
    header = rpc.ResponseHeader(member_id=7)

    named = page(header=header, errors=["memberID:7 alarm:CORRUPT ", "memberID:8 alarm:NOSPACE "])
    other = page(header=header, errors=["memberID:8 alarm:CORRUPT "])

    assert (named.alarms, named.corrupt) == (AlarmFlag.CORRUPT | AlarmFlag.NOSPACE, 1)
    assert (other.alarms, other.corrupt) == (AlarmFlag.CORRUPT, 0)


def test_status_is_read_from_the_variables() -> None:
    text = b"""{"memstats": {}, "raft.status": {"id":"1f","term":2,"vote":"d5","commit":12,
        "lead":"d5","raftState":"StateFollower","applied":11,"progress":{}}}"""

    assert figures.status_from_variables(text, learner=True) == rpc.StatusResponse(
        header=rpc.ResponseHeader(member_id=0x1F),
        leader=0xD5,
        raftTerm=2,
        raftIndex=12,
        raftAppliedIndex=11,
        isLearner=True,
    )


def test_variables_without_a_status_give_none() -> None:
    for text in (b"404 page not found", b"{}", b"[]", b'{"raft.status": null}'):
        assert figures.status_from_variables(text, learner=False) is None


def test_alarms_are_read_from_the_health_page() -> None:
    alarms = figures.alarms_from_health(b'{"health":"false","reason":"ALARM NOSPACE"}\n')

    assert page(errors=alarms).alarms == AlarmFlag.NOSPACE
    assert figures.alarms_from_health(b'{"health":"true","reason":""}') == []
    assert figures.alarms_from_health(b"404 page not found") is None
