"""A follower that is too far behind for the log gets a snapshot."""

from __future__ import annotations

import os
import signal
from collections.abc import Iterator
from pathlib import Path
from time import monotonic

import pytest

from conclave.node.config import Limits
from tests.support.burst import put_all
from tests.support.live_cluster import DEADLINE_S, LiveCluster, sizes_in
from tests.support.writers import Writers

pytestmark = pytest.mark.e2e

ENTRIES = Limits().snapshot_count
"""More entries than any member keeps for an absent follower."""
SILENT_MS = 3 * 10 * 50
"""Three election timeouts at the default of 10 ms per tick."""
INSTALLED = "raft.snapshot_installed"
CHUNK_BYTES = 256 << 10
PART_BYTES = 4 << 20
"""A tenth of the whole state."""


def filler(tag: str) -> Iterator[tuple[bytes, bytes]]:
    """Enough small writes to compact the log before them."""
    return ((f"{tag}/{n % 1000:04}".encode(), b"%d" % n) for n in range(ENTRIES))


def leave_behind(cluster: LiveCluster, node: str, tag: str) -> None:
    """Kill a node and write until no log contains its next entry.

    The leader keeps the entries for a follower that it has heard from recently, so the silence must
    be long enough.
    """
    leader = cluster.leader
    cluster.await_true(lambda: silence_ms(cluster, leader, node) >= 0, f"heartbeats to {node}")
    cluster.client.kill([node])
    put_all(cluster.port(leader), filler(tag))
    cluster.await_true(lambda: silence_ms(cluster, leader, node) > SILENT_MS, f"silence of {node}")
    put_all(cluster.port(leader), filler(tag))


def silence_ms(cluster: LiveCluster, leader: str, node: str) -> float:
    """Milliseconds since the leader last heard from a node; -1 = never."""
    ends = (leader, node)
    links = [row for row in cluster.status()["links"] if (row["from"], row["to"]) == ends]
    ages = [row["age_ms"] for row in links if row["age_ms"] is not None]
    return min(ages, default=-1.0)


def size_of(directory: Path) -> int:
    return sum(sizes_in(directory).values())


def await_growth(directory: Path, count: int) -> None:
    enough = size_of(directory) + count
    deadline = monotonic() + DEADLINE_S
    while size_of(directory) < enough:
        assert monotonic() < deadline, "nothing arrives"


def test_follower_far_behind_gets_a_snapshot(cluster: LiveCluster) -> None:
    node = cluster.followers[0]
    leave_behind(cluster, node, "behind")
    since = cluster.last_event()

    with Writers(cluster.endpoints, prefix="meanwhile") as writers:
        cluster.client.start([node])
        cluster.await_event(since, INSTALLED, node)
        writers.more()

    writers.assert_nothing_lost(cluster.assert_equal_contents())
    cluster.assert_serves(node)


def test_snapshot_that_is_cut_short_is_sent_again(cluster: LiveCluster) -> None:
    value = os.urandom(CHUNK_BYTES)
    put_all(cluster.port(cluster.leader), ((f"large/{n:03}".encode(), value) for n in range(160)))
    node, leader = cluster.followers[0], cluster.leader
    leave_behind(cluster, node, "cut")
    since = cluster.last_event()

    pid = cluster.pid(leader)  # the transfer would go on during this call
    cluster.client.start([node], wait=False)  # it serves once its new state has been compared
    await_growth(cluster.data / node / "db", PART_BYTES)
    os.kill(pid, signal.SIGKILL)
    cluster.await_event(since, "node.exited", leader)
    assert cluster.events(since, INSTALLED, node) == []

    cluster.client.start([leader])
    cluster.await_event(since, INSTALLED, node)
    cluster.client.wait(f"node {node}=running")
    contents = cluster.assert_equal_contents()
    assert sum(record.value == value for record in contents) == 160
    cluster.assert_serves(node)
