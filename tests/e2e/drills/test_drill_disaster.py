"""Nodes lose their disks, and drills measure the way back."""

import json
import shutil
from pathlib import Path

import pytest

from conclave.tools.cli.framework.exit import Exit
from tests.support.live_cluster import DEADLINE_S
from tests.support.recovery import BOTH_ENGINES, client_of, conclave, document, follow, keys, put

pytestmark = pytest.mark.e2e

LOAD = """
workload: {writers: 2, rate: 60/s, linearizable: 20/s, serializable: 10/s, timeout: 5s}
steady: {for: 250ms, operations_min: 1/s, patience: 1m}
"""
BAD_DAY = f"""{LOAD}
steps:
  - snapshot
  - kill: {{nodes: any-follower, lose_disk: true}}
  - replace: {{nodes: down, timeout: 2m}}
  - wait: converged
  - stop: any-follower
  - sleep: 500ms
  - kill: {{nodes: "!down", lose_disk: true}}
  - recover
  - restore
  - sleep: 1s
"""
SHOP = f"""{LOAD}
services:
  shop:
    run: sleep 600
    writes:
      put: conclave kv put {{id}} paid
      list: conclave kv get '' --prefix --keys-only
      every: 1s
      timeout: 20s
steps:
  - snapshot
  - exec: conclave kv get 0 a --count-only > COUNT
  - expect:
      command: test $(conclave kv get 0 a --count-only) -gt $(($(cat COUNT) + 2))
      timeout: 1m
  - restore
  - sleep: 1s
"""
LOCK = f"""{LOAD}
services:
  lock: {{run: sleep 600, leads: {{command: "true"}}}}
steps:
  - snapshot
  - restore
"""
SLOW = f"""{LOAD}
services:
  cache: {{run: sleep 600, probe: {{command: test ! -e FLAG}}}}
steps:
  - snapshot
  - restore
  - exec: touch FLAG; setsid -w sh -c '(sleep 4; rm FLAG) &' >/dev/null 2>&1
recovery: 1s
budget: {{downtime_max: 2m}}
"""
SCRIPT = """
from conclave import drill

@drill(workload={"rate": "20/s", "timeout": "5s"}, steady={"for": "250ms", "operations_min": "1/s"})
def careless(cluster, load):
    cluster.kill("majority", lose_disk=True)
    cluster.recover()
"""


def run_drill(cluster, path, text, *options):
    path.write_text(text)
    process = cluster.home.start("-c", cluster.name, "--json", "drill", "run", str(path), *options)
    out, err = process.communicate(timeout=5 * DEADLINE_S)
    assert out, err
    return json.loads(out)


def test_lost_disks_are_set_aside_and_the_hints_bring_the_data_back(fresh):
    cluster = fresh(3)
    cluster.client.stop(["n3"])
    cluster.client.wait("ready")
    put(cluster, "paid")

    for kills, repair in [(["n1", "n2"], "snapshot"), (["n3"], "replace"), (["n1,n2"], "snapshot")]:
        for nodes in kills:
            lost = document(cluster, "kill", nodes, "--lose-disk")["lost_disks"]

        assert lost["next"].split()[1] == repair
        assert all(Path(lost["set_aside"], node, "db").is_dir() for node in lost["nodes"])
        follow(cluster, lost["next"] + " --yes" * (repair != "replace"))
        assert keys(cluster) == {"paid"}


@pytest.mark.long
@BOTH_ENGINES
def test_recovery_names_the_lost_disks_that_have_more_writes(fresh, engine):
    cluster = fresh(3, engine)
    cluster.client.stop(["n3"])
    cluster.client.wait("ready")
    put(cluster, "paid")
    document(cluster, "kill", "n1", "--lose-disk")
    conclave(cluster, "start", "n1")
    restore = document(cluster, "kill", "n2", "--lose-disk")["lost_disks"]["next"]
    cluster.down()

    assert document(cluster, "recover", "--dry-run")["plan"]["warnings"][-1].endswith(restore)
    assert "rm -r" not in conclave(cluster, "doctor").stdout
    shutil.rmtree(cluster.data / "n3/db")
    assert document(cluster, "recover", "--dry-run")["plan"]["instead"] == [restore]
    follow(cluster, f"{restore} --yes")
    assert keys(cluster) == {"paid"}


def test_half_of_the_disks_have_no_write_that_the_others_lack(fresh):
    lost = document(fresh(2), "kill", "n1", "--lose-disk")["lost_disks"]

    assert lost["next"].split()[1] == "recover"


@pytest.mark.first_in_ci
@BOTH_ENGINES
def test_drill_measures_each_disaster(fresh, engine, tmp_path):
    report = run_drill(fresh(3, engine), tmp_path / "day.yaml", BAD_DAY, "--allow-data-loss")

    assert report["outcome"] == "passed", report["reasons"]
    found = report["disasters"]
    rows = [(len(each["disks"]), each["repair"]) for each in found]
    assert rows == [(1, "replace"), (2, "recover"), (0, "restore")]
    assert report["unexplained_elections"] == []
    assert found[0]["given_up"] == 0 < found[2]["given_up"]
    assert all(Path(place).is_dir() for each in found for place in each["set_aside"])


@pytest.mark.long
def test_leaders_are_watched_until_the_restored_leases_can_expire(fresh, tmp_path):
    cluster = fresh(1)
    with client_of(cluster) as client:
        client.lease_grant(15)

    report = run_drill(cluster, tmp_path / "lock.yaml", LOCK, "--allow-data-loss")

    assert report["duration_ms"] > report["injections"][-1]["ended_ms"] + 15_000


@pytest.mark.long
def test_service_may_use_the_budget_of_the_downtime(fresh, tmp_path):
    text = SLOW.replace("FLAG", str(tmp_path / "down"))

    report = run_drill(fresh(1), tmp_path / "slow.yaml", text, "--allow-data-loss")

    assert report["disasters"][0]["services"][0]["downtime_ms"] > 2_000, report["reasons"]


@pytest.mark.long
def test_recovery_in_python_is_a_step(fresh, tmp_path):
    report = run_drill(fresh(3), tmp_path / "careless.py", SCRIPT, "--allow-data-loss")

    assert report["outcome"] == "passed", report["reasons"]
    assert [each["repair"] for each in report["disasters"]] == ["recover"]


@pytest.mark.quiet
def test_running_cluster_keeps_its_data_without_consent(fresh, tmp_path):
    cluster = fresh(1)

    shop = run_drill(cluster, tmp_path / "shop.yaml", SHOP.replace("COUNT", str(tmp_path / "n")))
    script = run_drill(cluster, tmp_path / "careless.py", SCRIPT)
    beside = conclave(cluster, "run", "--drill", "restore-backup", "true")

    assert (shop["outcome"], shop["nodes"]) == ("passed", 3), shop["reasons"]
    assert shop["disasters"][0]["services"][0]["given_up"] > 0
    assert "--allow-data-loss" in script["reasons"][0]
    assert beside.returncode == Exit.USAGE
    assert not (cluster.data / "removed").exists()
