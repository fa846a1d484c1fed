"""`conclave status` shows the true state of paused and hanging nodes."""

from __future__ import annotations

import os
import signal

import psutil
import pytest

from conclave.cluster.model.document import StatusDocument
from tests.support.live_cluster import LiveCluster

pytestmark = [pytest.mark.e2e, pytest.mark.stable_leader]

OLD_MS = 500.0
"""Older than any status value of a running node."""


def states(status: StatusDocument) -> dict[str, str]:
    return {node["name"]: node["state"] for node in status["nodes"]}


def agreed(status: StatusDocument) -> bool:
    """Whether all nodes report the cluster's leader, term and index. Their values may be some
    milliseconds old."""
    views = {(node["leader"], node["term"], node["applied"]) for node in status["nodes"]}
    return views == {(status["leader"], status["term"], status["commit"])}


def test_healthy_cluster(cluster: LiveCluster) -> None:
    cluster.await_true(lambda: agreed(cluster.status()), "all follow the leader and have caught up")

    cluster.await_true(
        lambda: measured_links(cluster.status()) == set(cluster.followers), "measured links"
    )

    status = cluster.status()

    assert (status["state"], status["quorum"]) == ("READY", {"needed": 2, "up": 3, "voters": 3})
    for node in status["nodes"]:
        process = psutil.Process(node["pid"])
        assert process.is_running()
        assert process.uids().real == os.getuid()
        assert (node["state"], node["exit"], node["faults"]) == ("running", None, [])
    assert sorted(node["role"] for node in status["nodes"]) == ["follower", "follower", "leader"]


def measured_links(status: StatusDocument) -> set[str]:
    """The nodes to which the leader's links have a round trip."""
    return {
        link["to"]
        for link in status["links"]
        if link["from"] == status["leader"] and link["p50_ms"] is not None
    }


def test_paused_follower(cluster: LiveCluster) -> None:
    node = cluster.followers[0]

    cluster.client.pause([node])

    cluster.await_true(lambda: (cluster.node(node)["age_ms"] or 0) > OLD_MS, "an old figure")
    cluster.await_true(lambda: (cluster.node(node)["hb_age_ms"] or 0) > OLD_MS, "an old heartbeat")
    row = cluster.node(node)
    assert (row["state"], row["faults"]) == ("paused", ["pause"])
    assert psutil.Process(row["pid"]).status() == psutil.STATUS_STOPPED
    assert cluster.status()["quorum"]["up"] == 2
    cluster.assert_serves(cluster.leader)

    cluster.client.resume([node])
    cluster.client.wait("converged")
    assert cluster.node(node)["faults"] == []


def test_process_that_hangs_unasked_shows_its_age(cluster: LiveCluster) -> None:
    node = cluster.followers[0]
    pid = cluster.pid(node)

    os.kill(pid, signal.SIGSTOP)
    try:
        cluster.await_true(lambda: (cluster.node(node)["age_ms"] or 0) > OLD_MS, "an old figure")
        cluster.assert_serves(cluster.leader)
    finally:
        os.kill(pid, signal.SIGCONT)

    cluster.await_true(lambda: (cluster.node(node)["age_ms"] or 0) < OLD_MS, "fresh figures")
