"""`kv restore` with a supervisor: times, backups, users, and connected clusters."""

import json
import os
import signal
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from datetime import UTC, datetime

import pytest

from conclave import NotExact, progress
from conclave.cluster.keys.compaction import compact
from conclave.cluster.methods.data import Compact
from conclave.cluster.model.errors import BadRequest, Interrupted
from conclave.cluster.operations.access import Access
from conclave.node.client.etcd_client import ClientError
from conclave.node.proto import auth, rpc
from conclave.tools.cli.framework.exit import Exit
from tests.e2e.conftest import ENGINES
from tests.support.polling import until
from tests.support.recovery import (
    client_of,
    conclave,
    document,
    follow,
    keys,
    put,
    restore_keys,
    restore_snapshot,
)
from tests.support.terminal import Terminal

pytestmark = pytest.mark.e2e
each_engine = pytest.mark.parametrize("engine", ENGINES)
APP = ("app/", "--prefix")


def recorded_time(client, revision):
    """Wait until the supervisor has seen a revision, and return a time at which that was valid."""

    def seen():
        try:
            return client.call("kv.revision", at="0s")["revision"] == revision
        except NotExact:
            return False

    until(seen, f"revision {revision} in the record")
    return datetime.now(UTC).isoformat()


def put_many(cluster, count):
    with client_of(cluster) as client:
        for start in range(0, count, 100):
            puts = (rpc.PutRequest(key=b"app/%d" % n) for n in range(start, start + 100))
            request = rpc.TxnRequest(success=[rpc.RequestOp(request_put=each) for each in puts])
            revision = client.txn(request).header.revision
    return revision


def delete_app(cluster):
    with client_of(cluster) as client:
        client.delete_range(rpc.DeleteRangeRequest(key=b"app/", range_end=b"app0"))


@each_engine
@pytest.mark.first_in_ci
def test_time_is_known_after_a_restart_but_not_after_a_restore(fresh, engine, tmp_path):
    cluster = fresh(1, *ENGINES[engine])
    put(cluster, "app/a", "app/b")
    before = recorded_time(cluster.client, 3)
    cluster.client.snapshot_save(str(file := tmp_path / "s.db"))
    delete_app(cluster)
    put(cluster, "later")
    cluster.down()
    cluster.up(*ENGINES[engine])

    assert document(cluster, "kv", "restore", *APP, "--at", before, "--dry-run")["created"] == 2
    with pytest.raises(BadRequest, match="no such key"):
        restore_keys(cluster.client, "app/", at=before)
    restored = restore_keys(cluster.client, b"app/", prefix=True, at=before)

    assert keys(cluster) == {"app/a", "app/b", "later"}
    assert cluster.events(0, "keys.restored")[-1]["undo"] == restored["undo"]
    restore_snapshot(cluster.client, file)
    with pytest.raises(NotExact, match="is unknown"):
        restore_keys(cluster.client, "app/", prefix=True, at=before)


def test_command_line_restores_through_the_supervisor(fresh, tmp_path):
    cluster = fresh(1)
    put_many(cluster, 100)
    cluster.client.snapshot_save(str(file := tmp_path / "s.db"))
    delete_app(cluster)

    listed = conclave(cluster, "kv", "restore", *APP, "--rev", "2", "--dry-run", "-v").stdout
    follow(cluster, f"gzip < {file} | conclave kv restore app/ --prefix --from - --yes")

    assert listed.count("  create  app/") == len(keys(cluster)) == 100
    assert not list(cluster.data.glob("saved/.scratch-*"))
    follow(cluster, cluster.events(0, "keys.restored")[-1]["undo"] + " --yes")
    assert keys(cluster) == set()


def test_key_that_changes_during_the_prompt_stays(fresh):
    cluster = fresh(1)
    put(cluster, "app/a", "app/b")
    delete_app(cluster)
    terminal = Terminal("kv", "restore", *APP, "--rev", "3", environment=cluster.home.environment)
    try:
        terminal.read_until("[y/N]")
        document(cluster, "kv", "put", "app/b", "newer")
    finally:
        terminal.answer("y")
        screen, exit_code = terminal.read_screen(), terminal.close()

    assert (exit_code, keys(cluster)) == (Exit.PARTLY_DONE, {"app/a", "app/b"}), screen
    assert conclave(cluster, "kv", "get", "app/b", "--print-value-only").stdout == "newer\n"


