"""A new node of a large cluster copies the leader's files. In other cases it gets records."""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest

from conclave.cluster.supervisor.donor import STATE_BYTES_MIN
from conclave.node.faults.failpoint_list import COPY_POINTS
from conclave.node.metrics.status_page import StatusPageReader
from tests.support.burst import put_all
from tests.support.cluster_daemon import open_files
from tests.support.live_cluster import LiveCluster, running_cluster
from tests.support.writers import Writers

pytestmark = pytest.mark.e2e

INSTALLED = "raft.snapshot_installed"
VALUE_BYTES = 256 << 10
VALUES = STATE_BYTES_MIN // VALUE_BYTES + 60


def fill(cluster: LiveCluster) -> None:
    """Put the values, and wait until the leader's status page shows their size."""
    records = ((b"large/%03d" % n, os.urandom(VALUE_BYTES)) for n in range(VALUES))
    put_all(cluster.port(cluster.leader), records)
    pid, name = cluster.pid(cluster.leader), f"{cluster.leader}-page"
    path = next(link for link, target in open_files(pid).items() if name in target)
    with closing(StatusPageReader(str(path))) as page:
        cluster.await_true(lambda: page.totals().database_bytes > STATE_BYTES_MIN, "the size")


@pytest.fixture(scope="module")
def large(tmp_path_factory: pytest.TempPathFactory) -> Iterator[LiveCluster]:
    with running_cluster(tmp_path_factory.mktemp("copy"), "large") as cluster:
        fill(cluster)
        yield cluster


def replace_follower(cluster: LiveCluster) -> tuple[int, str]:
    """Returns the last event before the change, and the node."""
    since, node, leader = cluster.last_event(), cluster.followers[0], cluster.leader
    with Writers([cluster.endpoint(leader)], prefix=f"w{since}") as writers:
        cluster.client.replace([node])
        writers.more()
    writers.assert_nothing_lost(cluster.assert_equal_contents())
    assert not cluster.events(since, "leader.elected")
    return since, node


def donors(cluster: LiveCluster, since: int, node: str) -> list[str | None]:
    return [event.get("copied_from") for event in cluster.events(since, INSTALLED, node)]


def test_new_node_copies_the_leaders_files_and_survives_a_power_loss(large: LiveCluster) -> None:
    since, node = replace_follower(large)

    assert donors(large, since, node) == [large.node(large.leader)["id"]]
    large.client.kill([node], power_loss=True)
    large.client.start([node])
    assert len(large.assert_equal_contents()) > VALUES
    assert not large.events(since, "state.differs")


@pytest.mark.long
@pytest.mark.parametrize("point", sorted(COPY_POINTS))
def test_node_that_is_killed_in_its_copy_begins_again(large: LiveCluster, point: str) -> None:
    large.client.failpoint(point, ["leader"], "panic", count=1)

    since, node = replace_follower(large)
    large.client.heal()

    assert len(large.events(since, "node.spawned", node)) == 2
    assert donors(large, since, node) == [large.node(large.leader)["id"]]


@pytest.mark.long
@pytest.mark.parametrize("point", sorted(COPY_POINTS))
def test_node_whose_copy_fails_gets_records(large: LiveCluster, point: str) -> None:
    large.client.failpoint(point, ["leader"], "error")

    since, node = replace_follower(large)
    large.client.heal()

    (discarded,) = large.events(since, "raft.copy_discarded", node)
    assert point in discarded["reason"]
    assert donors(large, since, node) == [None]


@pytest.mark.long
def test_no_copy_bypasses_a_fault(large: LiveCluster) -> None:
    large.client.failpoint("snapshot.before-chunk", ["leader"], "sleep", sleep_ms=1)

    since, node = replace_follower(large)
    large.client.heal()

    assert large.events(since, "fault.hit")
    assert donors(large, since, node) == [None]


@pytest.mark.long
def test_replace_that_reveals_a_corrupt_leader_names_recover(tmp_path: Path) -> None:
    with running_cluster(tmp_path, "rot") as cluster:
        fill(cluster)
        leader = cluster.leader
        cluster.client.defrag([leader])
        for table in cluster.settled_tables(leader):
            with table.open("r+b") as file:
                file.seek(table.stat().st_size // 2)
                file.write(b"\xff" * 16)

        failed = cluster.home("-c", "rot", "replace", cluster.followers[0], "--timeout", "3s")

        assert "try: conclave recover -c rot" in failed.stderr
        assert cluster.client.recover()["result"]["keys"] == VALUES
