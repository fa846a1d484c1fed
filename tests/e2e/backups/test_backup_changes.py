"""The changes between scheduled backups: any moment comes back, also on another host."""

import gzip
import os
import re
import shutil
import subprocess
import time
from datetime import UTC, datetime, timedelta

import pytest

from conclave import Cluster, NotExact
from conclave.cluster.backups.changes.layout import MARK_MS
from conclave.cluster.backups.changes.writer import GROWING_BYTES
from conclave.cluster.host.places import read_json, write_json
from conclave.cluster.model.errors import PartlyDone
from conclave.node.client.etcd_client import EtcdClient
from conclave.node.proto import rpc
from tests.e2e.conftest import ENGINES
from tests.support.conclave_process import ConclaveHome
from tests.support.etcd_cluster import EtcdCluster
from tests.support.etcdutl import snapshot_status
from tests.support.home import at_home
from tests.support.host_loss import everything, lose_host
from tests.support.polling import until
from tests.support.ports import free_block
from tests.support.s3_server import BUCKET, SECRET_KEY, running_s3

pytestmark = pytest.mark.e2e
SCHEDULE = ("--backup-every", "1h", "--backup-to")
NO_SYNC = ["--unsafe-no-fsync"]
ROOT = "root", "secret"


def up():
    return "up", "-n", "1", "--ports", str(free_block(3)), "--bcrypt-cost", "4"


@pytest.fixture
def home(tmp_path):
    with at_home(tmp_path) as made:
        yield made


@pytest.fixture
def other_host(tmp_path):
    (tmp_path / "other").mkdir()
    made = ConclaveHome(tmp_path / "other")
    yield made
    made.close()


def backups(home, name="default"):
    return home.client(name).status()["backups"]


def flush(home, name="default"):
    until(lambda: home.client(name).call("snapshot.flush")["saved"], "the saved changes")


def client_of(home, **options):
    return EtcdClient(home.client().status()["endpoints"], **options)


def put(client, key, value=b"v", lease=0):
    return client.put(rpc.PutRequest(key=key, value=value, lease=lease)).header.revision


def files_in(directory):
    return {each: each.stat().st_mtime_ns for each in directory.rglob("*") if each.is_file()}


def events(home, kind, name="default"):
    return [each for each in home.client(name).events() if each["type"] == kind]


@pytest.mark.first_in_ci
@pytest.mark.parametrize("engine", ENGINES)
def test_any_moment_comes_back_behind_a_compaction(home, engine, tmp_path):
    home.done(*up(), *ENGINES[engine], *SCHEDULE, "backups")
    flush(home)
    with client_of(home) as client:
        lease, unused = client.lease_grant(300), client.lease_grant(400)
        put(client, b"a", b"first")
        put(client, b"leased", lease=lease)
        both = [rpc.RequestOp(request_put=rpc.PutRequest(key=k, value=k)) for k in (b"a", b"b")]
        revision = client.txn(rpc.TxnRequest(success=both)).header.revision
        flush(home)
        state, moment = everything(client), datetime.now(UTC).isoformat()
        time.sleep(2 * MARK_MS / 1e3)
        client.lease_revoke(lease)
        last = client.delete_range(rpc.DeleteRangeRequest(key=b"a", range_end=b"c")).header.revision
        client.compact(last)

    keys = home.document("kv", "restore", "a", "--at", moment, "--yes")
    assert (keys["source_revision"], Cluster("default").kv.get("a")) == (revision, b"a")
    assert Cluster("default").restore_keys("a", revision=2)["changed"] == 1
    (period,) = home.document("snapshot", "ls")["periods"]
    assert (period["first_revision"], period["last_revision"]) == (1, last + 2)
    home.done("snapshot", "save", "plain.db", "--rev", str(revision))
    assert snapshot_status(tmp_path, (tmp_path / "plain.db").read_bytes())["revision"] == revision

    home.done("snapshot", "restore", "latest", "--at", moment, "--yes")

    with client_of(home) as client:
        assert everything(client) == state
        assert client.granted_ttls(client.leases()) == {lease: 300, unused: 400}
    flush(home)
    assert home.document("snapshot", "ls")["snapshots"][-1]["revision"] > last + 2


