"""`conclave snapshot save` takes the newest data, and `restore` works in every state."""

import gzip
import json
import os
import shutil
import signal
import socket
import zlib
from functools import partial
from pathlib import Path
from shlex import quote

import pytest

from conclave import BadRequest, Conflict, Degraded
from conclave.cluster.model.recovery import BUMP
from conclave.cluster.times import record_file
from conclave.node.proto import rpc
from tests.support.etcdctl import Etcdctl
from tests.support.etcdutl import etcdutl
from tests.support.recovery import (
    BOTH_ENGINES,
    client_of,
    conclave,
    document,
    follow,
    keys,
    lose_disks,
    put,
    restore_snapshot,
    shape_of,
)
from tests.support.snapshots import snapshot_bytes
from tests.support.terminal import Terminal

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
    assert (told.returncode, "warning: there is no quorum" in told.stderr) == (5, True)
    with pytest.raises(Degraded, match="may lack acknowledged writes") as doubt:
        cluster.client.snapshot_save(str(file))
    assert doubt.value.data["keys"] == 2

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
    assert document(cluster, "kv", "get", "saved")["header"]["revision"] == done["bumped_to"]
    assert (done["revision"], done["bumped_to"]) == (2, BUMP + 3)
    cluster.down()
    follow(cluster, done["undo"])
    assert (keys(cluster), shape_of(cluster)) == ({"saved", "later"}, shape)


def test_bump_passes_an_earlier_one_after_all_disks_are_lost(fresh, file):
    cluster = fresh(1)
    put(cluster, "k")
    follow(cluster, f"conclave snapshot save - | gzip > {file}")
    restore = ("snapshot", "restore", file, "--yes")
    assert document(cluster, *restore, "--bump-revision", 5 * BUMP)["bumped_to"] == 5 * BUMP + 2
    lose_disks(cluster, "n1")

    refused = cluster.home.document("recover", "--yes")
    follow(cluster, f"cat {file} | {refused['hint'].replace('FILE', '-')} --yes")

    assert document(cluster, "kv", "get", "k")["header"]["revision"] == 6 * BUMP + 2
    assert "a larger one is used" in conclave(cluster, *restore, "--bump-revision=9").stderr


@pytest.mark.first_in_ci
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


@BOTH_ENGINES
def test_clusters_from_one_snapshot_share_no_revision(fresh, file, engine):
    file.write_bytes(snapshot_bytes([b"v"]))
    cluster = fresh(1, engine, f"--from-snapshot={file}")
    seen = document(cluster, "kv", "put", "k", "v")["header"]["revision"]
    document(cluster, "down", "--wipe", "--yes")

    successor = fresh(1, engine, f"--from-snapshot={file}")

    assert document(successor, "kv", "get", "k2")["header"]["revision"] > seen
    assert "compacted" in conclave(successor, "kv", "get", "k2", "--rev", seen).stderr


def test_bump_passes_an_etcd_that_was_killed_with_writes_in_its_log(fresh, file):
    file.write_bytes(snapshot_bytes([b"v"], compacted=5 * BUMP))
    cluster = fresh(1, "--engine=etcd", f"--from-snapshot={file}", "--keep-revisions")
    with client_of(cluster) as client:
        seen = client.put(rpc.PutRequest(key=b"k")).header.revision
        os.kill(cluster.pid("n1"), signal.SIGKILL)
    cluster.down()
    for record in (cluster.data / "saved/.bumped.json", cluster.data / record_file.NAME):
        record.unlink(missing_ok=True)
    file.write_bytes(snapshot_bytes([b"old"]))

    done = document(cluster, "snapshot", "restore", file, "--yes")

    assert 5 * BUMP < seen < done["bumped_to"] < 7 * BUMP


def test_file_without_a_checksum_needs_an_option(fresh, file):
    cluster = fresh(1)
    put(cluster, "old")
    file.write_bytes(snapshot_bytes([b"v"])[:-32])
    restore = ("snapshot", "restore", file, "--yes")
    others = [("kv", "restore", "k2", "--from", file, "--yes")]
    others += [("up", "1", "-c", "new", "--ports=auto", "--from-snapshot", file)]

    for words in (restore, *others):
        assert "add --skip-hash-check" in conclave(cluster, *words).stderr
    assert keys(cluster) == {"old"}

    assert "no checksum" in document(cluster, *restore, "--skip-hash-check")["warnings"][0]
    assert keys(cluster) == {"k2"}


@pytest.mark.long
def test_database_that_etcdutl_has_checked_needs_no_option(fresh, file):
    cluster, restored = fresh(1), file.with_name("restored")
    file.write_bytes(snapshot_bytes([b"v"]))
    etcdutl("snapshot", "restore", str(file), "--data-dir", str(restored))

    document(cluster, "snapshot", "restore", restored / "member/snap/db", "--yes")

    assert keys(cluster) == {"k2"}
    shutil.rmtree(restored / "member/wal")
    refused = conclave(cluster, "snapshot", "restore", restored / "member/snap/db", "--yes")
    assert "add --skip-hash-check" in refused.stderr


