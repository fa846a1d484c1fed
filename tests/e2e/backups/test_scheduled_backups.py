"""A real supervisor takes backups by itself, and they bring the data back."""

import gzip
import os
import shutil
import signal
from pathlib import Path

import pytest

from conclave import Cluster
from conclave.cluster.model.errors import NotRunning
from tests.e2e.conftest import ENGINES
from tests.support.home import at_home
from tests.support.polling import until
from tests.support.ports import free_block

pytestmark = pytest.mark.e2e
SCHEDULE = ("--backup-every", "1s", "--backup-keep", "2", "--backup-to", "backups")
with_each_engine = pytest.mark.parametrize("engine", ENGINES)


def up():
    return "up", "-n", "1", "--ports", str(free_block(3))


@pytest.fixture
def home(tmp_path):
    with at_home(tmp_path) as made:
        yield made


def backups_of(cluster):
    return cluster.status()["backups"]


def await_backup(cluster, keys):
    def newest():
        found = backups_of(cluster)["newest"]
        return found if found and found["keys"] == keys else None

    return until(newest, f"a backup with {keys} keys")


def await_confirmation(cluster):
    """Wait for a backup that begins after this call."""
    for _ in range(2):
        before = backups_of(cluster)["confirmed"]
        until(lambda before=before: backups_of(cluster)["confirmed"] != before, "a backup")


def kinds_of_events(home, *options):
    return home.done("events", "--type", "backup.*", *options)


def test_latest_brings_the_data_back_after_a_wipe(home, monkeypatch):
    monkeypatch.chdir(home.directory)
    home.done(*up(), *SCHEDULE)
    cluster = Cluster("default")
    for keys in (1, 2):
        cluster.kv.put(f"k{keys}", "v")
        newest = await_backup(cluster, keys)
    assert [each["keys"] for each in cluster.snapshots()] == [1, 2]
    assert "conclave_backup_overdue 0.0" in cluster.metrics()
    assert "revision 3, every 1s to" in home.done("status")
    assert "settings: backup every\n" in home("up", "--backup-every", "2h").stderr

    home.done("down", "--wipe", "--yes")
    creation = f"--from-snapshot {Path(newest['path']).parent}"
    assert creation in home.document("up", "--from-snapshot", "latest")["hint"]
    assert creation in home.document("snapshot", "restore", "latest")["hint"]
    home.done(*up(), *SCHEDULE)
    await_backup(cluster, 0)
    restored = cluster.restore_snapshot("latest")

    assert (restored["path"], cluster.kv.get("k2")) == (newest["path"], b"v")
    assert "before a restore, a recovery or a wipe" in restored["warnings"][0]
    assert len(home.document("snapshot", "ls")["snapshots"]) >= 3
    cluster.reconfigure(backup_to=Path("other"), backup_every_ms=3_600_000)
    assert f"every 1h to {Path.cwd() / 'other'}" in home.done("status")


@pytest.mark.long
@with_each_engine
def test_ordinary_changes_stay_in_one_history_and_a_restore_begins_another(home, engine):
    home.done("up", "--ports", "auto", *ENGINES[engine], *SCHEDULE)
    cluster = Cluster("default")
    cluster.kv.put("a", "v")
    first = shutil.copy(await_backup(cluster, 1)["path"], home.directory / "first.gz")
    for keys, command in enumerate(["compact", "replace n3", "restart all --rolling"], 2):
        home.done(*command.split())
        cluster.kv.put(f"k{keys}", "v")
        await_backup(cluster, keys)
    await_confirmation(cluster)
    assert [each["keys"] for each in cluster.snapshots()] == [3, 4]

    cluster.restore_snapshot(first)
    for keys in (2, 3, 4):
        cluster.kv.put(f"later{keys}", "v")
        await_backup(cluster, keys)

    rows = [(each["keys"], bool(each["kept"])) for each in cluster.snapshots()]
    assert rows == [(3, True), (4, True), (3, False), (4, False)]


