"""A changed record with correct checksums is found by comparing the members."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path
from time import monotonic

import pytest

from conclave.node.proto import rpc
from conclave.store import record
from conclave.store.config import StoreConfig
from conclave.store.leveldb import LevelDBEngine
from tests.support.api_client import Failed
from tests.support.burst import put_all
from tests.support.etcdctl import Etcdctl
from tests.support.live_cluster import DEADLINE_S, LiveCluster

pytestmark = pytest.mark.e2e

Fresh = Callable[..., LiveCluster]
KEY = b"filled/0007"
DATA_LOSS = Failed(15, "etcdserver: corrupt cluster")


def change_record(home: Path) -> bool:
    """Change the value of `KEY` on disk. False if it is not in the database yet."""
    engine = LevelDBEngine(home / "db", StoreConfig())
    generation = record.decode_generation(engine.get(record.GENERATION) or b"")
    key = record.state_prefix(generation) + b"c" + KEY
    value = engine.get(key)
    if value is not None:
        engine.write([(key, value.replace(b"sound", b"wrong"))])
        assert engine.get(key) != value
    engine.close()
    return value is not None


def corrupted(cluster: LiveCluster) -> str:
    """Restart a follower on a changed disk. Returns its name once it is reported as corrupt."""
    put_all(cluster.port("n1"), ((b"filled/%04d" % n, b"sound") for n in range(60)))
    victim = cluster.followers[0]
    cluster.client.stop([victim])
    deadline = monotonic() + DEADLINE_S
    while not change_record(cluster.data / victim):  # it is only in the log, and applied again
        assert monotonic() < deadline, "the record never reaches the database"
        cluster.client.start([victim])
        cluster.assert_serves(victim)
        cluster.client.stop([victim])
    before = cluster.last_event()
    cluster.client.start([victim])
    cluster.await_event(before, "node.corrupt", victim)
    return victim


def test_changed_record_is_found_at_start_and_replace_heals(fresh: Fresh) -> None:
    cluster = fresh(3)
    victim = corrupted(cluster)
    others = [name for name in cluster.names if name != victim]
    member_id = int(cluster.node(victim)["id"], 16)

    # The corrupt member serves no requests. The others do.
    cluster.await_true(lambda: cluster.node(victim)["state"] == "running", "it answers")
    with cluster.api(victim) as client:
        serializable = rpc.RangeRequest(key=KEY, serializable=True)
        assert client.refused("/etcdserverpb.KV/Range", serializable) == DATA_LOSS
        assert client.refused("/etcdserverpb.KV/Put", rpc.PutRequest(key=KEY)) == DATA_LOSS
    for name in others:
        assert Etcdctl([cluster.endpoint(name)]).done("get", KEY.decode()).endswith("\nsound\n")
    assert cluster.leader in others

    # All members report the alarm.
    for name in cluster.names:
        alarms = Etcdctl([cluster.endpoint(name)]).done("alarm", "list")
        assert alarms.split() == [f"memberID:{member_id}", "alarm:CORRUPT"]
    cluster.await_true(lambda: "corrupt" in cluster.node(victim)["faults"], "its page says so")
    shown = cluster.home("status", "-c", cluster.name).stdout
    assert f"conclave replace {victim}" in shown

    # The suggested command repairs it.
    cluster.home.done("replace", victim, "-c", cluster.name)
    assert Etcdctl(cluster.endpoints).done("alarm", "list") == ""
    cluster.assert_serves(victim)
    cluster.assert_equal_contents()
    assert "corrupt" not in cluster.node(victim)["faults"]


def test_disarmed_member_serves_until_the_next_comparison(fresh: Fresh) -> None:
    cluster = fresh(3)
    victim, before = corrupted(cluster), cluster.last_event()
    assert "CORRUPT" in Etcdctl(cluster.endpoints).done("alarm", "disarm")
    cluster.await_event(before, "node.cleared", victim)
    cluster.assert_serves(victim)

    cluster.client.restart([victim])

    cluster.await_event(before, "node.corrupt", victim)


@pytest.mark.long
def test_hints_in_a_cluster_of_two_keep_the_chosen_data(fresh: Fresh) -> None:
    cluster = fresh(2)
    home, chosen, victim = cluster.home, ("-c", cluster.name), corrupted(cluster)
    cluster.await_true(lambda: "no majority" in home("status", *chosen).stdout, "the verdict")

    assert home("replace", victim, "--timeout", "5s", *chosen).returncode

    line = home("status", *chosen).stdout.splitlines()[-1]
    assert "conclave replace" not in line
    assert home.shell(line[line.index("conclave ") :]).returncode == 0
    cluster.client.wait("healthy")
    assert Etcdctl([cluster.endpoint(victim)]).done("get", KEY.decode()).endswith("\nsound\n")
