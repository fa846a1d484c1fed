"""A cluster whose bucket lacks a right, archives old objects, and locks others."""

import pytest

from conclave import Cluster
from conclave.cluster.model.errors import BadRequest
from tests.support.home import at_home
from tests.support.polling import until
from tests.support.s3_imitation import imitated_s3
from tests.support.s3_server import BUCKET

pytestmark = pytest.mark.e2e
URL = f"s3://{BUCKET}/prod"
UP = "up", "-n", "1", "--ports", "auto"
SCHEDULE = "--backup-every", "1s", "--backup-lag", "200ms", "--backup-keep", "2", "--backup-to", URL


@pytest.fixture
def s3(monkeypatch):
    with imitated_s3() as server:
        for name, value in server.environment.items():
            monkeypatch.setenv(name, value)
        yield server


@pytest.fixture
def home(tmp_path, s3):
    with at_home(tmp_path) as made:
        made.environment |= s3.environment
        yield made


def backups(cluster):
    return cluster.client.status()["backups"]


def put_and_await_snapshot(cluster, value):
    cluster.kv.put("key", value)

    def has_it():
        return (backups(cluster)["newest"] or {}).get("revision") == int(value) + 1

    until(has_it, "a snapshot")


def test_each_way_to_begin_a_schedule_names_the_missing_right(home, s3):
    s3.deny("GetObject")

    refused = home(*UP, *SCHEDULE)
    with pytest.raises(BadRequest, match="s3:GetObject"):
        Cluster.up(nodes=1, backup_every_ms=1_000, backup_to=URL)
    assert (refused.returncode, "s3:GetObject" in refused.stderr) == (2, True)
    assert home("status").returncode == 3
    home.done(*UP)
    endpoint = home.client().status()["endpoints"][0]

    assert "s3:GetObject" in home("connect", "other", "--endpoints", endpoint, *SCHEDULE).stderr
    with pytest.raises(BadRequest, match="s3:GetObject"):
        Cluster("default").reconfigure(backup_every_ms=1_000, backup_to=URL)
    s3.denied = [("DeleteObject", "*")]
    [warning] = home.document("up", "--rolling", *SCHEDULE)["warnings"]
    assert "s3:DeleteObject" in warning
    home.done("down")
    s3.deny("PutObject")
    assert "s3:PutObject" in home.document("up")["warnings"][0]


def test_backups_go_on_beside_archived_and_locked_objects(home, s3):
    home.done(*UP, *SCHEDULE)
    cluster = Cluster("default")
    put_and_await_snapshot(cluster, "1")
    s3.archived |= (archived := set(s3.objects()))
    put_and_await_snapshot(cluster, "2")
    s3.locked.add(locked := backups(cluster)["newest"]["path"].removeprefix(f"s3://{BUCKET}/"))
    for value in "34":
        put_and_await_snapshot(cluster, value)

    strict = home("health", "--strict")
    assert (strict.returncode, locked in strict.stdout) == (5, True)
    s3.locked.clear()
    until(lambda: backups(cluster)["undeleted"] is None, "the deletion")
    verified = home("snapshot", "verify")
    assert (verified.returncode, "cannot be read" in verified.stdout) == (12, True)
    assert "intact" not in verified.stdout + home.done("snapshot", "ls")
    home.done("health", "--strict")
    assert {each for each in archived if each.endswith(".db.gz")} <= s3.objects().keys()
    home.done("down", "--wipe", "--yes")
    home.done(*UP, "--from-snapshot", URL)
    assert Cluster("default").kv.get("key") == b"4"
