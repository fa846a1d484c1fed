"""A running node without disk space or file descriptors."""

from __future__ import annotations

import resource
import socket
from contextlib import ExitStack
from pathlib import Path

import pytest

from tests.support.judged_server import await_reads
from tests.support.live_cluster import LiveCluster, sizes_in
from tests.support.writers import Writers

pytestmark = [pytest.mark.e2e, pytest.mark.stable_leader]

STORAGE = 70
FEW = 300
"""Limit of file descriptors: a few times the number of an idle node."""


def stop_growth(pid: int, directory: Path) -> None:
    """Forbid the process to extend files beyond its largest log.

    The kernel then returns EFBIG, which has the same effect as a full disk.
    """
    largest = max(sizes_in(directory, "*.log").values())
    resource.prlimit(pid, resource.RLIMIT_FSIZE, (largest, resource.RLIM_INFINITY))


def test_full_disk_ends_the_node_and_loses_nothing(cluster: LiveCluster) -> None:
    node = cluster.leader
    database = cluster.data / node / "db"
    since = cluster.last_event()

    with Writers(cluster.endpoints, prefix="full") as writers:
        writers.more()
        stop_growth(cluster.pid(node), database)
        cluster.await_event(since, "node.exited", node)
        told = cluster.node(node)
        writers.more()
        cluster.client.start([node])
        writers.more()

    assert told["exit"] is not None
    assert (told["exit"]["code"], told["exit"]["reason"]) == (STORAGE, "storage-write")
    assert told["state"] == "failed"
    assert told["exit"]["detail"].startswith("failed to write to disk: ")
    writers.assert_nothing_lost(cluster.assert_equal_contents())


def test_clients_do_not_get_the_last_descriptors(cluster: LiveCluster) -> None:
    """The store needs descriptors to begin a new log file."""
    node = cluster.leader
    pid = cluster.pid(node)
    soft, hard = resource.prlimit(pid, resource.RLIMIT_NOFILE)
    with cluster.api(node) as early:
        early.put(b"descriptors/before")
        resource.prlimit(pid, resource.RLIMIT_NOFILE, (FEW, hard))
        with ExitStack() as held, Writers(cluster.endpoints, prefix="fds") as writers:
            for _ in range(2 * FEW):
                client = held.enter_context(socket.socket())
                client.connect(("127.0.0.1", cluster.port(node)))
            writers.more(100)
            early.put(b"descriptors/meanwhile")
        await_reads(cluster.endpoint(node))  # it refuses clients until it has seen the others leave
        cluster.assert_serves(node)
        resource.prlimit(pid, resource.RLIMIT_NOFILE, (soft, hard))

    assert cluster.pid(node) == pid
    writers.assert_nothing_lost(cluster.contents(node))