def test_lease_that_ends_with_its_keys_is_not_restored(home):
    home.done(*up(), *SCHEDULE, "backups")
    with client_of(home) as client:
        lease, other = client.lease_grant(300), client.lease_grant(400)
        put(client, b"leased", lease=lease)
        flush(home)
        client.lease_revoke(lease)

    home.done("snapshot", "restore", "latest", "--yes")

    with client_of(home) as client:
        assert client.leases() == [other]


def test_lost_host_comes_back_from_s3_with_its_users(home, other_host, tmp_path):
    age = shutil.which("age") or pytest.skip("age is not installed")
    subprocess.run([f"{age}-keygen", "-pq=false", "-o", key := tmp_path / "key.txt"], check=True)
    recipient = subprocess.check_output([f"{age}-keygen", "-y", key], text=True).strip()
    url = f"s3://{BUCKET}/my backups"
    with running_s3(tmp_path / "s3") as server:
        assert "no credentials" in home(*up(), *SCHEDULE, url).stderr
        home.environment |= server.environment
        other_host.environment |= server.environment
        assert "NoSuchBucket" in home(*up(), *SCHEDULE, "s3://missing").stderr
        home.done(*up(), *SCHEDULE, url, "--backup-encrypt-to", recipient)
        flush(home)
        with client_of(home) as client:
            grant = rpc.AuthUserGrantRoleRequest(user="root", role="root")
            client.change_auth("UserAdd", rpc.AuthUserAddRequest(name="root", password=ROOT[1]))
            client.change_auth("UserGrantRole", grant)
            client.change_auth("AuthEnable", rpc.AuthEnableRequest())
        with client_of(home, login=ROOT) as client:
            put(client, b"key", b"a value that only the key shows")
            state = everything(client)
        flush(home)
        assert home("snapshot", "verify").returncode == 12
        stored = b"".join(each.read_bytes() for each in files_in(tmp_path / "data"))
        assert SECRET_KEY.encode() not in stored
        assert len(home.document("snapshot", "ls")["snapshots"]) == 1

        lose_host(home)
        assert "--identity" in other_host(*up(), "--from-snapshot", url).stderr
        other_host.done(*up(), "--from-snapshot", url, "--identity", str(key))

        with client_of(other_host, login=ROOT) as client:
            assert (everything(client), client.has_auth()) == (state, True)
        assert other_host.document("snapshot", "verify", url, "--identity", str(key))["started"]
        opened = [
            gzip.decompress(subprocess.check_output([age, "-d", "-i", key], input=content))
            for name, content in server.objects().items()
            if name.endswith(".age")
        ]
    assert sum(b"only the key shows" in each for each in opened) == 1


def test_running_cluster_is_restored_from_s3_and_the_undo_names_it(home, tmp_path):
    url = f"s3://{BUCKET}/backups"
    with running_s3(tmp_path / "s3") as server:
        home.environment |= server.environment
        home.done(*up(), *SCHEDULE, url)
        flush(home)
        home.done("kv", "put", "key", "old")
        home.done("kv", "put", "key", "new")

        done = home.document("snapshot", "restore", url, "--rev", "2", "--yes")

        assert done["path"] == done["backup"]["path"]
        assert "old" in home.done("kv", "get", "key")
        assert " -c default" in done["undo"]
        assert home.shell(done["undo"]).returncode == 0
        assert "new" in home.done("kv", "get", "key")


