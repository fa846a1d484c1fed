"""Leaders are killed, paused, stopped and replaced under load, without losing acknowledged
writes."""

from __future__ import annotations

import os
import signal
from collections.abc import Callable
from contextlib import ExitStack

import pytest

from conclave.node.proto import rpc
from tests.support.api_client import Failed
from tests.support.live_cluster import LiveCluster
from tests.support.writers import Writers

pytestmark = pytest.mark.e2e

Deed = Callable[[LiveCluster, str], None]


def kill(cluster: LiveCluster, leader: str) -> None:
    assert cluster.client.kill(["leader"])["done"] == [leader]


def kill_unasked(cluster: LiveCluster, leader: str) -> None:
    """SIGKILL behind the supervisor's back."""
    os.kill(cluster.pid(leader), signal.SIGKILL)


def stop(cluster: LiveCluster, leader: str) -> None:
    """An orderly stop, which hands leadership over."""
    cluster.client.stop([leader])


def pause(cluster: LiveCluster, leader: str) -> None:
    """Pause the leader. When it resumes, it still believes that it leads."""
    cluster.client.pause([leader])


def transfer(cluster: LiveCluster, leader: str) -> None:
    assert cluster.client.transfer()["from"] == leader


@pytest.mark.first_in_ci
@pytest.mark.parametrize("shared", ["etcd"], indirect=True)
@pytest.mark.parametrize("deed", [pause, transfer])
def test_leader_of_a_real_etcd_is_replaced(cluster: LiveCluster, deed: Deed) -> None:
    """Killed and stopped ones are in test_engine_etcd.py."""
    leader, term = cluster.leader, cluster.status()["term"]

    with Writers(cluster.endpoints, prefix=deed.__name__) as writers:
        deed(cluster, leader)
        cluster.new_leader(leader)
        writers.more()
        cluster.heal()
        writers.more()

    assert cluster.status()["term"] > term
    kept = {record.key for name in cluster.names for record in cluster.contents(name)}
    assert writers.acknowledged.keys() <= kept


@pytest.mark.parametrize(
    "deed", [pytest.param(kill, marks=pytest.mark.smoke), kill_unasked, stop, pause, transfer]
)
def test_leader_is_replaced_and_nothing_is_lost(cluster: LiveCluster, deed: Deed) -> None:
    """Clients of the other nodes only wait longer. Clients of all nodes continue elsewhere."""
    leader, term = cluster.leader, cluster.status()["term"]
    kept = [cluster.endpoint(name) for name in cluster.followers]

    with ExitStack() as stack:
        everywhere = stack.enter_context(Writers(cluster.endpoints, prefix=deed.__name__))
        writers = [
            stack.enter_context(
                Writers([endpoint], count=8, prefix=f"{deed.__name__}{n}", patience_s=20.0)
            )
            for n, endpoint in enumerate(kept)
        ]
        for each in writers:
            each.more()
        deed(cluster, leader)
        cluster.new_leader(leader)
        for each in writers:
            each.more(100)
        cluster.heal()
        everywhere.more()

    assert cluster.status()["term"] > term
    contents = cluster.assert_equal_contents()
    everywhere.assert_nothing_lost(contents)
    for each in writers:
        assert each.failures == []
        each.assert_nothing_lost(contents)


def test_follower_refuses_to_transfer_leadership(cluster: LiveCluster) -> None:
    follower = cluster.followers[0]
    request = rpc.MoveLeaderRequest(targetID=int(cluster.node(follower)["id"], 16))

    with cluster.api(follower) as api:
        refused = api.refused("/etcdserverpb.Maintenance/MoveLeader", request)

    assert refused == Failed(9, "etcdserver: not leader")


@pytest.mark.smoke
def test_no_quorum_acknowledges_nothing_and_comes_back(cluster: LiveCluster) -> None:
    leader = cluster.leader
    survivor = cluster.followers[0]
    others = [name for name in cluster.names if name != survivor]

    with Writers(cluster.endpoints, prefix="quorum") as writers:
        cluster.client.kill(others)
        cluster.client.wait("no-leader")
        under_way = set(writers.tried)  # committed before, perhaps, and answered only now
        with cluster.api(survivor) as api:
            refused = api.raw("/etcdserverpb.KV/Put", b"\x0a\x01k", timeout=1.0)
        assert not isinstance(refused, bytes)
        assert set(writers.acknowledged) <= under_way
        cluster.client.start(others)
        writers.more()

    assert leader in others
    cluster.client.wait("converged")
    writers.assert_nothing_lost(cluster.assert_equal_contents())


@pytest.mark.parametrize("leader_loss", ["fast", "etcd"])
def test_closed_connection_counts_only_if_leaders_are_lost_fast(
    fresh: Callable[..., LiveCluster], leader_loss: str
) -> None:
    cluster = fresh(3, "--leader-loss", leader_loss)
    leader = cluster.leader

    kill(cluster, leader)
    cluster.new_leader(leader)

    seen = {event["type"] for event in cluster.client.events()}
    assert ("raft.leader_lost" in seen) == (leader_loss == "fast")
