"""`conclave recover` brings back a cluster that has lost its majority, and deletes nothing."""

import shutil
from pathlib import Path

import pytest

from conclave import Cluster, Conflict, recover
from conclave.cluster.model.recovery import BUMP
from conclave.node.client.etcd_client import CallFailed
from conclave.node.proto import rpc
from tests.e2e.faults.test_corrupt import KEY, change_record
from tests.support.home import at_home
from tests.support.ports import free_block
from tests.support.recovery import (
    BOTH_ENGINES,
    client_of,
    conclave,
    document,
    files_of,
    follow,
    keys,
    lose_disks,
    put,
    shape_of,
)

pytestmark = pytest.mark.e2e


@BOTH_ENGINES
def test_write_that_is_only_in_the_survivors_log_is_kept(fresh, engine):
    cluster = fresh(3, engine, "--election-timeout=3s")
    leader, (survivor, other) = cluster.leader, cluster.followers
    shape = shape_of(cluster)
    cluster.client.stop([other])
    cluster.client.link([f"{leader}:{survivor}"], delay_ms=500)
    put(cluster, "paid")
    cluster.client.kill([survivor])  # before it hears of the commit
    lose_disks(cluster, leader, other)

    refused = conclave(cluster, "start", leader, other).stderr
    follow(cluster, f"{refused.partition('try:')[2].strip()} --yes")

    assert (keys(cluster), shape_of(cluster)) == ({"paid"}, shape)
    with client_of(cluster) as client:
        assert client.put(rpc.PutRequest(key=b"new")).header.revision == BUMP + 3
        with pytest.raises(CallFailed, match="compacted"):
            client.range(rpc.RangeRequest(key=b"paid", revision=2))


@BOTH_ENGINES
def test_stopped_cluster_keeps_its_old_stores_and_shuts_them_out(fresh, engine):
    cluster = fresh(3, engine)
    data = cluster.data
    put(cluster, "old")
    cluster.client.wait("converged")
    lose_disks(cluster, "n1", "n2")
    cluster.down()
    assert f"try: conclave recover -c {cluster.name}" in conclave(cluster, "up").stderr
    before = files_of(data)

    assert document(cluster, "recover", "--dry-run")["plan"]["survivor"] == "n3"
    assert conclave(cluster, "recover").returncode == 2  # without --yes
    assert (files_of(data), cluster.processes()) == (before, [])
    place = Path(document(cluster, "recover", "--yes")["result"]["set_aside"])
    assert files_of(place) == before

    put(cluster, "new")
    lose_disks(cluster, "n3")
    shutil.copytree(place / "n3", data / "n3", dirs_exist_ok=True)
    refused = conclave(cluster, "start", "n3").stderr
    assert "the data belongs to" in refused or "the data of another cluster" in refused
    assert keys(cluster) == {"old", "new"}


@pytest.mark.long
def test_commands_that_are_enough_are_named_and_nothing_changes(fresh):
    cluster = fresh(3)
    put(cluster, "k")
    assert document(cluster, "recover", "--yes")["result"] is None
    cluster.client.pause(["n1"])
    cluster.client.stop(["n2"], timeout_ms=100)
    lose_disks(cluster, "n3")
    before = files_of(cluster.data)

    with pytest.raises(Conflict, match="no recovery is needed") as refused:
        cluster.client.recover()

    assert conclave(cluster, "recover", "--yes").returncode == 7
    assert files_of(cluster.data) == before
    follow(cluster, refused.value.hint)
    cluster.client.wait("healthy")
    assert keys(cluster) == {"k"}


def test_learner_survives_with_users_leases_and_its_role(fresh):
    cluster = fresh(1)
    cluster.client.add(learner=True)
    with client_of(cluster) as client:
        client.change_auth("UserAdd", rpc.AuthUserAddRequest(name="root", password="secret"))
        client.change_auth("UserGrantRole", rpc.AuthUserGrantRoleRequest(user="root", role="root"))
        client.change_auth("AuthEnable", rpc.AuthEnableRequest())
        lease = client.lease_grant(3_600)
        client.put(rpc.PutRequest(key=b"leased", lease=lease))
    cluster.client.wait("converged")
    shape = shape_of(cluster)
    lose_disks(cluster, "n1")

    assert cluster.client.recover()["result"]["source"] == "n2"

    assert shape_of(cluster) == shape
    assert "user name is empty" in conclave(cluster, "kv", "get", "leased").stderr
    assert document(cluster, "kv", "get", "leased", "--user=root:secret")["count"] == 1
    with client_of(cluster) as client:
        client.lease_revoke(lease)
    assert keys(cluster) == set()