def restore_until(cluster, end):
    """Call `end` with the command while it writes 10,000 keys, and return its error."""
    revision = put_many(cluster, 10_000)
    delete_app(cluster)
    cluster.client.slow(["n1"], fsync_ms=300)
    first = rpc.WatchCreateRequest(key=b"app/0", start_revision=revision + 2)
    restore = ("kv", "restore", *APP, "--rev", str(revision), "--yes", "--json")
    with cluster.home.start(*restore) as command:
        with client_of(cluster) as client, closing(client.watch(first)) as responses:
            next(each for each in responses if each.events)
        end(command)
        return json.loads(command.communicate(timeout=60)[1])


def test_restore_says_that_it_may_have_written_if_the_supervisor_is_killed(fresh):
    cluster = fresh(1)
    supervisor = cluster.client.ping()["pid"]

    error = restore_until(cluster, lambda _: os.kill(supervisor, signal.SIGKILL))

    assert "may have written some keys" in error["message"]


@pytest.mark.parametrize("end", ["interrupt", "down"])
def test_restore_that_is_stopped_reports_its_writes(fresh, end):
    cluster = fresh(1)
    ends = {
        "interrupt": lambda command: command.send_signal(signal.SIGINT),
        "down": lambda _: cluster.down(),
    }

    error = restore_until(cluster, ends[end])

    cluster.up()
    cluster.client.heal()
    written = error["data"]["created"]
    assert 0 < written == len(keys(cluster)) == 10_000 - error["data"]["remaining"] < 10_000
    recorded = conclave(cluster, "events", "--type", "keys.restored", "--json").stdout
    assert json.loads(recorded)["undo"] == error["data"]["undo"]
    follow(cluster, error["hint"].removeprefix("to complete it: ") + " --yes")
    assert len(keys(cluster)) == 10_000


@pytest.mark.long
def test_compaction_that_is_interrupted_does_not_deny_its_effect(fresh):
    cluster = fresh(1)
    for _ in range(10):
        revision = put_many(cluster, 10_000)

    def interrupt(_):
        raise KeyboardInterrupt

    with progress.listening(interrupt), pytest.raises(Interrupted) as caught:
        compact(Access(cluster.client.status(), cluster.client.token()["token"]), Compact())

    assert f"the compaction to revision {revision} may go on" in str(caught.value)


@pytest.mark.long
def test_time_is_unknown_after_a_restore_of_the_stopped_cluster(fresh, tmp_path):
    cluster = fresh(1)
    put(cluster, "app/a")
    before = recorded_time(cluster.client, 2)
    cluster.client.snapshot_save(str(file := tmp_path / "s.db"))
    cluster.down()
    document(cluster, "snapshot", "restore", file, "--bump-revision", "--yes")
    cluster.up()

    with pytest.raises(NotExact, match="is unknown"):
        cluster.client.call("kv.revision", at=before)
    document(cluster, "down", "--wipe", "--yes")
    assert not cluster.data.exists()


@pytest.mark.long
def test_compacted_revision_comes_from_the_backups_if_they_have_it(fresh, tmp_path):
    cluster = fresh(1)
    put(cluster, "app/a", "app/\N{SNOWMAN}", "other")
    cluster.client.compact()
    restore = ("-c", cluster.name, "kv", "restore", *APP, "--rev")
    assert "--from FILE" in cluster.home.document(*restore, "3")["hint"]
    cluster.client.reconfigure({"backup_every_ms": 3_600_000, "backup_to": str(tmp_path / "b")})
    until(lambda: cluster.client.snapshot_list()["snapshots"], "the first backup")
    delete_app(cluster)
    cluster.client.compact()

    error = cluster.home.document(*restore, "3")
    cluster.home.done(*restore, "4", "--yes")

    assert (error["socket_code"], error["cause"]) == ("not-exact", "no backup has it")
    assert keys(cluster) >= {"app/a", "app/\N{SNOWMAN}"}
    assert restore_keys(cluster.client, "other", snapshot="latest", dry_run=True)["snapshot"]


