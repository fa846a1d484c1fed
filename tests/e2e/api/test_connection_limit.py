"""A node at its limit of client connections says so, for as long as it lasts."""

from __future__ import annotations

import resource
import shlex
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager

import pytest

from conclave.node.client.etcd_client import ClientError, EtcdClient
from tests.support.live_cluster import LiveCluster

pytestmark = pytest.mark.e2e
Fresh = Callable[..., LiveCluster]
OPEN_FILES = 200


def reasons(cluster: LiveCluster) -> list[tuple[str | None, str]]:
    return [(each["member"], each["code"]) for each in cluster.client.health()["reasons"]]


@contextmanager
def leaked_connections(cluster: LiveCluster, node: str) -> Iterator[None]:
    resource.prlimit(cluster.pid(node), resource.RLIMIT_NOFILE, (OPEN_FILES, OPEN_FILES))
    with ExitStack() as leaked:

        def is_reported() -> bool:
            try:
                while True:
                    client = EtcdClient([cluster.endpoint(node)], timeout_s=0.2)
                    leaked.enter_context(client).status()
            except ClientError:
                return (node, "connection-limit") in reasons(cluster)

        cluster.await_true(is_reported, "the health names the limit")
        yield


def test_limit_is_reported_until_the_clients_leave(fresh: Fresh) -> None:
    cluster = fresh(1)

    with leaked_connections(cluster, "n1"):
        health, (cause, *_) = (
            cluster.client.health(),
            cluster.client.diagnose(for_ms=1_000)["causes"],
        )
    cluster.client.wait("healthy")

    assert health["state"] == "degraded"
    assert "limit of 100 connections" in health["reasons"][0]["text"]
    assert (cause["node"], cause["details"]) == ("n1", {"kind": "connections"})
    assert cause["next"] == health["reasons"][0]["hint"]
    assert not cluster.client.health().get("causes")
    log = cluster.home.done("logs", "n1", "-c", cluster.name)
    assert "limit of 100 client connections" in log
    assert "client.accepted_again" in log


@pytest.mark.long
@pytest.mark.parametrize("size", [1, 3])
def test_hint_ends_the_refusals(fresh: Fresh, size: int) -> None:
    cluster = fresh(size)
    leader = cluster.leader

    with leaked_connections(cluster, leader):
        hint = cluster.client.health()["reasons"][0]["hint"]
        cluster.home.done(*shlex.split(hint, comments=True)[1:])

        cluster.client.wait("healthy")
        cluster.assert_serves(leader)