@pytest.mark.long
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
    done = document(cluster, "snapshot", "restore", file, "--yes", "--keep-revisions")
    place = Path(done["set_aside"])
    lose_disks(cluster, "n1")
    shutil.copytree(place / "n1", cluster.data / "n1", dirs_exist_ok=True)

    assert "from before a restore" in conclave(cluster, "start", "n1").stderr
    assert cluster.client.recover(dry_run=True)["plan"]["nodes"][0]["store"] == "foreign"
    assert keys(cluster) == set()


@pytest.mark.long
def test_saved_state_outlasts_a_restore(fresh, file):
    cluster = fresh(3)
    document(cluster, "snapshot", "save", file)
    put(cluster, "k")
    cluster.client.save("state")
    done = document(cluster, "snapshot", "restore", file, "--yes")

    cluster.client.restore("state")

    assert keys(cluster) == {"k"}
    assert document(cluster, "kv", "get", "k")["header"]["revision"] > done["bumped_to"]
    cluster.client.replace(["n2"])
    cluster.assert_equal_contents()


@pytest.mark.long
def test_each_of_two_restores_names_the_data_that_it_has_replaced(fresh, file):
    cluster = fresh(1)
    files = [file, file.with_name("other.db")]
    for each in files:
        put(cluster, each.name)
        document(cluster, "snapshot", "save", each)

    restore = ("snapshot", "restore", "--yes", "--json", "--keep-revisions")
    both = [cluster.home.start(*restore, str(each)) for each in files]

    results = [json.loads(each.communicate(timeout=120)[0]) for each in both]
    assert [result["keys"] for result in results] == [1, 2]


@pytest.mark.long
@BOTH_ENGINES
def test_restore_warns_beforehand_of_authentication_and_quota(fresh, file, engine):
    cluster = fresh(1, engine, "--quota-backend-bytes=1MiB", "--bcrypt-cost=4")
    etcdctl = Etcdctl(cluster.endpoints)
    for words in ("user add root:secret", "user grant-role root root", "auth enable"):
        etcdctl.done(*words.split())
    file.write_bytes(snapshot_bytes([bytes(300_000)] * 4))

    with pytest.raises(Conflict, match="has authentication and the snapshot has none"):
        restore_snapshot(cluster.client, file)
    running = restore_snapshot(cluster.client, file, dry_run=True, disable_auth=True)
    cluster.client.authenticate("root", "secret")
    saved = cluster.client.snapshot_save(str(file.with_name("root.db")))
    assert cluster.client.call("compact")["revision"] == saved["revision"] == 1
    assert (
        cluster.client.call("alarm.list") == cluster.client.call("alarm.disarm") == {"alarms": []}
    )
    cluster.down()
    assert "add --disable-auth" in conclave(cluster, "snapshot", "restore", file, "--yes").stderr
    stopped = conclave(cluster, "snapshot", "restore", file, "-q", "--disable-auth")

    auth, quota = running["warnings"]
    assert "turns authentication off" in auth
    assert "exceeds the quota of 1048576" in quota
    assert stopped.stderr.index(auth) < stopped.stderr.index(quota) < stopped.stderr.index("--yes")
    assert not (cluster.data / "removed").exists()


def test_file_that_changes_after_the_plan_is_not_restored(fresh, file):
    cluster = fresh(1)
    put(cluster, "old")
    file.write_bytes(snapshot_bytes([b"checked"]))
    terminal = Terminal("snapshot", "restore", str(file), environment=cluster.home.environment)
    try:
        terminal.read_until("[y/N]")
        file.write_bytes(snapshot_bytes([b"another", b"backup"]))
    finally:
        terminal.answer("y")
        screen, exit_code = terminal.read_screen(), terminal.close()

    assert (exit_code, keys(cluster)) == (7, {"old"}), screen
    assert "has changed after the plan" in terminal.seen


def test_supervisor_restores_what_only_the_caller_can_open(fresh, file):
    cluster = fresh(1)
    file.write_bytes(snapshot_bytes([b"v"]))
    os.link(file, os.fsencode(file.parent) + b"/\xff.db")

    for source in (f"<(gzip < {file})", f"/dev/fd/7 7< {file}", f"{file.parent}/$'\\377'.db"):
        put(cluster, "later")
        follow(cluster, "bash -c " + quote(f"conclave snapshot restore --yes {source}"))
        assert keys(cluster) == {"k2"}

    assert not list(cluster.data.glob("saved/.scratch-*"))


@pytest.mark.long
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
    for check in (client.snapshot_status, partial(restore_snapshot, client)):
        with pytest.raises(BadRequest, match="is not an etcd snapshot"):
            check(str(file))
    file.write_bytes(zlib.compress(snapshot_bytes([])))
    with pytest.raises(BadRequest, match="compressed with zlib") as refused:
        restore_snapshot(client, file, dry_run=True)
    assert "snapshot restore - --dry-run -c" in refused.value.hint
