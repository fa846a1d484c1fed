"""A node that ends by SIGBUS or SIGSEGV reports the cause and the next command."""

from __future__ import annotations

import os
import signal
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

import pytest

from tests.support.burst import put_all
from tests.support.live_cluster import LiveCluster, running_cluster

pytestmark = pytest.mark.e2e

NODE = "n2"
VALUE = bytes(range(256)) * 4096


@pytest.fixture
def restarting(tmp_path: Path) -> Iterator[LiveCluster]:
    """A cluster that restarts every node that ends."""
    with running_cluster(tmp_path, "signals", 3, "--restart-policy", "always") as cluster:
        yield cluster


def fill(port: int) -> None:
    """Write more than LevelDB keeps in memory, so that it creates tables."""
    put_all(port, ((b"mapped/%04d" % number, VALUE) for number in range(40)))


def assert_left_alone(cluster: LiveCluster, reason: str, hint: str) -> None:
    """Check that the node stays down and that each view shows the reason and the next command."""
    row = cluster.node(NODE)
    ended = row["exit"]
    assert ended is not None
    assert (row["state"], row["restarts"], row["hint"]) == (
        "failed",
        0,
        f"{hint} -c {cluster.name}",
    )
    assert reason in ended["detail"]
    shown = cluster.home("status", "-c", cluster.name).stdout
    assert f"{ended['detail']}; next: {hint}" in shown
    assert cluster.events(0, "node.failed", NODE)[0]["hint"] == row["hint"]
    metrics = cluster.home.done("metrics", "-c", cluster.name)
    assert f'conclave_node_ended{{node="{NODE}",reason="{ended["reason"]}"}} 1.0' in metrics


def test_table_cut_off_under_a_node_quarantines_it(restarting: LiveCluster) -> None:
    fill(restarting.port(NODE))
    restarting.client.wait("converged")
    since = restarting.last_event()

    for table in restarting.settled_tables(NODE):
        os.truncate(table, 4096)
    with restarting.api(NODE) as api, suppress(AssertionError):
        for number in range(40):
            api.get(b"mapped/%04d" % number)
    restarting.await_event(since, "node.failed", NODE)

    assert_left_alone(restarting, ".ldb was truncated", f"conclave replace {NODE}")
    restarting.home.done("replace", NODE, "-c", restarting.name)
    restarting.client.wait("converged")
    restarting.assert_equal_contents()


def test_crash_of_compiled_code_leaves_its_stacks_in_the_log(restarting: LiveCluster) -> None:
    since = restarting.last_event()

    os.kill(restarting.pid(NODE), signal.SIGSEGV)
    ended = restarting.await_event(since, "node.exited", NODE)
    restarting.await_event(since, "node.serving", NODE)

    assert (ended["signal"], ended["reason"]) == ("SIGSEGV", "crash")
    assert "a native extension crashed" in ended["detail"]
    assert "Segmentation fault" in (restarting.data / NODE / "log").read_text()
