"""Reading a member's metrics, and the differences of two readings."""

from math import inf

import pytest

from conclave.cluster.observe.metrics import Histogram, parse_metrics
from conclave.cluster.observe.prometheus import read_samples
from conclave.cluster.observe.rates import added, has_restarted, percentile_ns

HISTOGRAMS = """\
# TYPE etcd_disk_wal_fsync_duration_seconds histogram
etcd_disk_wal_fsync_duration_seconds_bucket{le="0.001"} 90
etcd_disk_wal_fsync_duration_seconds_bucket{le="0.002"} 98
etcd_disk_wal_fsync_duration_seconds_bucket{le="+Inf"} 100
etcd_disk_wal_fsync_duration_seconds_sum 1.25
etcd_disk_wal_fsync_duration_seconds_count 100
etcd_network_peer_round_trip_time_seconds_bucket{To="a1",le="0.0001"} 0
etcd_network_peer_round_trip_time_seconds_bucket{le="0.0002",To="a1"} 3
etcd_network_peer_round_trip_time_seconds_bucket{To="b2",le="0.0001"} 1
"""


def metrics(*lines):
    return parse_metrics("\n".join(lines).encode(), "", 0.0)


def test_histograms_are_read_by_peer_in_any_order_of_labels():
    found = metrics(HISTOGRAMS)

    assert found.syncs == Histogram(100, 1.25, {0.001: 90, 0.002: 8, inf: 2})
    assert {peer: each.buckets for peer, each in found.round_trips.items()} == {
        0xA1: {0.0001: 0, 0.0002: 3},
        0xB2: {0.0001: 1},
    }


def test_members_are_read_by_their_ids():
    found = metrics(
        'etcd_server_id{server_id="c3"} 1',
        'etcd_network_peer_received_bytes_total{From="a1"} 120',
        'etcd_network_peer_received_bytes_total{From="b2"} 1.5e+06',
        'etcd_network_peer_received_bytes_total{From="no ID"} 1',
        'etcd_network_active_peers{Local="c3",Remote="a1"} 1',
        'etcd_network_active_peers{Local="c3",Remote="b2"} 0',
    )

    assert (found.member_id, found.active_peers) == (0xC3, {0xA1})
    assert found.received_bytes == {0xA1: 120, 0xB2: 1_500_000}


@pytest.mark.parametrize(
    "line",
    [
        "a",
        "a{",
        'a{b="c} 1',
        'a{b="c", ="d"} 1',
        f"a 1 {10**400}",
        "a 1x",
        "a NaN",
        "a -1",
        "a +Inf",
        f"a {10**400}",
    ],
)
def test_bad_line_hides_no_other(line):
    samples = read_samples(f"a 1\n{line}\nb 2\na_total 3\n", "a")

    assert [(each.name, each.value) for each in samples] == [("a", 1), ("a_total", 3)]


def test_percentiles_cover_the_counts_since_the_last_reading():
    recent = added(Histogram(95, 1.0, {0.001: 90, 0.002: 5}), metrics(HISTOGRAMS).syncs)

    assert recent == Histogram(5, 0.25, {0.001: 0, 0.002: 3, inf: 2})
    assert 1_000_000 < percentile_ns(recent, 0.5) < 2_000_000
    assert percentile_ns(recent, 0.99) > 2_000_000
    assert percentile_ns(added(recent, recent), 0.99) == 0


@pytest.mark.parametrize(("started_at", "is_new"), [(1001, False), (1002, True)])
def test_start_time_may_move_by_a_second(started_at, is_new):
    before, now = (metrics(f"process_start_time_seconds {each}") for each in (1000, started_at))

    assert has_restarted(before, now) is is_new
