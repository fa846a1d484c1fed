"""`conclave repair` and `--auto-repair`. `tests/sequences/repairs` draws further faults."""

import os
import shutil
import signal
import time
from contextlib import ExitStack
from pathlib import Path

import pytest

from conclave import Cluster
from conclave.cluster.repair.ledger import EARLY_RETRY_S
from conclave.cluster.repair.unattended import TURN_S, WAIT_S
from conclave.node.client.etcd_client import CallFailed, EtcdClient
from conclave.node.proto import rpc
from conclave.tools.drill.run.cluster import lock_cluster
from tests.e2e.conftest import ENGINES
from tests.sequences.blind.clients import running
from tests.support.etcd_choice import chosen_etcd
from tests.support.home import at_home
from tests.support.loopback_etcd import LoopbackEtcd
from tests.support.polling import until
from tests.support.s3_imitation import imitated_s3
from tests.support.s3_server import BUCKET, running_s3

pytestmark = pytest.mark.e2e
LONG = pytest.mark.long
QUOTA = "--quota-backend-bytes=4MiB"
UNTOUCHED_S = WAIT_S + 2 * TURN_S
"""A repair would have begun within this time."""


@pytest.fixture
def home(tmp_path):
    (tmp_path / "home").mkdir()
    with at_home(tmp_path / "home") as made:
        yield made


def up(home, *options):
    home.done("up", "--ports=auto", *options)
    return home.client()


def crash(client, name):
    os.kill(client.node(name)["pid"], signal.SIGKILL)
    client.wait(f"node {name}=exited")


def fill(client, keys_count):
    with EtcdClient(client.status()["endpoints"]) as etcd, pytest.raises(CallFailed, match="space"):  # noqa: PT012
        for number in range(1_000):
            etcd.put(rpc.PutRequest(key=b"/k%d" % (number % keys_count), value=os.urandom(50_000)))
    until(lambda: "refusal" in client.health(), "the alarm")


def events(client, kind="repair."):
    return [each for each in client.events() if each["type"].startswith(kind)]


def test_each_step_is_shown_before_it_is_performed(home):
    client = up(home)
    home.done("kv", "put", "a", "1")
    crash(client, "n2")
    (Path(client.status()["directory"]) / "n2/db/CURRENT").write_text("damaged")

    planned, unasked = home("repair", "--dry-run"), home("repair")
    assert (planned.returncode, unasked.returncode, events(client)) == (5, 2, [])
    assert "try: conclave start n2 -c default\n" in home("health").stdout
    assert "command: conclave start n2 -c default\n" in planned.stdout

    only_start = client.repair(steps=["start n2"])
    assert [(e["id"], bool(e["error"])) for e in only_start["performed"]] == [("start n2", True)]
    assert [each["id"] for each in only_start["steps"]] == ["replace n2"]
    replace = "conclave replace n2 -c default"
    assert client.node("n2")["hint"] == only_start["steps"][0]["hint"] == replace

    assert "done: replace n2" in home.done("repair", "--yes")
    assert home.done("kv", "get", "a").split() == ["a", "1"]
    assert "CURRENT" in events(client, "repair.started")[-1]["evidence"]


def test_hints_for_a_lost_disk_bring_the_quorum_back_first(home):
    up(home)
    home.done("kill", "n2")
    steps = "conclave start n2 -c default, then conclave replace n3 -c default"

    assert home.document("kill", "n3", "--lose-disk")["lost_disks"]["next"] == steps
    assert f"try: {steps}\n" in home("health").stdout
    home.done("start", "n2")
    home.done("replace", "n3")


def test_lost_quorum_is_left_to_a_person(home):
    client = up(home)
    home.done("kill", "n1", "n2", "--lose-disk")

    result = home("repair", "--yes")

    assert (result.returncode, events(client)) == (6, [])
    assert result.stdout.count("needs a person") == 1
    assert (
        "try: conclave recover -c default\n  gives up: the writes that reached only n1 and n2"
        in result.stdout
    )


@pytest.mark.parametrize("engine", ["conclave", pytest.param("etcd", marks=LONG)])
def test_history_is_saved_before_it_is_compacted(home, engine):
    fill(up(home, QUOTA, *ENGINES[engine]), keys_count=2)

    result = Cluster().repair()

    (step,) = result["performed"]
    assert (step["id"], step["error"], result["health"]["state"]) == ("compact", "", "healthy")
    assert home.document("snapshot", "status", step["snapshot"])["revision"] > 20
    home.done("kv", "put", "a", "1")


@LONG
def test_snapshot_before_a_compaction_is_a_scheduled_backup(home, tmp_path):
    client = up(home, QUOTA, "--backup-every=1h", f"--backup-to={tmp_path / 'backups'}")
    fill(client, keys_count=2)

    (step,) = client.repair()["performed"]

    assert (step["error"], Path(step["snapshot"]).parent) == ("", tmp_path / "backups")
    assert not (Path(client.status()["directory"]) / "snapshots").exists()


