"""etcdctl with conclave and with a real etcd."""

from __future__ import annotations

import json
from collections.abc import Callable
from typing import Any

import pytest

from tests.support.etcd_cluster import EtcdCluster
from tests.support.etcdctl import Etcdctl
from tests.support.live_cluster import LiveCluster
from tests.support.tour import assert_reads_as_on_etcd, take_tour

pytestmark = [pytest.mark.e2e, pytest.mark.stable_leader]


def test_tour_reads_as_on_etcd(fresh: Callable[..., LiveCluster], etcd: EtcdCluster) -> None:
    assert_reads_as_on_etcd(take_tour, fresh().endpoints, etcd.endpoints)


@pytest.mark.parametrize("node", ["n1", "n2", "n3"])
def test_members_are_told_by_every_endpoint(cluster: LiveCluster, node: str) -> None:
    ctl = Etcdctl([cluster.endpoint(node)])

    members = json.loads(ctl.done("member", "list", "-w", "json"))["members"]

    rows = {(f"{row['ID']:x}", row["name"], *row["clientURLs"]) for row in members}
    assert rows == {
        (row["id"], row["name"], f"http://{row['client']}") for row in cluster.status()["nodes"]
    }
    table = ctl.done("member", "list").splitlines()
    assert [row.split(", ")[1] for row in table] == ["started"] * 3


def test_all_members_hash_the_same(cluster: LiveCluster) -> None:
    ctl = Etcdctl(cluster.endpoints)
    revision = json.loads(ctl.done("put", "hashed", "value", "-w", "json"))["header"]["revision"]
    cluster.client.wait("converged")

    told = json.loads(ctl.done("endpoint", "hashkv", "--rev", str(revision), "-w", "json"))

    assert len(told) == 3
    assert len({each["HashKV"]["hash"] for each in told}) == 1


def test_endpoint_status_agrees_with_the_supervisor(
    cluster: LiveCluster, etcd: EtcdCluster
) -> None:
    rows = endpoint_status(cluster.endpoints[0])
    status = cluster.status()
    judge = endpoint_status(etcd.endpoints[0])

    assert {frozenset(row["Status"]) for row in rows} == {frozenset(judge[0]["Status"])}
    ids = {node["name"]: int(node["id"], 16) for node in status["nodes"]}
    by_member = {row["Status"]["header"]["member_id"]: row["Status"] for row in rows}
    assert set(by_member) == set(ids.values())
    assert {row["leader"] for row in by_member.values()} == {ids[str(status["leader"])]}
    assert {row["raftTerm"] for row in by_member.values()} == {status["term"]}
    assert {row["version"] for row in by_member.values()} == {"3.7.1"}
    assert all(row["dbSize"] > 0 and row["raftIndex"] > 0 for row in by_member.values())


def endpoint_status(endpoint: str) -> list[dict[str, Any]]:
    """The status of all members, found through one endpoint."""
    said = Etcdctl([endpoint]).done("endpoint", "status", "--cluster", "-w", "json")
    rows = json.loads(said)
    assert isinstance(rows, list)
    return rows