def test_damaged_file_is_named_and_refuses_the_states_behind_it(home, tmp_path):
    home.done(*up(), *SCHEDULE, "backups")
    cluster = Cluster("default")
    flush(home)
    for number in range(3):
        cluster.kv.put(f"k{number}", os.urandom(GROWING_BYTES))
        flush(home)
    assert cluster.verify_snapshots()["started"][0]["revision"] == 4
    [second] = (tmp_path / "backups").glob("changes/*/*-2-3-*.gz")
    good = second.read_bytes()
    second.write_bytes(good[:-1] + b"x")

    with pytest.raises(NotExact) as refusal:
        cluster.restore_snapshot("latest")
    [candidate] = refusal.value.data["candidates"]
    assert (candidate["revision"], str(second) in refusal.value.data["cause"]) == (2, True)
    assert cluster.restore_snapshot("latest", revision=2, dry_run=True)["keys"] == 1
    with pytest.raises(PartlyDone, match=second.name):
        cluster.verify_snapshots()

    assert cluster.health()["reasons"][0]["code"] == "backup-damaged"
    assert "conclave_backup_verification_problems 1.0" in cluster.metrics()
    assert second.name in home.done("snapshot", "ls")
    until(lambda: backups(home)["newest"]["revision"] == 4, "a snapshot behind the damage")
    second.unlink()
    assert "missing" in home("snapshot", "verify").stdout
    second.write_bytes(good)
    home.done("snapshot", "verify")
    home.done("health")


def test_writes_that_the_backups_lack_are_never_passed_over_in_silence(home, tmp_path):
    home.done(*up(), *SCHEDULE, "backups")
    cluster, directory = Cluster("default"), tmp_path / "backups"
    flush(home)
    cluster.kv.put("saved", "v")
    flush(home)
    directory.rename(tmp_path / "away")
    directory.touch()
    cluster.kv.put("unsaved", "v")

    assert "may lack the revisions above 2" in home.document("down")["warnings"][0]

    directory.unlink()
    (tmp_path / "away").rename(directory)
    assert "may lack" in home("snapshot", "restore", "latest", "--yes").stderr
    assert home("snapshot", "verify").returncode == 5
    home.done("up")
    flush(home)
    assert "warnings" not in home.document("down")
    shutil.rmtree(directory / "changes")
    refused = home("snapshot", "status", "latest")
    assert refused.returncode == 2
    assert "the cluster had reached revision 3, but its backups end at 1" in refused.stderr
    assert home("rm", "-c", "default", "--yes").returncode == 7
    home.done("rm", "-c", "default", "--yes", "--allow-data-loss")
    assert not (tmp_path / "data/conclave/default").exists()


def test_copy_that_lacks_its_last_changes_is_refused(home, other_host, tmp_path):
    home.done(*up(), *SCHEDULE, "backups")
    flush(home)
    Cluster("default").kv.put("order", "paid")
    home.done("down")
    directory = str(tmp_path / "backups")
    last = max(tmp_path.glob("backups/changes/*/*.gz"))

    for name in f"{last.name}.part", f".{last.name}.Xy12ab":  # the second is from rsync
        last = last.rename(last.with_name(name))
        refused = other_host("kv", "get", "order", "--from", directory)
        assert "was renamed or unpacked" in refused.stderr
    shutil.rmtree(tmp_path / "backups/changes")
    assert other_host("kv", "get", "order", "--from", directory).returncode == 2
    assert other_host("snapshot", "verify", directory).returncode == 5


@pytest.mark.long
def test_supervisor_survives_a_problem_that_is_found_at_any_moment(home, tmp_path):
    home.done(*up(), *ENGINES["etcd"], *SCHEDULE, "backups")
    flush(home)
    home.done("snapshot", "verify")
    record = tmp_path / "data/conclave/default/verified.json"

    for number in range(40):
        problem = {"path": f"/gone/{number}", "text": "it is damaged"}
        write_json(record, read_json(record) | {"problems": [problem]})
        time.sleep(0.77)  # each problem meets another moment of the supervisor's checks

    assert len(events(home, "backup.gap")) > 10


