"""A member of a real etcd that differs from the majority is named, and gives no data."""

import asyncio
import json
import shutil
import threading
from mmap import mmap

import pytest

from conclave import Cluster
from conclave.cluster.observe.comparison import Candidate, compare
from conclave.cluster.observe.login import Login
from conclave.node.client.etcd_client import EtcdClient
from conclave.node.proto import rpc
from tests.e2e.test_connect_lasting import ROOT, add_user, enable_auth
from tests.support.connected import await_health, reasons_of
from tests.support.divergence import (
    RIGHT,
    WRONG,
    alter,
    force_new_cluster,
    found_own_cluster,
    put,
    value_at,
)
from tests.support.etcd_choice import chosen_etcd
from tests.support.etcd_cluster import EtcdCluster
from tests.support.home import at_home
from tests.support.polling import until

pytestmark = pytest.mark.e2e


@pytest.fixture
def etcd(tmp_path):
    flags = ["--unsafe-no-fsync", "--heartbeat-interval=50", "--election-timeout=500"]
    with EtcdCluster(tmp_path, 3, flags, chosen_etcd().path) as made:
        put(made, 0, b"secret", RIGHT)
        until(lambda: all(value_at(made, each) for each in range(3)), "all members")
        yield made


@pytest.fixture
def home(tmp_path):
    (tmp_path / "home").mkdir()
    with at_home(tmp_path / "home") as made:
        yield made


def connect(home, etcd):
    home.done("connect", "prod", "--endpoints", ",".join(etcd.endpoints))
    await_health(home, "healthy")


def looked(home, *endpoints):
    found = home("health", "--json", "--endpoints", ",".join(endpoints))
    assert found.returncode == 5, found.stdout + found.stderr
    return reasons_of(json.loads(found.stdout))


def assert_only_right_data(home, etcd, directory):
    """The first endpoint is that of the member that differs."""
    for place in (("-c", "prod"), ("--endpoints", ",".join(etcd.endpoints))):
        saved = home.document("snapshot", "save", str(directory / "s.db"), *place)
        assert "m0 differs from the majority" in saved["warnings"][0]
        assert WRONG not in (directory / "s.db").read_bytes()
        assert RIGHT.decode() in home.done("kv", "get", "secret", *place)
    assert Cluster("prod").env()["ETCDCTL_ENDPOINTS"] == ",".join(etcd.endpoints[1:])


def test_member_with_altered_data_is_named_until_it_is_repaired(home, etcd, tmp_path):
    connect(home, etcd)

    alter(etcd, tmp_path, 0)

    assert await_health(home, "degraded", "m0 differs")["may_fail"] == 0
    assert 'conclave_health_reason{code="differs",member="m0"} 1.0' in Cluster("prod").metrics()
    assert looked(home, etcd.endpoints[0]) == {"m0 differs"}
    assert_only_right_data(home, etcd, tmp_path)
    diagnosis = home("diagnose", "--for", "1s", "--endpoints", etcd.endpoints[1])
    assert "m0: it differs from the majority" in diagnosis.stdout
    refused = home("snapshot", "save", str(tmp_path / "no.db"), "--endpoints", etcd.endpoints[0])
    assert "no snapshot was taken: m0 differs" in refused.stderr

    alter(etcd, tmp_path, 0, WRONG, RIGHT)

    await_health(home, "healthy")
    events = [(e["type"], e["node"]) for e in Cluster("prod").events() if "member." in e["type"]]
    assert events == [("member.differs", "m0"), ("member.agrees", "m0")]


def test_read_avoids_a_value_that_was_altered_after_the_last_comparison(home, etcd, tmp_path):
    connect(home, etcd)
    with EtcdClient(etcd.endpoints[:1]) as client:
        list(client.snapshot())  # it commits the member's pending transaction
        put(etcd, 0, b"other", b"value")  # it replaces the member's cache of the last write
        list(client.snapshot())  # a commit under way would write the right value again
    with (tmp_path / "m0/member/snap/db").open("r+b") as file, mmap(file.fileno(), 0) as content:
        while (at := content.find(RIGHT)) >= 0:
            content[at : at + len(WRONG)] = WRONG
    assert value_at(etcd, 0) == WRONG

    places = ("-c", "prod"), ("--endpoints", etcd.endpoints[0])

    for place in places:
        read = home("kv", "get", "secret", "--print-value-only", *place)
        assert read.stdout.strip() == RIGHT.decode()
        assert "has other keys than the majority" in read.stderr
    with pytest.warns(RuntimeWarning, match="has other keys"):
        assert Cluster("prod").kv.get("secret") == RIGHT
    assert home("kv", "get", "secret", "--endpoints", etcd.endpoints[1]).stderr == ""
    assert WRONG.decode() in home.done("kv", "get", "secret", "--consistency", "s", *places[1])

    etcd.kill(1)
    assert until(lambda: value_at(etcd, 0), "a leader") == WRONG

    for place in places:
        read = home("kv", "get", "secret", *place)
        assert "no majority of the voters has confirmed them" in read.stderr, read.stdout