@each_engine
@pytest.mark.long
def test_hint_for_a_full_database_keeps_the_revision(fresh, engine, monkeypatch, tmp_path):
    monkeypatch.chdir(tmp_path)  # the hint saves a file
    cluster = fresh(1, *ENGINES[engine], "--quota-backend-bytes", "4MiB")
    put(cluster, "app/a", "app/b")
    delete_app(cluster)
    with client_of(cluster) as client, pytest.raises(ClientError, match="space exceeded"):  # noqa: PT012
        while True:
            client.put(rpc.PutRequest(key=b"large", value=bytes(200_000)))

    error = cluster.home.document("-c", cluster.name, "kv", "restore", *APP, "--rev", "3", "--yes")
    follow(cluster, f"{error['hint']} --yes")

    assert keys(cluster) == {"app/a", "app/b", "large"}


@each_engine
@pytest.mark.long
def test_user_of_one_prefix_restores_it_over_tls(fresh, engine):
    cluster = fresh(1, *ENGINES[engine], "--tls")
    put(cluster, "app/a", "app/b")
    delete_app(cluster)
    permission = auth.Permission(permType=auth.Permission.READWRITE, key=b"app/", range_end=b"app0")
    with client_of(cluster) as client:
        for name in ("root", "app"):
            client.change_auth("RoleAdd", rpc.AuthRoleAddRequest(name=name))
            client.change_auth("UserAdd", rpc.AuthUserAddRequest(name=name, password="secret"))
            client.change_auth("UserGrantRole", rpc.AuthUserGrantRoleRequest(user=name, role=name))
        grant = rpc.AuthRoleGrantPermissionRequest(name="app", perm=permission)
        client.change_auth("RoleGrantPermission", grant)
        client.change_auth("AuthEnable", rpc.AuthEnableRequest())
    restore = ("kv", "restore", "--prefix", "--rev", "3", "--yes")

    if engine == "etcd":  # conclave's nodes know their supervisor
        assert "--user" in conclave(cluster, *restore, "app/").stderr
    assert "permission denied" in conclave(cluster, *restore, "", "--user", "app:secret").stderr
    done = document(cluster, *restore, "app/", "--user", "app:secret")

    assert done["created"] == 2
    assert done["undo"].endswith(f"-c {cluster.name} --user app")
    cluster.client.authenticate("root", "secret")
    restored = recorded_time(cluster.client, 5)  # etcd 3.7 now refuses its status to the supervisor
    assert restore_keys(cluster.client, "app/a", revision=1, delete_extras=True)["deleted"] == 1
    assert restore_keys(cluster.client, "app/a", at=restored)["created"] == 1


@pytest.mark.long
def test_connected_cluster_needs_the_permission_for_maintenance(fresh):
    external = fresh(1, *ENGINES["etcd"])
    home, connect = external.home, ("connect", "prod", "--endpoints", external.endpoints[0])
    put(external, "app/a")
    try:
        home.done(*connect)
        before = recorded_time(home.client("prod"), 2)
        delete_app(external)
        command = ("-c", "prod", "kv", "restore", *APP, "--at", before, "--yes")
        with pytest.raises(BadRequest, match="connected only for observation"):
            restore_keys(home.client("prod"), "app/a", revision=2)

        follow(external, home.document(*command)["hint"])

        assert home.document(*command)["created"] == 1
        assert restore_keys(home.client("prod"), "app/a", revision=1, delete_extras=True)["deleted"]
    finally:
        home("rm", "prod", "--yes")


@each_engine
@pytest.mark.long
def test_restore_goes_on_when_the_leader_is_killed(fresh, engine):
    cluster = fresh(3, *ENGINES[engine])
    revision = put_many(cluster, 20_000)
    delete_app(cluster)
    leader = cluster.pid(cluster.leader)
    first = rpc.WatchCreateRequest(key=b"app/0", start_revision=revision + 2)

    with ThreadPoolExecutor() as threads, client_of(cluster) as client:
        restore = threads.submit(
            restore_keys, cluster.client, "app/", prefix=True, revision=revision
        )
        with closing(client.watch(first)) as responses:
            next(each for each in responses if each.events)
        os.kill(leader, signal.SIGKILL)

    assert (restore.result()["created"], restore.result()["conflicts"]) == (20_000, 0)
    cluster.heal()
    assert len(keys(cluster)) == 20_000