@pytest.mark.long
def test_rehearsal_does_not_succeed_a_cluster_that_is_only_idle(home, other_host, tmp_path):
    shared = str(tmp_path / "backups")
    home.done(*up(), *SCHEDULE, shared)
    Cluster("default").kv.put("order", "paid")
    flush(home)
    other_host.done(*up(), "--from-snapshot", shared, *SCHEDULE, shared)
    other_host.done("kv", "put", "order", "rehearsal")
    flush(other_host)
    other_host.done("down")

    until(lambda: other_host("snapshot", "status", shared).returncode == 2, "the refusal")


def test_restart_continues_the_recording_and_verifies_after_a_day(home, tmp_path):
    home.done(*up(), *SCHEDULE, "backups")
    flush(home)
    Cluster("default").kv.put("a", "1")
    home.done("snapshot", "verify")
    home.done("down")
    before = files_in(tmp_path / "backups")
    record = tmp_path / "data/conclave/default/verified.json"
    write_json(record, read_json(record) | {"time": (datetime.now(UTC) - timedelta(1)).isoformat()})

    home.done("up")

    assert until(lambda: events(home, "backup.verified"), "the verification")[0]["problems"] == 0
    flush(home)
    assert files_in(tmp_path / "backups") == before
    Cluster("default").kv.put("a", "2")
    assert [each["last_revision"] for each in home.document("snapshot", "ls")["periods"]] == [3]
    assert [each["name"] for each in home.document("ls")["clusters"]] == ["default"]


def test_compaction_during_a_disconnection_starts_a_new_snapshot(home, tmp_path):
    with (
        EtcdCluster(tmp_path, 1, NO_SYNC) as etcd,
        EtcdClient(etcd.endpoints) as client,
    ):
        home.done("connect", "prod", "--endpoints", etcd.endpoints[0], *SCHEDULE, "backups")
        flush(home, "prod")
        first = put(client, b"before")
        home.done("down", "-c", "prod")
        client.compact([put(client, b"meanwhile") for _ in range(3)][-1])
        home.done("up", "-c", "prod")
        flush(home, "prod")
        last = put(client, b"after")
        flush(home, "prod")

        index = client.status().raftIndex
        for _ in range(3):
            flush(home, "prod")
        assert client.status().raftIndex == index

    periods = home.document("snapshot", "ls", "-c", "prod")["periods"]
    spans = [(each["first_revision"], each["last_revision"]) for each in periods]
    assert spans == [(first - 1, first), (last - 1, last)]
    assert "compacted" in events(home, "backup.gap", "prod")[0]["reason"]
    refused = home("snapshot", "save", "x.db", "--rev", str(first + 1), "-c", "prod")
    assert f"--rev {first}  # the last earlier state" in refused.stderr


@pytest.mark.long
def test_restore_of_a_connected_etcd_to_the_same_revision_is_noticed(home, tmp_path):
    with (
        EtcdCluster(tmp_path, 1, NO_SYNC) as etcd,
        EtcdClient(etcd.endpoints) as client,
    ):
        etcd.save(tmp_path / "old.db")
        home.done("connect", "prod", "--endpoints", etcd.endpoints[0], *SCHEDULE, "backups")
        flush(home, "prod")
        revision = [put(client, b"key", b"lost") for _ in range(5)][-1]
        home.done("down", "-c", "prod")
        etcd.restore(tmp_path / "old.db")
        while put(client, b"key", b"new") <= revision:
            pass

        home.done("up", "-c", "prod")
        flush(home, "prod")

        assert events(home, "backup.gap", "prod")
        assert not home.document("snapshot", "verify", "-c", "prod")["problems"]


@pytest.mark.long
def test_absent_server_makes_the_backup_overdue_and_loses_nothing(home, tmp_path):
    with running_s3(tmp_path / "s3") as server:
        home.environment |= server.environment
        home.done(*up(), *SCHEDULE, f"s3://{BUCKET}", "--backup-lag", "1s")
        cluster = Cluster("default")
        flush(home)
        server.stop()
        until(lambda: cluster.kv.put("key", "v") and backups(home)["overdue"], "the warning", 30)
        (reason,) = cluster.health()["reasons"]
        assert "are not saved" in reason["text"]
        assert "Connection refused" in reason["text"]

        server.start()

        flush(home)
        home.done("health")
        assert home.document("snapshot", "status", "latest")["revision"] == cluster.kv.revision()


