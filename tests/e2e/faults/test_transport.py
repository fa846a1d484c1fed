"""The two transports between nodes, seen from outside: ZeroMQ and rings in shared memory."""

from __future__ import annotations

import re
from collections.abc import Callable
from pathlib import Path

import psutil
import pytest

from tests.support.live_cluster import LiveCluster

pytestmark = [pytest.mark.e2e, pytest.mark.stable_leader]
PUTS = 200


def frames(cluster: LiveCluster) -> dict[str, int]:
    pattern = r'^conclave_transport_frames_total\{via="(\w+)"\} (\S+)$'
    found = re.findall(pattern, cluster.client.metrics(), re.MULTILINE)
    return {via: int(float(count)) for via, count in found}


def rings(pid: int) -> int:
    return Path(f"/proc/{pid}/maps").read_text().count("conclave-ring")


def put(cluster: LiveCluster, node: str, count: int, size: int = 256) -> None:
    with cluster.api(node) as api:
        for number in range(count):
            api.put(b"k%d" % number, bytes(size))


def test_puts_use_both_ways_and_no_third(cluster: LiveCluster) -> None:
    before = frames(cluster)

    put(cluster, cluster.leader, PUTS)

    def both_grew() -> bool:
        now = frames(cluster)
        return (
            now["shared_memory"] >= before["shared_memory"] + 2 * PUTS
            and now["zeromq"] > before["zeromq"]
        )

    cluster.await_true(both_grew, "frames on both ways")
    assert before.keys() == {"zeromq", "shared_memory"}
    # A third way would need a socket: the nodes have ZeroMQ's three, and the one that takes rings.
    for name in cluster.names:
        paths = {each.laddr for each in psutil.Process(cluster.pid(name)).net_connections("unix")}
        assert {Path(path).suffix for path in paths if path} == {".0", ".1", ".2", ".r"}


def test_reads_and_large_puts_of_every_node_use_the_rings(cluster: LiveCluster) -> None:
    before = frames(cluster)

    for name in cluster.names:
        put(cluster, name, 1, size=1_400_000)
        with cluster.api(name) as api:
            for _ in range(50):
                api.get(b"missing")

    wanted = before["shared_memory"] + 2 * 3 * 50
    cluster.await_true(lambda: frames(cluster)["shared_memory"] >= wanted, "two frames a read")


def test_restarted_node_gets_new_rings_and_the_old_ones_are_released(cluster: LiveCluster) -> None:
    follower = cluster.followers[0]

    cluster.client.restart([follower])
    cluster.client.wait("converged")
    put(cluster, follower, 3)

    def two_for_each_peer() -> bool:
        return [rings(cluster.pid(name)) for name in cluster.names] == [4, 4, 4]

    cluster.await_true(two_for_each_peer, "a ring for each direction of each link")


def test_transport_zeromq_uses_no_ring(fresh: Callable[..., LiveCluster]) -> None:
    cluster = fresh(3, "--transport", "zeromq")

    put(cluster, cluster.followers[0], 50)

    cluster.await_true(lambda: frames(cluster)["zeromq"] >= 3 * 50, "the frames of the puts")
    assert frames(cluster)["shared_memory"] == 0
    assert [rings(cluster.pid(name)) for name in cluster.names] == [0, 0, 0]
    assert cluster.status()["settings"]["transport"] == "zeromq"
