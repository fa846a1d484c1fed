"""`conclave snapshot save` takes the newest data, and `restore` works in every state."""

import gzip
import json
import lzma
import shutil
import socket
from pathlib import Path

import pytest

from conclave import BadRequest
from conclave.cluster.model.recovery import BUMP
from conclave.cluster.operations.backups.restore import read_source
from conclave.cluster.operations.stores.drive import Driver
from tests.support.etcdctl import Etcdctl
from tests.support.recovery import (
    BOTH_ENGINES,
    conclave,
    document,
    follow,
    keys,
    lose_disks,
    put,
    shape_of,
)
from tests.support.snapshots import snapshot_bytes

pytestmark = pytest.mark.e2e


@pytest.fixture
def file(tmp_path_factory):
    return tmp_path_factory.mktemp("backups") / "backup.db"


def test_save_takes_the_most_current_node(fresh, file):
    cluster = fresh(3, "--leader=n2")
    cluster.client.partition([["n1"]])
    put(cluster, "a", "b")

    def saved(*options):
        found = document(cluster, "snapshot", "save", file, *options)
        return found["keys"], found["quorum"]

    assert saved() == saved("--endpoints", ",".join(cluster.endpoints)) == (2, True)
    lose_disks(cluster, "n3")
    cluster.client.wait("no-leader")
    assert saved() == (2, False)
    cluster.client.kill(["n2"])
    told = conclave(cluster, "snapshot", "save", file)
    assert "node n2, revision 3, 2 keys" in told.stdout
    assert "warning: there is no quorum" in told.stderr

    lose_disks(cluster, "n2")  # the file is now the last copy
    assert saved() == (0, False)
    assert document(cluster, "snapshot", "status", f"{file}.revision-3")["keys"] == 2


@BOTH_ENGINES
def test_restore_without_a_quorum_keeps_the_settings_and_can_be_undone(fresh, file, engine):
    cluster = fresh(3, engine, "--tls", "--client-cert-auth", "--quota-backend-bytes=8GiB")
    put(cluster, "saved")
    document(cluster, "snapshot", "save", file)
    put(cluster, "later")
    cluster.assert_equal_contents()
    shape = shape_of(cluster)
    cluster.client.partition([["n1"], ["n2"]])
    cluster.client.pause(["n2"])
    lose_disks(cluster, "n3")

    done = document(cluster, "snapshot", "restore", file, "--yes")

    assert (keys(cluster), shape_of(cluster)) == ({"saved"}, shape)
    assert document(cluster, "kv", "get", "saved")["header"]["revision"] == done["revision"] == 2
    cluster.down()
    follow(cluster, done["undo"])
    assert (keys(cluster), shape_of(cluster)) == ({"saved", "later"}, shape)


def test_bump_passes_an_earlier_one_after_all_disks_are_lost(fresh, file):
    cluster = fresh(1)
    put(cluster, "k")
    follow(cluster, f"conclave snapshot save - | gzip > {file}")
    restore = ("snapshot", "restore", file, "--yes")
    assert "--bump-revision" in conclave(cluster, *restore).stderr
    assert document(cluster, *restore, "--bump-revision", 5 * BUMP)["bumped_to"] == 5 * BUMP + 2
    lose_disks(cluster, "n1")

    refused = cluster.home.document("recover", "--yes")
    follow(cluster, f"cat {file} | {refused['hint'].replace('FILE', '-')} --yes")

    assert document(cluster, "kv", "get", "k")["header"]["revision"] == 6 * BUMP + 2
    assert "too short" in conclave(cluster, *restore, "--bump-revision=9").stderr


@BOTH_ENGINES
def test_up_warns_of_a_newer_snapshot_until_it_is_restored(fresh, file, engine):
    source = fresh(1)
    put(source, "first")
    document(source, "snapshot", "save", file)
    file.write_bytes(gzip.compress(file.read_bytes()))
    cluster, up = fresh(1, engine, f"--from-snapshot={file}"), ("up", "--from-snapshot", file)
    assert "warnings" not in document(cluster, *up)
    cluster.down()
    put(source, "second")
    document(source, "snapshot", "save", file)

    (warning,) = document(cluster, *up)["warnings"]

    assert keys(cluster) == {"first"}
    follow(cluster, warning[warning.index("conclave snapshot restore") :] + " --yes")
    assert keys(cluster) == {"first", "second"}
    assert "warnings" not in document(cluster, *up)


def test_doctor_lists_the_data_that_was_set_aside(fresh):
    cluster = fresh(3)
    put(cluster, "k")
    cluster.assert_equal_contents()
    cluster.client.replace(["n3"])
    put(cluster, "later")
    (removed,) = cluster.data.glob("removed/*")
    document(cluster, "snapshot", "restore", removed, "--yes")

    listed = [f for f in document(cluster, "doctor")["findings"] if f["check"] == "set aside"]

    assert len(listed) == 2
    for finding in listed:
        follow(cluster, finding["fix"].partition(": ")[2])
    assert (list(cluster.data.glob("removed/*")), keys(cluster)) == ([], {"k"})


