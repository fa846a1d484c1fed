"""`--max-request-bytes` limits new requests at one member, and nothing that the cluster has."""

from __future__ import annotations

import json
import os
from collections.abc import Callable
from contextlib import closing
from pathlib import Path
from urllib.request import urlopen

import pytest

from conclave.node.client.etcd_client import CallFailed, EtcdClient
from conclave.node.config import REQUEST_BYTES_MAX
from conclave.node.proto import rpc
from tests.support.dropin import Fixture, Trio
from tests.support.live_cluster import DEADLINE_S, LiveCluster
from tests.support.polling import until

pytestmark = pytest.mark.e2e
Fresh = Callable[..., LiveCluster]
LARGE = os.urandom(8 << 20)


def client_of(cluster: LiveCluster, node: str) -> EtcdClient:
    return EtcdClient([cluster.endpoint(node)], timeout_s=DEADLINE_S)


def lower_limit(cluster: LiveCluster) -> None:
    cluster.down()
    cluster.up("--max-request-bytes", "1KiB")
    cluster.client.wait("healthy")


def assert_serves_large_value(client: EtcdClient) -> None:
    request = rpc.WatchCreateRequest(key=b"large", start_revision=1, fragment=True)
    with closing(client.watch(request)) as responses:
        assert next(each for each in responses if each.events).events[0].kv.value == LARGE
    assert client.range(rpc.RangeRequest(key=b"large")).kvs[0].value == LARGE
    assert client.range_stream(rpc.RangeRequest(key=b"large")).kvs[0].value == LARGE


def test_follower_gets_an_entry_above_the_new_limit(fresh: Fresh) -> None:
    cluster = fresh(3, "--max-request-bytes", "10MiB")
    cluster.client.stop(["n3"])
    with client_of(cluster, "n1") as client:
        client.put(rpc.PutRequest(key=b"large", value=LARGE))

    lower_limit(cluster)

    with client_of(cluster, "n3") as client:
        assert_serves_large_value(client)
    url = f"http://{cluster.endpoint('n3')}/v3/kv/range"
    with urlopen(url, b'{"key": "bGFyZ2U="}', DEADLINE_S) as response:
        assert len(json.load(response)["kvs"][0]["value"]) > len(LARGE)


@pytest.mark.long
def test_snapshots_carry_keys_and_values_above_the_limit(fresh: Fresh, tmp_path: Path) -> None:
    """A member that joins a restored cluster gets a Raft snapshot."""
    first, file = fresh(1, "--max-request-bytes", "15MiB"), str(tmp_path / "large.db")
    with client_of(first, "n1") as client:
        client.put(rpc.PutRequest(key=b"large", value=LARGE))
        client.put(rpc.PutRequest(key=os.urandom(14 << 20)))
    first.client.snapshot_save(file)

    cluster = fresh(1, "--from-snapshot", file, "--max-request-bytes", "1KiB")
    cluster.client.add()

    with EtcdClient([cluster.node("n2")["client"]], timeout_s=DEADLINE_S) as client:
        assert client.range(rpc.RangeRequest(key=b"large")).kvs[0].value == LARGE
        everything = rpc.RangeRequest(key=b"\0", range_end=b"\0", count_only=True)
        assert client.range(everything).count == 2


@pytest.mark.long
def test_limit_is_lowered_while_the_cluster_runs(fresh: Fresh) -> None:
    cluster = fresh(3, "--max-request-bytes", "10MiB")
    with client_of(cluster, "n1") as client:
        client.put(rpc.PutRequest(key=b"large", value=LARGE))

    cluster.client.reconfigure({"max_request_bytes": 1_024})

    with client_of(cluster, "n1") as client:
        assert_serves_large_value(client)
        with pytest.raises(CallFailed, match="too large"):
            client.put(rpc.PutRequest(key=b"new", value=bytes(2_000)))


@pytest.mark.long
def test_leader_takes_the_largest_request_of_a_member_with_a_higher_limit(
    clusters: None, tmp_path: Path
) -> None:
    value = bytes(REQUEST_BYTES_MAX - 100)
    with closing(Fixture(tmp_path)) as fixture:
        trio = Trio(fixture)
        generous = (trio.leader() + 1) % 3
        trio.started[generous].kill()
        trio.flags = (f"--max-request-bytes={REQUEST_BYTES_MAX}",)
        trio.started[generous] = trio.start(trio.seats[generous]).ready()
        until(lambda: trio.leader() != generous)

        with EtcdClient([trio.seats[generous].endpoint], timeout_s=DEADLINE_S) as client:
            client.put(rpc.PutRequest(key=b"large", value=value))

        for seat in trio.seats:
            with seat.client() as client:
                assert client.range(rpc.RangeRequest(key=b"large")).kvs[0].value == value