def test_lone_forced_member_is_named_and_not_followed(home, etcd, tmp_path):
    connect(home, etcd)

    force_new_cluster(etcd, 0)

    health = await_health(home, "degraded", "m0 foreign")
    assert "--force-new-cluster" in health["reasons"][0]["text"]
    assert Cluster("prod").leadership()["endpoint"] != etcd.endpoints[0]
    assert_only_right_data(home, etcd, tmp_path)
    assert looked(home, etcd.endpoints[1]) == looked(home, *etcd.endpoints) == {"m0 foreign"}


@pytest.mark.long
def test_hashes_need_the_role_root_and_health_says_so(home, etcd, tmp_path):
    alter(etcd, tmp_path, 0)
    enable_auth(etcd.endpoints)
    add_user(etcd.endpoints, "reader")
    place = "--endpoints", ",".join(etcd.endpoints)

    health = home.document("health", "--user", "reader:reader", *place)
    as_root = home("health", "--user", ":".join(ROOT), *place)

    assert "same keys: that needs a user with the role root" in " ".join(health["not_seen"])
    assert "m0 differs from the majority" in as_root.stdout


@pytest.mark.long
def test_member_of_another_cluster_is_named(home, etcd, tmp_path):
    connect(home, etcd)

    found_own_cluster(etcd, tmp_path, 0)

    health = await_health(home, "degraded", "m0 foreign")
    assert "belongs to a different cluster" in health["reasons"][0]["text"]
    assert looked(home, etcd.endpoints[1]) == looked(home, *etcd.endpoints) == {"m0 foreign"}


@pytest.mark.long
def test_forced_member_is_followed_after_the_others_are_lost(home, etcd):
    connect(home, etcd)
    etcd.kill(1)
    etcd.kill(2)

    force_new_cluster(etcd, 0)

    assert [each["name"] for each in await_health(home, "healthy")["members"]] == ["m0"]


@pytest.mark.long
def test_without_a_majority_no_member_is_accused(home, etcd, tmp_path):
    alter(etcd, tmp_path, 0)
    etcd.kill(2)
    until(lambda: value_at(etcd, 0) and value_at(etcd, 1), "a leader")

    assert looked(home, *etcd.endpoints[:2]) == {"cluster differs", "m2 down"}


@pytest.mark.long
def test_member_that_lacks_writes_is_named_by_its_revision(home, etcd, tmp_path):
    """Its database is that of another history of the same cluster, with as many log entries."""
    etcd.stop()
    for member in range(3):
        shutil.copytree(tmp_path / f"m{member}", tmp_path / f"before/m{member}")
    with etcd:
        for _ in range(10):
            etcd.await_write()
        with EtcdClient(etcd.endpoints[:1]) as client:
            list(client.snapshot())
    database = (tmp_path / "m0/member/snap/db").read_bytes()
    shutil.rmtree(tmp_path / "m0"), shutil.rmtree(tmp_path / "m1"), shutil.rmtree(tmp_path / "m2")
    shutil.copytree(tmp_path / "before", tmp_path, dirs_exist_ok=True)
    with etcd:
        for _ in range(20):
            put(etcd, 0, b"key", b"value")
        etcd.kill(0)
        (tmp_path / "m0/member/snap/db").write_bytes(database)
        etcd.start(0)
        until(lambda: all(value_at(etcd, each) for each in range(3)), "all members")

        found = home("health", "--endpoints", etcd.endpoints[1])

    assert "m0 differs from the majority: after the same log entries, its revision" in found.stdout


@pytest.mark.long
def test_no_member_differs_under_writes_and_compactions(etcd):
    with EtcdClient(etcd.endpoints) as client:
        client.delete_range(rpc.DeleteRangeRequest(key=b"secret"))
        members = sorted(client.members(), key=lambda each: each.name)
    candidates = [
        Candidate(e.name, e.ID, at) for e, at in zip(members, etcd.endpoints, strict=True)
    ]
    done = threading.Event()

    def churn():
        with EtcdClient(etcd.endpoints) as client:
            while not done.is_set():
                for number in range(30):
                    client.put(rpc.PutRequest(key=b"k%d" % number, value=b"v"))
                gone = client.delete_range(rpc.DeleteRangeRequest(key=b"k", range_end=b"l"))
                client.compact(gone.header.revision)
                done.wait(0.02)

    thread = threading.Thread(target=churn)
    thread.start()
    try:
        results = [asyncio.run(compare(candidates, None, Login())) for _ in range(150)]
    finally:
        done.set()
        thread.join()

    assert [each for each in results if each.differing or each.dispute] == []
    assert sum(len(each.verified) >= 2 for each in results) > 100