def test_store_from_before_a_restore_cannot_return_alone(fresh, file):
    cluster = fresh(3)
    document(cluster, "snapshot", "save", file)
    cluster.client.transfer()  # the old stores have the higher term
    put(cluster, "undone")
    place = Path(document(cluster, "snapshot", "restore", file, "--yes")["set_aside"])
    lose_disks(cluster, "n1")
    shutil.copytree(place / "n1", cluster.data / "n1", dirs_exist_ok=True)

    assert "from before a restore" in conclave(cluster, "start", "n1").stderr
    assert cluster.client.recover(dry_run=True)["plan"]["nodes"][0]["store"] == "foreign"
    assert keys(cluster) == set()


def test_saved_state_outlasts_a_restore(fresh, file):
    cluster = fresh(1)
    document(cluster, "snapshot", "save", file)
    put(cluster, "k")
    cluster.client.save("state")
    document(cluster, "snapshot", "restore", file, "--yes")

    cluster.client.restore("state")

    assert keys(cluster) == {"k"}


def test_each_of_two_restores_names_the_data_that_it_has_replaced(fresh, file):
    cluster = fresh(1)
    files = [file, file.with_name("other.db")]
    for each in files:
        put(cluster, each.name)
        document(cluster, "snapshot", "save", each)

    both = [cluster.home.start("snapshot", "restore", str(f), "--yes", "--json") for f in files]

    results = [json.loads(each.communicate(timeout=120)[0]) for each in both]
    assert [result["keys"] for result in results] == [1, 2]


@BOTH_ENGINES
def test_restore_warns_beforehand_of_authentication_and_quota(fresh, file, engine):
    cluster = fresh(1, engine, "--quota-backend-bytes=1MiB", "--bcrypt-cost=4")
    etcdctl = Etcdctl(cluster.endpoints)
    for words in ("user add root:secret", "user grant-role root root", "auth enable"):
        etcdctl.done(*words.split())
    file.write_bytes(snapshot_bytes([bytes(300_000)] * 4))

    running = cluster.client.restore_snapshot(str(file), dry_run=True)
    cluster.client.authenticate("root", "secret")
    saved = cluster.client.save_snapshot(str(file.with_name("root.db")))
    assert cluster.client.call("compact")["revision"] == saved["revision"] == 1
    assert (
        cluster.client.call("alarm.list") == cluster.client.call("alarm.disarm") == {"alarms": []}
    )
    cluster.down()
    stopped = conclave(cluster, "snapshot", "restore", file, "-q")

    auth, quota = running["warnings"]
    assert "turns authentication off" in auth
    assert "exceeds the quota of 1048576" in quota
    assert stopped.stderr.index(auth) < stopped.stderr.index(quota) < stopped.stderr.index("--yes")
    assert not (cluster.data / "removed").exists()


def test_restore_installs_the_bytes_that_it_has_checked(fresh, file):
    cluster = fresh(1)
    file.write_bytes(snapshot_bytes([b"checked"]))
    driver = Driver(cluster.client)
    source = read_source(driver.site(), file, 0)
    file.write_bytes(snapshot_bytes([b"another", b"backup"]))

    driver.restore(source, 0)

    assert keys(cluster) == {"k2"}


def test_restore_names_the_old_data_if_the_start_fails(fresh, file):
    cluster = fresh(1)
    put(cluster, "old")
    host, port = cluster.endpoints[0].split(":")
    file.write_bytes(snapshot_bytes([b"new"]))
    cluster.down()

    with socket.create_server((host, int(port))):
        failed = conclave(cluster, "snapshot", "restore", file, "--yes")

    (place,) = cluster.data.glob("removed/*")
    assert f"the old data is in {place}" in failed.stderr
    follow(cluster, failed.stderr.rpartition("to go back: ")[2])
    assert keys(cluster) == {"old"}


def test_socket_refuses_paths_that_it_cannot_use(fresh, file):
    client = fresh(1).client
    file.write_text("not a snapshot")

    for method in ("snapshot.save", "snapshot.status", "snapshot.restore"):
        with pytest.raises(BadRequest, match="must be an absolute path"):
            client.call(method, path="backup.db")
    for check in (client.snapshot_status, client.restore_snapshot):
        with pytest.raises(BadRequest, match="is not an etcd snapshot"):
            check(str(file))
    file.write_bytes(lzma.compress(snapshot_bytes([])))
    with pytest.raises(BadRequest, match="compressed with xz") as refused:
        client.restore_snapshot(str(file), dry_run=True)
    assert "snapshot restore - --dry-run -c" in refused.value.hint
