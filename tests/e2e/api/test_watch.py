"""Watches get every event once and in order, across the death of a leader."""

from __future__ import annotations

import json
import time
from base64 import b64decode
from collections.abc import Sequence
from contextlib import closing

import pytest

from conclave.node.client.etcd_client import EtcdClient
from conclave.node.proto import rpc
from tests.e2e.conftest import on_every_engine, on_own_engine
from tests.support.etcdctl import Etcdctl
from tests.support.live_cluster import LiveCluster
from tests.support.watchers import Change, Watcher
from tests.support.writers import Writers

pytestmark = pytest.mark.e2e


def history(cluster: LiveCluster, node: str, prefix: bytes, last: bytes) -> list[Change]:
    """All events of a prefix from a node's history, as the reference."""
    return Watcher([cluster.endpoint(node)], prefix, last, start_revision=1).finish()


def put_last(cluster: LiveCluster, key: bytes) -> None:
    with EtcdClient([cluster.endpoint(cluster.leader)]) as client:
        client.put(rpc.PutRequest(key=key))


def assert_ordered(changes: Sequence[Change]) -> None:
    revisions = [change.revision for change in changes]
    assert revisions == sorted(revisions)
    assert len(set(changes)) == len(changes)


@on_own_engine
def test_watchers_of_every_node_see_everything_across_a_leader_kill(
    cluster: LiveCluster,
) -> None:
    """Watchers at the leader resume elsewhere. Watchers at followers are not interrupted."""
    ends, last = cluster.endpoints, b"kill/zzz"
    leader = cluster.leader
    watchers = {
        name: Watcher([*ends[n:], *ends[:n]], b"kill/", last)
        for n, name in enumerate(cluster.names)
    }
    only = {name: Watcher([cluster.endpoint(name)], b"kill/", last) for name in cluster.followers}

    with Writers(ends, prefix="kill") as writers:
        writers.more()
        cluster.client.kill([leader])
        cluster.new_leader(leader)
        writers.more()
        cluster.client.start([leader])
        writers.more()
    put_last(cluster, last)

    expected = history(cluster, cluster.leader, b"kill/", last)
    assert_ordered(expected)
    assert {change.key for change in expected} >= set(writers.acknowledged)
    for name, watcher in [*watchers.items(), *only.items()]:
        assert watcher.finish() == expected, name
    for name in cluster.names:
        assert history(cluster, name, b"kill/", last) == expected, name


@on_own_engine
def test_etcdctl_resumes_its_watch_on_another_endpoint(cluster: LiveCluster) -> None:
    """etcdctl is connected to the node that is killed."""
    leader = cluster.leader
    ordered = sorted(cluster.names, key=lambda name: name != leader)
    last = b"resume/zzz"
    with EtcdClient(cluster.endpoints) as client:
        start = client.put(rpc.PutRequest(key=b"resume/first")).header.revision
    ctl = Etcdctl([cluster.endpoint(name) for name in ordered])
    following = ctl.start(["watch", "--prefix", "resume/", "--rev", str(start), "-w", "json"])

    with Writers(cluster.endpoints, prefix="resume") as writers:
        cluster.client.kill([leader])
        cluster.new_leader(leader)
        writers.more()
    put_last(cluster, last)

    lines = following.until_true(lambda line: last in [key for _, key in decoded(line)])
    seen = [event for line in lines for event in decoded(line)]
    assert seen == [(c.revision, c.key) for c in history(cluster, ordered[1], b"resume/", last)]


def decoded(line: str) -> list[tuple[int, bytes]]:
    """Revision and key of the events in one line of etcdctl's JSON."""
    events = json.loads(line).get("Events") or []
    return [(event["kv"]["mod_revision"], b64decode(event["kv"]["key"])) for event in events]


@pytest.mark.first_in_ci
@on_every_engine
@pytest.mark.parametrize("fault", ["partition", "pause"])
def test_watch_leaves_a_node_that_cannot_deliver_events(cluster: LiveCluster, fault: str) -> None:
    stuck, leader, key = cluster.followers[0], cluster.endpoint(cluster.leader), fault.encode()
    with (
        EtcdClient([cluster.endpoint(stuck), leader], timeout_s=30) as reader,
        EtcdClient([leader], timeout_s=30) as writer,
        closing(reader.watch(rpc.WatchCreateRequest(key=key), on_check=Patience())) as watch,
    ):
        assert next(watch).created
        written = [writer.put(rpc.PutRequest(key=key)).header.revision]
        seen = [event.kv.mod_revision for event in next(watch).events]

        if fault == "pause":
            cluster.client.pause([stuck])
        else:
            cluster.client.partition([[stuck]])
        written += [writer.put(rpc.PutRequest(key=key)).header.revision for _ in range(3)]
        while seen[-1] < written[-1]:
            seen += [event.kv.mod_revision for event in next(watch).events]

    assert seen == written


class Patience:
    """Ends a watch that is stuck, as its `on_check`."""

    def __init__(self) -> None:
        self._deadline = time.monotonic() + 60

    def __call__(self, _: str | None) -> None:
        assert time.monotonic() < self._deadline, "the watch is silent"
