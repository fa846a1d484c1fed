"""A member of a real etcd that differs from the majority is named, and gives no data."""

import asyncio
import json
import shutil
import threading
import time
from mmap import mmap
from pathlib import Path

import pytest

from conclave import Cluster
from conclave.cluster.engine.comparer import SOON_S
from conclave.cluster.observe.comparison import Candidate, compare
from conclave.cluster.observe.login import Login
from conclave.node.client.etcd_client import EtcdClient
from conclave.node.proto import rpc
from tests.e2e.connected.test_connect_lasting import ROOT, add_user, enable_auth, succeeds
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
from tests.support.etcd_cluster import EtcdCluster, free_ports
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


def connect(home, etcd, *options):
    home.done("connect", "prod", "--endpoints", ",".join(etcd.endpoints), *options)
    await_health(home, "healthy")


def looked(home, *endpoints):
    found = home("health", "--json", "--endpoints", ",".join(endpoints))
    assert found.returncode == 5, found.stdout + found.stderr
    return reasons_of(json.loads(found.stdout))


def alter_while_it_runs(etcd, directory, member):
    with EtcdClient([etcd.endpoints[member]]) as client:
        list(client.snapshot())  # it commits the member's pending transaction
        put(etcd, member, b"other", b"value")  # it replaces the member's cache of the last write
        list(client.snapshot())  # a commit under way would write the right value again
    database = directory / f"m{member}/member/snap/db"
    with database.open("r+b") as file, mmap(file.fileno(), 0) as content:
        while (at := content.find(RIGHT)) >= 0:
            content[at : at + len(WRONG)] = WRONG
    assert value_at(etcd, member) == WRONG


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
    alter_while_it_runs(etcd, tmp_path, 0)
    places = ("-c", "prod"), ("--endpoints", etcd.endpoints[0])

    for place in places:
        read = home("kv", "get", "secret", "--print-value-only", *place)
        assert read.stdout.strip() == RIGHT.decode()
        assert "has other keys than the majority" in read.stderr
    with pytest.warns(RuntimeWarning, match="has other keys"):
        assert Cluster("prod").kv.get("secret") == RIGHT
    assert home("kv", "get", "secret", "--endpoints", ",".join(etcd.endpoints[1:])).stderr == ""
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
def test_token_of_a_forced_member_does_not_silence_the_majority(home, etcd, tmp_path):
    """The others would wait for the log index in its simple token, without a response."""
    enable_auth(etcd.endpoints)
    home.environment["ETCDCTL_USER"] = ":".join(ROOT)
    home.done("connect", "prod", "--endpoints", etcd.endpoints[0])
    await_health(home, "healthy")
    home.done("down", "-c", "prod")
    etcd.kill(0)
    etcd.start(0, "--force-new-cluster", f"--listen-peer-urls=http://127.0.0.1:{free_ports(1)[0]}")
    with EtcdClient(etcd.endpoints[:1], login=ROOT) as client:
        until(lambda: succeeds(client.members), "its own cluster", 30)
        for _ in range(200):
            client.put(rpc.PutRequest(key=b"secret", value=WRONG))

    home.done("up", "-c", "prod")

    await_health(home, "degraded", "m0 foreign")
    named = "--endpoints", ",".join(etcd.endpoints), "--user", ":".join(ROOT)
    for place in (("-c", "prod"), named):
        home.done("snapshot", "save", str(tmp_path / "s.db"), *place)
        assert WRONG not in (tmp_path / "s.db").read_bytes()
        read = home("kv", "get", "secret", *place)
        assert RIGHT.decode() in read.stdout, read.stderr
    assert looked(home, *etcd.endpoints) == {"m0 foreign"}


@pytest.mark.long
def test_difference_that_a_backup_finds_is_a_reason(home, etcd, tmp_path):
    connect(home, etcd, "--backup-every", "1s", "--backup-to", str(tmp_path / "backups"))
    time.sleep(2 * SOON_S)  # for the comparisons that follow a start

    alter_while_it_runs(etcd, tmp_path, 0)

    await_health(home, "degraded", "m0 differs")
    etcd.kill(2)
    home("diagnose", "--for", "1s", "-c", "prod")  # it compares m0 with m1 alone
    await_health(home, "degraded", "m0 differs", "m2 down")


