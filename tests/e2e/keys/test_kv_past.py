"""`kv get --at` and `--from`, and the search of a namespace's deletion in the backups."""

import json
import time
from base64 import b64decode

import pytest

from conclave import Cluster
from conclave.node.proto import rpc
from conclave.tools.cli.framework.exit import Exit
from tests.e2e.conftest import ENGINES
from tests.e2e.keys.test_kv_restore import recorded_time
from tests.support.polling import until
from tests.support.recovery import client_of, conclave, document
from tests.support.stored_objects import built_in, namespace

pytestmark = pytest.mark.e2e
SHOP, PRICES = namespace("shop"), built_in("ConfigMap", "shop", "prices")


def write(cluster, *pairs):
    """A value of None deletes the key."""
    with client_of(cluster) as client:
        for key, value in pairs:
            if value is None:
                answer = client.delete_range(rpc.DeleteRangeRequest(key=key))
            else:
                answer = client.put(rpc.PutRequest(key=key, value=value))
    return answer.header.revision


def api_of(home, name, monkeypatch):
    for variable in "XDG_RUNTIME_DIR", "XDG_DATA_HOME":
        monkeypatch.setenv(variable, home.environment[variable])
    return Cluster(name)


def lose_shop(cluster):
    good = write(cluster, SHOP, PRICES, (b"other", b"1"))
    write(cluster, namespace("shop", deleting=True), (PRICES[0], None), (SHOP[0], None))
    return good


def test_keys_are_read_from_the_history_the_backups_and_a_file(fresh, tmp_path, monkeypatch):
    cluster = fresh(1, "--backup-every", "1h", "--backup-to", str(tmp_path / "backups"))
    until(lambda: cluster.client.call("snapshot.flush")["saved"], "the first backup")
    file, keys = str(tmp_path / "a.db"), ("kv", "get", "a/", "--prefix")
    revision = write(cluster, (b"a/2", b"x"), (b"a/1", b"z"), (b"a/3", b"y"), (b"b", b""))
    before = recorded_time(cluster.client, revision)
    cluster.client.snapshot_save(file)
    options = ("--sort-by", "VALUE", "--order", "DESCEND", "--limit", "1", "--min-mod-rev", "4")
    served = document(cluster, *keys, *options)
    write(cluster, (b"a/1", None), (b"a/2", b"new"))

    assert conclave(cluster, *keys, "--at", before).stdout == "a/1\nz\na/2\nx\na/3\ny\n"
    assert cluster.client.call("snapshot.flush")["saved"]
    cluster.client.call("compact")
    found = cluster.client.call("kv.get", key="a/", prefix=True, at=before, limit=1)
    assert (b64decode(found["kvs"][0]["value_base64"]), found["count"]) == (b"z", 3)
    assert (found["revision"], found["more"], bool(found["snapshot"])) == (revision, True, True)
    api = api_of(cluster.home, cluster.name, monkeypatch)
    assert api.past_keys("a/2", at=before) == {b"a/2": b"x"}

    cluster.down()
    read = document(cluster, *keys, *options, "--from", file)
    assert [read[name] for name in ("kvs", "count", "more")] == [served["kvs"], 3, served["more"]]
    assert conclave(cluster, *keys, "--from", "latest").stdout == "a/2\nnew\na/3\ny\n"
    assert conclave(cluster, *keys, "--from", file, "--rev", 99).returncode == Exit.USAGE


def test_hint_from_named_backups_names_the_same_cluster(fresh, tmp_path, monkeypatch):
    monkeypatch.setattr("tests.support.stored_objects.CREATED_S", int(time.time()))
    cluster = fresh(1, "--backup-every", "1h", "--backup-to", str(tmp_path / "backups"))
    for uid in "first", "second":
        write(cluster, namespace("shop", uid=uid), (SHOP[0], None))
    until(lambda: cluster.client.call("snapshot.flush")["saved"], "the backup")
    plan = ("kv", "restore", "-n", "shop", "--from", tmp_path / "backups", "--dry-run")
    endpoints = "--endpoints", cluster.status()["endpoints"][0]

    assert document(cluster, *plan)["warnings"][0].endswith(f"-c {cluster.name}")
    assert document(cluster, *plan, *endpoints)["warnings"][0].endswith(" ".join(endpoints))


def test_connected_cluster_gets_a_namespace_from_before_its_later_snapshots(
    fresh, tmp_path, monkeypatch
):
    external, backups = fresh(1, *ENGINES["etcd"]), str(tmp_path / "backups")
    schedule = ("--backup-every", "1s", "--backup-keep", "99", "--backup-to", backups)
    home, client = external.home, external.home.client("prod")

    def await_snapshot(revision):
        def is_saved():
            return any(e["revision"] >= revision for e in client.call("snapshot.list")["snapshots"])

        until(is_saved, f"a snapshot of revision {revision}")

    before_backups = write(external, namespace("old"))
    write(external, (namespace("old")[0], None), (b"other", b"0"))
    try:
        home.done(
            "connect",
            "prod",
            "--endpoints",
            external.endpoints[0],
            "--allow-maintenance",
            *schedule,
        )
        await_snapshot(1)
        good = lose_shop(external)
        for value in b"2", b"3":
            assert client.call("snapshot.flush")["saved"]
            revision = write(external, (b"other", value))
            external.client.call("compact")
            await_snapshot(revision)
        words = ("-c", "prod", "kv", "restore", "-n", "shop", "--dry-run", "--json")

        named = json.loads(home.done(*words, "--from", backups))
        report = api_of(home, "prod", monkeypatch).restore_keys(namespace="shop", kinds="ConfigMap")
        old = client.call("kv.restore", namespace="old", dry_run=True)

        assert old["source_revision"] == before_backups
        assert (named["source_revision"], named["created"]) == (good, 2)
        assert (report["source_revision"], report["created"], report["warnings"]) == (good, 2, [])
        assert conclave(external, "kv", "get", "other").stdout.split() == ["other", "3"]
        assert "kubectl delete namespace shop" in home.done("-c", "prod", "events", "--json")
    finally:
        home("rm", "prod", "--yes")
