"""`recover` and `snapshot restore` on a connected cluster of real etcds."""

import shutil

import pytest

from conclave.node.client.etcd_client import CallFailed
from conclave.node.proto import rpc
from tests.e2e.connected.test_connect_lasting import ROOT, enable_auth
from tests.support.connected import await_health
from tests.support.etcd_choice import chosen_etcd, is_before, packaged
from tests.support.loopback_etcd import LoopbackEtcd, etcd_with_keys, new_home
from tests.support.polling import until

pytestmark = pytest.mark.e2e
etcd = pytest.fixture(etcd_with_keys)
home = pytest.fixture(new_home)


def revision_of(etcd):
    with etcd.client() as client:
        return client.linearizable_header().revision


def test_quorum_is_recovered_from_the_survivor_and_a_snapshot_is_restored(etcd, home, tmp_path):
    etcd.connect(home)
    saved = etcd.keys("c")
    home.done("snapshot", "save", str(tmp_path / "old.db"))
    etcd.put(5, b"later")
    keys, revision = etcd.keys("c"), revision_of(etcd)
    etcd.lose_disk("a", "b")
    etcd.run("a", "start")  # its owner does that, and it founds an empty cluster
    pids = [*map(etcd.pid, etcd.names)]

    unasked = home("recover")
    assert (unasked.returncode, [*map(etcd.pid, etcd.names)]) == (2, pids)
    assert "Plan: take c" in unasked.stdout
    assert "etcd-service' stop" in unasked.stdout
    home.done("recover", "--yes")

    assert all(etcd.keys(name) == keys for name in etcd.names)
    assert (recovered := revision_of(etcd)) > revision + 10**8
    assert len([*etcd.data_dir("c").glob("set-aside/recover-*/member/snap/db")]) == 1
    assert home.client("prod").health()["state"] == "healthy"

    home.done("snapshot", "restore", str(tmp_path / "old.db"), "--yes")

    assert all(etcd.keys(name) == saved for name in etcd.names)
    assert revision_of(etcd) > recovered
    assert not [*home.directory.rglob("*.wal")]
    await_health(home, "healthy")


@pytest.mark.long
def test_first_member_that_returns_empty_with_the_same_ids_is_not_the_survivor(tmp_path, home):
    """kubeadm founds a cluster with one member. Without data, its flags give the same IDs again."""
    with LoopbackEtcd(tmp_path / "etcd", program=chosen_etcd().path, grown=True) as etcd:
        etcd.put(50)
        keys, ids = etcd.keys("c"), etcd.member_ids()
        etcd.connect(home)
        etcd.lose_disk("a", "b")
        until(lambda: home.client("prod").health()["state"] == "unavailable", "the outage")
        etcd.run("c", "kill")
        for _ in range(3):  # each start raises its term
            etcd.run("a", "kill")
            etcd.run("a", "start")
            etcd.await_service("a")
        with etcd.client("a") as client:
            assert client.put(rpc.PutRequest(key=b"new")).header.member_id == ids["a"]
        assert len(home.client("prod").health()["members"]) == 3

        assert "of a cluster that it has founded alone" in home.done("recover", "--yes")

        assert all(etcd.keys(name) == keys for name in etcd.names)


@pytest.mark.long
@pytest.mark.parametrize("has_new_ids", [False, True])
def test_repair_names_the_recovery_if_the_first_member_returns_empty(tmp_path, home, has_new_ids):
    with LoopbackEtcd(tmp_path / "etcd", program=chosen_etcd().path, grown=True) as etcd:
        etcd.put(5)
        etcd.connect(home, "--backup-every=1s", f"--backup-to={tmp_path / 'backups'}")
        if has_new_ids:
            home.done("snapshot", "save", "old.db")
            home.done("snapshot", "restore", "old.db", "--yes")
        keys = etcd.keys("c")
        etcd.lose_disk("a", "b")
        until(lambda: home.client("prod").health()["state"] == "unavailable", "the outage")
        etcd.run("a", "start")
        etcd.await_service("a")

        def actions():
            steps = home.client("prod").repair()["steps"]
            return [each["action"] for each in steps if "backup" not in each["finding"]]

        until(lambda: actions() == ["recover"], "the hint", 30)

        assert "conclave recover" in home("health").stdout
        assert "node c" in home("snapshot", "save", "new.db").stdout
        assert all(each["keys"] for each in home.document("snapshot", "ls")["snapshots"])
        assert "may be newer" not in home("recover", "--yes").stderr
        assert all(etcd.keys(name) == keys for name in etcd.names)


