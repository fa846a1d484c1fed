"""Restarted nodes catch up completely."""

from __future__ import annotations

from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from conclave.node.proto import rpc
from tests.support.home import at_home
from tests.support.live_cluster import LiveCluster
from tests.support.writers import Writers

pytestmark = [pytest.mark.e2e, pytest.mark.stable_leader]


def test_node_that_missed_every_kind_of_write_catches_up(cluster: LiveCluster) -> None:
    node = cluster.followers[0]
    other = cluster.leader
    with cluster.api(other) as api:
        api.put(b"missed/deleted")
        api.put(b"missed/changed", b"old")
        revision = api.get(b"missed/").header.revision
        cluster.client.kill([node])

        api.put(b"missed/changed", b"new")
        delete = rpc.DeleteRangeRequest(key=b"missed/deleted")
        api.call("/etcdserverpb.KV/DeleteRange", delete, rpc.DeleteRangeResponse)
        lease = rpc.LeaseGrantRequest(TTL=300)
        granted = api.call("/etcdserverpb.Lease/LeaseGrant", lease, rpc.LeaseGrantResponse)
        api.put(b"missed/leased", b"", granted.ID)
        compact = rpc.CompactionRequest(revision=revision)
        api.call("/etcdserverpb.KV/Compact", compact, rpc.CompactionResponse)
    cluster.client.start([node])

    contents = {record.key: record for record in cluster.assert_equal_contents()}

    assert contents[b"missed/changed"].value == b"new"
    assert contents[b"missed/leased"].lease == granted.ID
    assert b"missed/deleted" not in contents
    with cluster.api(node) as api:
        early = rpc.RangeRequest(key=b"missed/", revision=revision - 1, serializable=True)
        failed = api.refused("/etcdserverpb.KV/Range", early)
        leases = api.call(
            "/etcdserverpb.Lease/LeaseLeases", rpc.LeaseLeasesRequest(), rpc.LeaseLeasesResponse
        )
    assert "required revision has been compacted" in failed.text
    assert granted.ID in [lease.ID for lease in leases.leases]


@pytest.mark.first_in_ci
@pytest.mark.parametrize("command", ["restart", "kill"])
def test_rolling_command_takes_the_leader_last(cluster: LiveCluster, command: str) -> None:
    cluster.client.transfer("n1")

    assert getattr(cluster.client, command)(["all"], rolling=True)["done"] == ["n2", "n3", "n1"]


def test_rolling_command_follows_a_change_of_leader(cluster: LiveCluster) -> None:
    client = cluster.client
    client.transfer("n1")
    with ThreadPoolExecutor() as pool:
        rolling = pool.submit(client.kill, ["all"], rolling=True, restart_after_ms=60_000)
        for name in ("n2", "n1", "n3"):
            client.wait(f"node {name}=down")
            if name == "n2":
                client.transfer("n3")
            client.start([name])

        assert rolling.result()["done"] == ["n2", "n1", "n3"]


def test_rolling_restart_under_writes_loses_nothing(cluster: LiveCluster) -> None:
    with Writers(cluster.endpoints, prefix="rolling") as writers:
        cluster.client.restart(["all"], rolling=True)
        writers.more()

    writers.assert_nothing_lost(cluster.assert_equal_contents())


def test_plain_up_after_a_failed_one_has_the_settings_that_worked(tmp_path: Path) -> None:
    with at_home(tmp_path) as home:
        home.done("up", "1", "--ports", "auto", "--max-txn-ops", "7")
        home.done("kv", "put", "key", "kept")
        before = home.client().status()
        home.done("down")
        token = f"jwt,priv-key={tmp_path}/missing,sign-method=HS256"

        failed = home("up", "--auth-token", token, "--max-txn-ops", "8", "--retain")
        home.done("up")

        assert (failed.returncode, "--auth-token comes from" in failed.stderr) == (1, True)
        assert home.done("kv", "get", "key", "--print-value-only") == "kept\n"
        assert home.client().status()["endpoints"] == before["endpoints"]
        home.done("up", "--max-txn-ops", "7")  # fails if the cluster runs with another value