@LONG
@pytest.mark.parametrize("has_schedule", [False, True])
def test_compaction_loses_no_revision_of_a_busy_cluster(home, tmp_path, has_schedule):
    schedule = ["--backup-every=1s", "--backup-keep=1", f"--backup-to={tmp_path / 'backups'}"]
    client = up(home, "1", QUOTA, *ENGINES["etcd"], *(schedule if has_schedule else ()))
    with EtcdClient(client.status()["endpoints"]) as etcd:

        def count(stop):
            while not stop.wait(0.005):
                etcd.put(rpc.PutRequest(key=b"counter"))

        for _ in range(34):
            etcd.put(rpc.PutRequest(key=b"big", value=os.urandom(100_000)))
        with running([count]):
            until(lambda: "quota-near" in str(client.health()["warnings"]), "the warning")
            (step,) = client.repair()["performed"]
            time.sleep(3)  # further backups

    saved = home.document("snapshot", "status", step["snapshot"])["revision"]
    home.done("kv", "get", "counter", f"--rev={saved}")
    assert "1 changed" in home.done("kv", "restore", "big", "--rev=2", "--yes")


@LONG
@pytest.mark.parametrize("destination", ["directory", "silent S3", "slow S3"])
def test_snapshot_stays_on_this_machine_while_the_destination_is_away(home, tmp_path, destination):
    identity = pytest.importorskip("pyrage").x25519.Identity.generate()
    (key := tmp_path / "key.txt").write_text(str(identity))
    schedule = ["--backup-every=1h", f"--backup-encrypt-to={identity.to_public()}"]
    with ExitStack() as stack:
        if destination == "directory":
            client = up(home, "1", QUOTA, *schedule, f"--backup-to={tmp_path / 'backups'}")
            client.wait("event backup.saved")
            (tmp_path / "backups").rename(tmp_path / "away")
            (tmp_path / "backups").touch()
        else:
            is_slow = destination == "slow S3"
            server = stack.enter_context(imitated_s3() if is_slow else running_s3(tmp_path / "s3"))
            home.environment |= server.environment
            client = up(home, "1", QUOTA, *schedule, f"--backup-to=s3://{BUCKET}/backups")
            client.wait("event backup.saved")
            if is_slow:
                server.bytes_per_s = 32_000
            else:
                stack.enter_context(server.paused())
        home.done("kv", "put", "password", "a secret value")
        fill(client, keys_count=2)

        (step,) = client.repair()["performed"]

        assert (step["error"], step["ms"] < 20_000) == ("", True)
        home.done("kv", "put", "password", "wrong")
        (file,) = (Path(client.status()["directory"]) / "snapshots").iterdir()
        assert b"a secret value" not in file.read_bytes()
        assert "--identity" in home("kv", "restore", "password", "--rev=2", "--yes").stderr
        home.done("kv", "restore", "password", "--rev=2", f"--identity={key}", "--yes")
    assert "a secret value" in home.done("kv", "get", "password")


@LONG
@pytest.mark.timeout(200)
def test_compaction_that_was_given_up_resumes_when_the_destination_is_back(home, tmp_path):
    backups = tmp_path / "backups"
    client = up(home, "1", QUOTA, "--auto-repair", "--backup-every=5s", f"--backup-to={backups}")
    client.wait("event backup.saved")
    backups.rename(tmp_path / "away")
    backups.touch()
    (Path(client.status()["directory"]) / "snapshots").touch()
    fill(client, keys_count=2)
    until(lambda: events(client, "repair.abandoned"), "the alert", 120)
    time.sleep(EARLY_RETRY_S + UNTOUCHED_S)
    assert len(events(client, "repair.started")) == 3
    assert "no snapshot was saved" in home("health").stdout

    backups.unlink()
    (tmp_path / "away").rename(backups)

    client.wait("healthy", timeout_ms=40_000)


@LONG
@pytest.mark.parametrize("by", ["supervisor", "command"])
def test_crashed_member_is_started_during_a_replacement(home, by):
    client = up(home, "--leader=n1", *(["--auto-repair"] if by == "supervisor" else []))
    leader, old_id = client.node("n1")["pid"], client.node("n2")["id"]
    home.done("kill", "n2", "--lose-disk")
    with home.start(*(["replace", "n2"] if by == "supervisor" else ["repair", "--yes"])) as command:
        while {e["name"]: e["id"] for e in client.status()["nodes"]}.get("n2", old_id) == old_id:
            assert command.poll() is None
        os.kill(leader, signal.SIGKILL)

        until(lambda: any(e["node"] == "n1" for e in events(client, "repair.finished")), "n1", 15)
        command.communicate()

    client.wait("healthy", timeout_ms=15_000)
    assert [e["by"] for e in events(client, "repair.started") if e["action"] == "start"] == [by]