@pytest.mark.long
def test_recovery_says_that_a_backup_is_newer(etcd, home, tmp_path):
    etcd.connect(home, "--backup-to", str(tmp_path / "backups"), "--backup-every", "1h")
    etcd.keys("c")
    etcd.run("c", "stop")
    etcd.put(30, b"later")
    keys = etcd.keys("a")

    def is_saved():
        status = home.document("snapshot", "status", "latest")
        return status.get("keys") == len(keys)

    until(is_saved, "the backup", 60)
    etcd.lose_disk("a", "b")

    planned = home("recover", "--dry-run")
    assert "a backup is newer" in planned.stderr
    assert "conclave snapshot restore latest -c prod" in planned.stderr
    home.done("snapshot", "restore", "latest", "--yes")
    assert etcd.keys("c") == keys


@pytest.mark.long
def test_survivors_that_differ_are_left_to_the_user(tmp_path, home):
    with LoopbackEtcd(tmp_path / "etcd", 5, program=chosen_etcd().path) as etcd:
        with etcd.client() as client:
            client.put(rpc.PutRequest(key=b"secret", value=b"the right value"))
        etcd.connect(home)
        for name in "de":
            etcd.keys(name)
            etcd.run(name, "stop")
        etcd.lose_disk(*"abc")
        database = etcd.data_dir("d") / "member/snap/db"
        database.write_bytes(database.read_bytes().replace(b"the right", b"the wrong"))

        refused = home("recover", "--yes")
        assert refused.returncode == 7
        assert "cannot choose a survivor: the data of" in refused.stderr
        assert not any(map(etcd.pid, etcd.names))
        (etcd.data_dir("d") / "member").rename(etcd.data_dir("d") / "wrong")
        home.done("recover", "--yes")

        assert etcd.keys("d") == {b"secret": b"the right value"}


@pytest.mark.long
def test_checks_fail_before_anything_is_changed(etcd, home, tmp_path):
    other = shutil.copy(packaged("etcd"), tmp_path / "etcd-3.5.1")
    away = {"via": "ssh -F /dev/null -o ProxyCommand=false b"}
    etcd.connect(home, changes={"b": away})
    home.done("snapshot", "save", str(tmp_path / "old.db"))
    restore = "snapshot", "restore", str(tmp_path / "old.db"), "--yes"
    pids = [*map(etcd.pid, etcd.names)]

    assert "cannot act on b: no response via ssh" in home(*restore).stderr
    file = etcd.target_file()
    file.write_text(f"{file.read_text()}etcd: {other}\n")
    home.done("connect", "prod")
    is_same = is_before(3, 6)
    assert ("etcdutl" if is_same else "the members run etcd") in home(*restore, "--dry-run").stderr
    assert "No recovery is needed" in home.done("recover", "--yes")

    assert [*map(etcd.pid, etcd.names)] == pids
    assert [each.name for each in etcd.data_dir("a").iterdir()] == ["member"]


@pytest.mark.long
def test_operations_use_the_connections_user(etcd, home, tmp_path):
    endpoints = [etcd.endpoint(name) for name in etcd.names]
    enable_auth(endpoints)
    home.environment["PW"] = ROOT[1]
    file = etcd.target_file()
    file.write_text(file.read_text() + 'user: root\npassword: "${PW}"\n')
    home.environment["CONCLAVE_CLUSTER"] = "prod"
    home.done("connect", "prod", "--target", str(file), "--allow-maintenance")

    etcd.lose_disk("b")
    home.done("replace", "b", "--yes")
    etcd.lose_disk("a", "c")
    home.done("recover", "--yes")

    assert "19" in home.done("kv", "get", "key/19")
    with pytest.raises(CallFailed, match="user name is empty"):
        etcd.keys("a")
    await_health(home, "healthy")


@pytest.mark.long
def test_only_member_is_restored_after_the_loss_of_its_disk(tmp_path, home):
    with LoopbackEtcd(tmp_path / "etcd", 1, program=chosen_etcd().path) as etcd:
        etcd.put(3)
        keys = etcd.keys("a")
        etcd.connect(home)
        home.done("snapshot", "save", str(tmp_path / "old.db"))
        etcd.lose_disk("a")
        home.done("down")

        assert home("recover", "--yes").returncode == 6
        home.done("snapshot", "restore", str(tmp_path / "old.db"), "--yes")

        assert etcd.keys("a") == keys