@pytest.mark.long
def test_schedule_survives_a_killed_supervisor_and_a_loss_names_the_backup(home):
    home.done(*up(), *SCHEDULE)
    cluster = Cluster("default")
    cluster.kv.put("a", "v")
    newest = await_backup(cluster, 1)
    home.done("up", "--rolling", "--backup-every", "1h")
    os.kill(cluster.status()["supervisor"]["pid"], signal.SIGKILL)
    until(lambda: home("status").returncode == NotRunning.exit_code, "the supervisor's end")

    home.done("up")

    assert backups_of(cluster)["newest"] == newest
    assert backups_of(cluster)["age_ms"] > 0
    data = Path(cluster.status()["directory"])
    home.done("down")
    shutil.rmtree(data / "n1")
    plan = home.document("recover", "--dry-run")["plan"]
    assert plan["warnings"][0].endswith("old")
    assert home.shell(f"{plan['instead'][0]} --yes").returncode == 0
    assert cluster.kv.get("a") == b"v"


@pytest.mark.long
def test_failing_backups_become_overdue_and_recover(home):
    home.done(*up(), *SCHEDULE)
    cluster, directory = Cluster("default"), home.directory / "backups"
    await_backup(cluster, 0)
    directory.rename(away := home.directory / "away")
    directory.symlink_to("/dev/null")

    until(lambda: "backup.overdue" in kinds_of_events(home), "the event")

    assert "backup.failed" in kinds_of_events(home)
    assert "conclave_backup_failing 1.0" in cluster.metrics()
    health = cluster.health()
    assert (health["state"], health["reasons"][0]["code"]) == ("degraded", "backup-overdue")
    assert home("health").returncode == 5
    home.done("add")
    home.done("add")
    home.done("restart", "all", "--rolling")
    home.done("wait", "healthy")
    assert "OVERDUE" in home.done("status")
    directory.unlink()
    away.rename(directory)
    until(lambda: not backups_of(cluster)["overdue"], "a backup")
    assert backups_of(cluster)["error"] == ""


@pytest.mark.long
def test_etcd_with_users_is_backed_up_and_no_file_has_the_password(home):
    password = "not-in-any-file"
    home.done(*up(), "-c", "real", *ENGINES["etcd"], *SCHEDULE)
    real = Cluster("real")
    real.kv.put("a", "v")
    enable = f"etcdctl user add root:{password} && etcdctl auth enable"
    assert home.shell(f'eval "$(conclave env -c real)"; {enable}').returncode == 0
    home.environment["CONCLAVE_PASSWORD"] = password
    hint = until(lambda: backups_of(real)["hint"], "a failure")
    add = f"etcdctl --user root:{password} user add al:{password}"
    assert home.shell(f'eval "$(conclave env -c real)"; {add}').returncode == 0
    assert "role root" in home("snapshot", "ls", "--user", "al", "-c", "real").stderr
    assert home.shell(hint).returncode == 0
    await_confirmation(real)
    home.done("up", "-c", "real", "--rolling", "--backup-every", "0")

    endpoint = real.status()["endpoints"][0]
    weak = home.document("connect", "weak", "--endpoints", endpoint, "--user", "al", *SCHEDULE)
    assert "conclave connect weak --user root" in weak["warnings"][0]
    home.done("rm", "weak", "--yes")
    access = "--endpoints", endpoint, "--user", "root"
    assert home.document("connect", "prod", *access, *SCHEDULE)["warnings"] == []
    assert "conclave connect prod --backup-keep 5" in (
        home("up", "-c", "prod", "--rolling", "--backup-keep", "5").stderr
    )
    await_backup(prod := Cluster("prod"), 1)
    commit = real.status()["commit"]
    await_confirmation(prod)

    assert real.status()["commit"] == commit
    home.done("down", "-c", "prod")
    home.done("up", "-c", "prod")
    await_confirmation(prod)
    assert (len(prod.snapshots()), backups_of(prod)["failures"]) == (1, 0)
    home.done("rm", "prod", "--yes")
    assert "is intact" in home.done("snapshot", "status", "latest", "-c", "prod")
    for file in filter(Path.is_file, home.directory.rglob("*")):
        content = file.read_bytes()
        assert password.encode() not in (
            gzip.decompress(content) if file.suffix == ".gz" else content
        )