@LONG
@pytest.mark.timeout(200)
def test_member_that_a_rolling_restart_has_stopped_is_left_to_it(home, tmp_path):
    with LoopbackEtcd(tmp_path / "etcd", program=chosen_etcd().path) as etcd:
        slowly = {"stop": f"{etcd.service('a')} stop; sleep 8"}
        etcd.connect(home, changes={"a": slowly})
        client = home.client("prod")
        with home.start("restart", "a", "--rolling") as command:
            until(lambda: client.node("a")["state"] == "exited", "the stop")

            step = client.repair(dry_run=True)["steps"][0]
            command.communicate()

        assert (command.returncode, step["obstacle"]) == (0, "a running command has stopped it")


@LONG
def test_present_keys_that_fill_the_quota_stay(home):
    client = up(home, QUOTA)
    fill(client, keys_count=1_000)

    result = home("repair", "--yes")

    assert (result.returncode, events(client)) == (5, [])
    hint = result.stdout.partition("try: ")[2].partition(";")[0]
    assert home.shell(hint).returncode == 0
    home.done("repair")


@LONG
@pytest.mark.parametrize("leader", ["n1", "n2"])
def test_corrupt_alarm_of_a_real_etcd_ends_after_the_replacement(home, leader):
    client = up(home, *ENGINES["etcd"])
    home.done("transfer", leader)
    member = int(client.node("n2")["id"], 16)
    with EtcdClient(client.status()["endpoints"]) as etcd:
        request = rpc.AlarmRequest(action="ACTIVATE", memberID=member, alarm="CORRUPT")
        etcd._write("Maintenance/Alarm", request.SerializeToString())
    until(lambda: "refusal" in client.health(), "the alarm")

    result = client.repair()

    assert [(e["id"], e["error"]) for e in result["performed"]] == [
        ("replace n2", ""),
        ("disarm", ""),
    ], str(result["steps"])
    home.done("kv", "put", "a", "1")


def test_supervisor_repairs_only_what_no_one_has_intended(home):
    client = up(home, "5", "--auto-repair")
    client.kill(["n4"])
    home.done("repair", "--pause")
    with lock_cluster(client):
        home.done("repair", "--resume")
        crash(client, "n5")
        time.sleep(UNTOUCHED_S)
        assert events(client, "repair.started") == []

    client.wait("node n5=running")

    assert [(e["node"], e["by"]) for e in events(client, "repair.started")] == [
        ("n5", "supervisor")
    ]
    assert client.node("n4")["state"] == "exited"


@LONG
def test_pause_outlasts_the_supervisor(home):
    client = up(home, "--auto-repair")
    home.done("repair", "--pause")
    home.done("down")
    home.done("up")
    crash(client, "n2")
    time.sleep(UNTOUCHED_S)
    assert "automatic repairs are paused" in home("health").stdout
    assert client.node("n2")["state"] == "exited"

    home.done("repair", "--pause", "--for=1s")

    client.wait("healthy")


@LONG
@pytest.mark.timeout(400)
def test_supervisor_gives_up_and_keeps_a_store_that_is_not_the_cause(home, tmp_path):
    shutil.copy(chosen_etcd().path, program := tmp_path / "etcd")
    client = up(home, *ENGINES["etcd"], f"--etcd={program}", "--auto-repair")
    node = client.node("n2")
    program.rename(working := tmp_path / "working")
    shutil.copy("/bin/false", program)
    crash(client, "n2")

    client.wait("event repair.abandoned", timeout_ms=300_000)

    assert [each["action"] for each in events(client, "repair.started")] == ["start"] * 5
    assert 'conclave_health_warning{code="repair-abandoned",member="n2"} 1' in client.metrics()

    working.replace(program)
    home.done("repair", "--resume")
    client.wait("healthy")
    assert client.node("n2")["id"] == node["id"]


def test_connected_cluster_is_repaired_only_with_the_permission(home, tmp_path):
    with LoopbackEtcd(tmp_path / "etcd", program=chosen_etcd().path) as etcd:
        etcd.put(20)
        keys, target = etcd.keys("a"), f"--target={etcd.target_file()}"
        assert "--allow-maintenance" in home("connect", "prod", target, "--auto-repair").stderr
        home.done("connect", "prod", target)
        etcd.lose_disk("a")
        etcd.run("b", "kill")
        assert "--allow-maintenance" in home("repair", "--yes", "-c", "prod").stdout
        home.done("connect", "prod", "--allow-maintenance")

        result = home.document("repair", "--yes", "-c", "prod")

        assert [each["id"] for each in result["performed"]] == ["start b", "replace a"]
        assert (result["health"]["state"], etcd.keys("a")) == ("healthy", keys)

        etcd.lose_disk("a", "b")
        time.sleep(3)  # the survivor gives up the leadership
        steps = home.client("prod").repair(dry_run=True)["steps"]
        assert [each["action"] for each in steps] == ["recover"]
