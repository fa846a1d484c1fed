"""The real etcd of a comparison."""

from __future__ import annotations

import os
import signal
import sys
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path

import pytest

from conclave.node.client.etcd_client import EtcdClient
from conclave.node.proto import rpc
from tests.support.etcd_cluster import EtcdCluster, EtcdUnavailable, newest_etcd

FLAGS = ["--unsafe-no-fsync", "--heartbeat-interval=100", "--election-timeout=5000"]
FAST = ["--unsafe-no-fsync", "--heartbeat-interval=20", "--election-timeout=200"]
ATTEMPT_SECONDS = 1.0


@pytest.mark.e2e
def test_waiting_for_a_write_keeps_the_store_empty(tmp_path: Path) -> None:
    with EtcdCluster(tmp_path, flags=FLAGS) as cluster, ThreadPoolExecutor() as pool:
        with stopped(followers(cluster)):
            waiting = pool.submit(cluster.await_write)
            time.sleep(3 * ATTEMPT_SECONDS)  # attempts time out meanwhile, but stay in the log
        waiting.result()

        with EtcdClient(cluster.endpoints) as client:
            assert client.leases() == []
            everything = rpc.RangeRequest(key=b"\0", range_end=b"\0")
            assert client.range(everything).header.revision == 1


@pytest.mark.e2e
def test_restored_cluster_has_the_keys_of_the_snapshot(tmp_path: Path) -> None:
    snapshot = tmp_path / "snapshot.db"
    with EtcdCluster(tmp_path, 2, FAST) as cluster:
        with EtcdClient(cluster.endpoints) as client:
            client.put(rpc.PutRequest(key=b"before"))
            cluster.save(snapshot)
            client.put(rpc.PutRequest(key=b"after"))

        cluster.restore(snapshot)

        for endpoint in cluster.endpoints:
            with EtcdClient([endpoint]) as client:
                found = client.range(rpc.RangeRequest(key=b"\0", range_end=b"\0"))
            assert [pair.key for pair in found.kvs] == [b"before"]


@pytest.mark.e2e
def test_version_of_the_newest_etcd(tmp_path: Path) -> None:
    path, version = newest_etcd([])

    with EtcdCluster(tmp_path, 1, binary=path) as cluster, EtcdClient(cluster.endpoints) as client:
        assert client.status().version == version
    assert newest_etcd([path, path]) == (path, version)


def test_program_that_is_no_etcd() -> None:
    with pytest.raises(EtcdUnavailable, match="is not an etcd"):
        newest_etcd([sys.executable])


def followers(cluster: EtcdCluster) -> list[int]:
    """Return the processes of the followers."""
    pids = []
    for endpoint, pid in zip(cluster.endpoints, cluster.pids, strict=True):
        with EtcdClient([endpoint]) as client:
            status = client.status()
        if status.leader != status.header.member_id:
            pids.append(pid)
    assert len(pids) == len(cluster.pids) - 1
    return pids


@contextmanager
def stopped(pids: list[int]) -> Iterator[None]:
    """Stop processes for a while."""
    for pid in pids:
        os.kill(pid, signal.SIGSTOP)
    try:
        yield
    finally:
        for pid in pids:
            os.kill(pid, signal.SIGCONT)
