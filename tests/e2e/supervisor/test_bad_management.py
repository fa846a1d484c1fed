"""Misbehaving clients of the management socket do not disturb a running cluster."""

from __future__ import annotations

import json
import socket
from collections.abc import Iterator
from contextlib import ExitStack

import pytest

from conclave.cluster.model.errors import ClusterError
from tests.support.live_cluster import LiveCluster

pytestmark = [pytest.mark.e2e, pytest.mark.stable_leader]


@pytest.fixture
def unharmed(shared: LiveCluster) -> Iterator[LiveCluster]:
    """A cluster that must keep its processes and its leader during the test."""
    before = shared.status()
    yield shared
    after = shared.status()
    assert [row["pid"] for row in after["nodes"]] == [row["pid"] for row in before["nodes"]]
    assert after["supervisor"]["pid"] == before["supervisor"]["pid"]
    assert (after["state"], after["leader"]) == ("READY", before["leader"])
    for name in shared.names:
        shared.assert_serves(name)


def test_event_followers_that_never_read_do_no_harm(unharmed: LiveCluster) -> None:
    with ExitStack() as held:
        for _ in range(20):
            rogue = held.enter_context(socket.socket(socket.AF_UNIX))
            rogue.connect(str(unharmed.runtime / "ctl.sock"))
            rogue.sendall(b"GET /v1/events?follow=1 HTTP/1.1\r\nhost: a\r\n\r\n")
        for _ in range(200):
            unharmed.client.kill(["n1"], signal="SIGCONT")


def test_caller_that_hangs_up_leaves_nothing_waiting(unharmed: LiveCluster) -> None:
    body = json.dumps({"method": "wait", "params": {"condition": "term>999"}}).encode()
    head = b"POST /v1/rpc HTTP/1.1\r\nhost: a\r\ncontent-length: %d\r\n\r\n" % len(body)
    for _ in range(50):
        with socket.socket(socket.AF_UNIX) as rogue:
            rogue.connect(str(unharmed.runtime / "ctl.sock"))
            rogue.sendall(head + body)

    assert unharmed.client.ping()


def test_refused_method_lists_the_known_ones(unharmed: LiveCluster) -> None:
    with pytest.raises(ClusterError) as caught:
        unharmed.client.call("explode")

    assert "kill" in caught.value.data["verbs"]