def test_store_with_a_corrupt_table_is_passed_over_for_one_without_a_mark(fresh):
    cluster = fresh(2)
    put(cluster, "precious")
    cluster.client.restart(["all"])  # LevelDB writes a table
    cluster.down()
    (cluster.data / "n2/db.mark").unlink()
    for table in cluster.data.glob("n1/db/*.ldb"):
        table.write_bytes(table.read_bytes().replace(b"precious", b"precioux"))

    done = conclave(cluster, "recover", "--yes", "-q")

    assert "warning: n2 is the last resort" in done.stderr
    assert keys(cluster) == {"precious"}


@BOTH_ENGINES
def test_data_that_is_only_in_a_process_is_rescued(fresh, engine):
    cluster = fresh(1, engine)
    put(cluster, "k")
    cluster.client.pause(["n1"])
    shutil.rmtree(cluster.data / "n1")

    document(cluster, "recover", "--yes")

    assert keys(cluster) == {"k"}


def test_two_commands_recover_once(fresh):
    cluster = fresh(2)
    lose_disks(cluster, "n1")

    both = [cluster.home.start("-c", cluster.name, "recover", "--yes") for _ in range(2)]

    outputs = [each.communicate(timeout=120) for each in both]
    assert [each.returncode for each in both] == [0, 0], outputs
    assert len(list(cluster.data.glob("removed/*"))) == 1


def test_python_recovers_a_cluster_and_its_services(tmp_path):
    with at_home(tmp_path), Cluster.up(2, name="api", port_base=free_block(2)) as cluster:
        cluster.kv.put("k", "v")
        cluster.service("idle", "sleep 600")
        data = Path(cluster.status()["directory"])
        cluster.down()
        shutil.rmtree(data / "n1")

        assert cluster.recover(dry_run=True)["plan"]["survivor"] == "n2"
        assert recover("api")["result"]["keys"] == 1

        assert cluster.kv.get("k") == b"v"
        assert [each["state"] for each in cluster.status()["services"]] == ["running"]


def test_store_is_read_up_to_its_first_corrupt_write(fresh):
    cluster = fresh(1)
    put(cluster, "early" * 9_000, "middle", "last")  # the first one spans two blocks
    cluster.down()
    (cluster.data / "n1/db/CURRENT").unlink()
    (log,) = cluster.data.glob("n1/db/*.log")
    log.write_bytes(log.read_bytes().replace(b"middle", b"muddle", 1))

    assert "last resort" in document(cluster, "recover", "--yes")["result"]["warnings"][0]
    assert keys(cluster) == {"early" * 9_000}


@pytest.mark.long
def test_hint_leads_to_stores_that_have_lost_their_cluster_file(fresh):
    cluster = fresh(1)
    put(cluster, "k")
    cluster.down()
    (cluster.data / "cluster.json").unlink()
    other = fresh(1)

    refused = cluster.home.document(*cluster.up_command)

    follow(
        other, refused["hint"].partition(", then ")[2].replace("-c copy", f"-c {other.name} --yes")
    )
    assert keys(other) == {"k"}


@pytest.mark.long
def test_promoted_etcd_counts_as_a_voter(fresh):
    cluster = fresh(1, "--engine=etcd")
    cluster.client.add()
    cluster.down()

    assert document(cluster, "recover", "--dry-run")["plan"]["reason"].startswith("2 of 2 voters")


def test_survivor_that_has_missed_a_promotion_does_not_undo_it(fresh):
    cluster = fresh(3)
    cluster.client.add(learner=True)
    cluster.client.wait("converged")
    cluster.client.stop(["n3"])
    cluster.client.promote(["n4"])
    shape = shape_of(cluster)
    lose_disks(cluster, "n1", "n2", "n4")

    cluster.client.recover()

    assert shape_of(cluster) == shape


def test_store_that_is_damaged_after_the_plan_is_passed_over(fresh):
    cluster = fresh(4)
    put(cluster, "precious")
    cluster.client.wait("converged")
    cluster.client.restart(["all"])  # LevelDB writes a table
    lose_disks(cluster, "n3", "n4")
    cluster.client.kill(["n1", "n2"])
    planned = cluster.client.recover(dry_run=True)["plan"]["survivor"]
    for table in cluster.data.glob(f"{planned}/db/*.ldb"):
        table.write_bytes(table.read_bytes().replace(b"precious", b"precioux"))

    assert cluster.client.recover()["result"]["source"] != planned
    assert keys(cluster) == {"precious"}


def test_changed_record_of_the_survivor_is_rebuilt_from_its_history(fresh):
    cluster = fresh(2)
    with client_of(cluster) as client:
        client.put(rpc.PutRequest(key=KEY, value=b"sound"))
    cluster.client.wait("converged")
    cluster.client.stop(["n1"])
    lose_disks(cluster, "n2")
    assert change_record(cluster.data / "n1")

    cluster.client.recover()

    with client_of(cluster) as client:
        assert client.range(rpc.RangeRequest(key=KEY)).kvs[0].value == b"sound"