@pytest.mark.long
def test_disputed_backup_fails_and_replaces_no_confirmed_one(home, etcd, tmp_path):
    backups = "--backup-every", "1s", "--backup-keep", "1", "--backup-to", str(tmp_path / "backups")
    connect(home, etcd, *backups)
    good = until(lambda: Cluster("prod").status()["backups"]["newest"], "a backup")["path"]
    home.done("down", "-c", "prod")
    alter(etcd, tmp_path, 0)
    etcd.kill(2)
    until(lambda: succeeds(lambda: put(etcd, 0, b"other", b"value")), "a leader", 30)

    home.done("up", "-c", "prod")

    until(lambda: Cluster("prod").status()["backups"]["failures"] > 1, "failed backups", 30)
    assert "no majority shows which" in Cluster("prod").status()["backups"]["error"]
    assert Path(good).exists()
    place = "--endpoints", ",".join(etcd.endpoints)
    assert home("snapshot", "save", str(tmp_path / "s.db"), *place).returncode == 5
    refused = home("kv", "restore", "secret", "--rev", "2", "--yes", *place)
    assert "no key was restored: m0 and m1 differ" in refused.stderr


@pytest.mark.long
def test_no_command_spreads_or_overlooks_an_altered_value(home, etcd, tmp_path):
    connect(home, etcd)
    place = "--endpoints", ",".join(etcd.endpoints)

    alter(etcd, tmp_path, 0)

    assert home("wait", "healthy", "--timeout", "3s", "-c", "prod").returncode != 0
    assert reasons_of(json.loads(home("status", "--json", *place).stdout)["health"]) == {
        "m0 differs"
    }
    with EtcdClient(etcd.endpoints[1:]) as client:
        revision = client.delete_range(rpc.DeleteRangeRequest(key=b"secret")).header.revision
    restored = home("kv", "restore", "secret", "--rev", str(revision - 1), "--yes", *place)
    assert "m0 differs from the majority" in restored.stderr
    assert until(lambda: value_at(etcd, 2), "the restored key") == RIGHT


@pytest.mark.long
def test_own_etcd_copies_no_disputed_data_to_a_new_node(home, tmp_path):
    home.done("up", "3", "--engine", "etcd")
    home.done("kv", "put", "secret", RIGHT.decode())
    home.done("kv", "put", "other", "value")
    directory = Path(home.document("status")["directory"])
    home.done("down")
    database = directory / "n1/db/member/snap/db"
    database.write_bytes(database.read_bytes().replace(RIGHT, WRONG))
    home.done("up")
    assert RIGHT.decode() in home.done("kv", "get", "secret")
    home.done("down")
    shutil.rmtree(directory / "n3/db")

    assert "no majority shows which is right" in home("recover", "--dry-run").stderr
    home("up")
    refused = home("replace", "n3")

    assert refused.returncode != 0
    assert "n1 and n2 differ" in refused.stderr


@pytest.mark.long
def test_member_of_another_cluster_is_named(home, etcd, tmp_path):
    connect(home, etcd)

    found_own_cluster(etcd, tmp_path, 0)

    health = await_health(home, "degraded", "m0 foreign")
    assert "belongs to a different cluster" in health["reasons"][0]["text"]
    assert looked(home, etcd.endpoints[1]) == looked(home, *etcd.endpoints) == {"m0 foreign"}


@pytest.mark.long
def test_forced_member_is_followed_after_the_loss_of_the_others_is_accepted(home, etcd):
    connect(home, etcd)
    etcd.kill(1)
    etcd.kill(2)

    force_new_cluster(etcd, 0)
    until(lambda: "cluster history-changed" in reasons_of(Cluster("prod").health()), "it", 30)
    home.done("connect", "prod", "--accept-data-loss")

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