@pytest.mark.long
@pytest.mark.parametrize("engine", ENGINES)
def test_recording_survives_each_member_and_large_revisions(home, engine):
    home.done("up", "--ports", "auto", *ENGINES[engine], *SCHEDULE, "backups")
    cluster = Cluster("default")
    flush(home)
    for name in ("n1", "n2", "n3"):
        for fault, remedy in (("kill", "start"), ("pause", "resume")):
            home.done(fault, name)
            home.done("kv", "put", f"{fault}/{name}", "v", "--timeout", "20s")
            flush(home)
            home.done(remedy, name)
            home.done("wait", "healthy")
    with client_of(home) as client:
        for number in range(40):
            keys = (b"large/%d/%d" % (number, each) + bytes(2000) for each in range(100))
            puts = [rpc.RequestOp(request_put=rpc.PutRequest(key=key)) for key in keys]
            client.txn(rpc.TxnRequest(success=puts))
        cluster.kv.delete(prefix="large/1")
        state = everything(client)
    flush(home)
    assert not events(home, "backup.gap")

    home.done("snapshot", "restore", "latest", "--yes")

    with client_of(home) as client:
        assert everything(client) == state


@pytest.mark.long
def test_deleted_directory_gets_a_new_snapshot(home, tmp_path):
    home.done(*up(), *SCHEDULE, "backups")
    cluster = Cluster("default")
    cluster.kv.put("a", "1")
    flush(home)

    for write in (lambda: None, lambda: cluster.kv.put("b", "2")):
        shutil.rmtree(tmp_path / "backups")
        write()

        until(lambda: any((tmp_path / "backups").glob("*.db.gz")), "a new snapshot", 30)
        flush(home)
        assert home.document("snapshot", "status", "latest")["revision"] == cluster.kv.revision()


@pytest.mark.long
def test_two_machines_in_one_directory_are_told_apart(home, other_host, tmp_path):
    shared = str(tmp_path / "backups")
    for each in (home, other_host):
        each.done(*up(), *SCHEDULE, shared)
        flush(each)
    for each, key in ((other_host, "theirs"), (home, "ours"), (home, "too")):
        each.done("kv", "put", key, "v")
    for each in (home, other_host):
        flush(each)
    recording, _ = tmp_path.glob("backups/changes/*")
    (recording / "notes").write_text("by hand")

    assert [each["keys"] for each in home.document("snapshot", "verify")["started"]] == [2]
    both = home.document("snapshot", "verify", shared)
    assert (len(both["started"]), "notes" in both["warnings"][0]) == (2, True)
    refused = home("snapshot", "status", shared)
    assert (refused.returncode, refused.stderr.count("--history")) == (2, 2)


@pytest.mark.long
def test_service_gets_only_its_own_credentials(home, tmp_path):
    command = 'echo "secret ${AWS_SECRET_ACCESS_KEY:-none}"; sleep 600'

    def secrets(name, count):
        def read():
            found = re.findall(r"secret (\w+)$", home.done("logs", name), re.MULTILINE)
            return len(found) == count and found

        return until(read, "the service's line")

    with running_s3(tmp_path / "s3") as server:
        home.environment |= server.environment
        home.done(*up(), *SCHEDULE, f"s3://{BUCKET}/prod")
        home.done("service", "add", "plain", "--run", command)
        home.done("service", "add", "given", "--run", command, "--env", "AWS_SECRET_ACCESS_KEY=own")
        assert (secrets("plain", 1), secrets("given", 1)) == (["none"], ["own"])
        home.done("down")
        home.done("up")

        assert (secrets("plain", 2), secrets("given", 2)) == (["none"] * 2, ["own"] * 2)
        home.done("down")
