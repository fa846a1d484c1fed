"""A real etcd is upgraded by one minor release at a time, connected or as a local copy."""

import time

import pytest

from tests.support.etcd_choice import built
from tests.support.loopback_etcd import LoopbackEtcd, new_home

pytestmark = [pytest.mark.e2e, pytest.mark.long]
home = pytest.fixture(new_home)
RESTART = "restart", "all", "--rolling"


def releases(home, name):
    return sorted(each["version"][:3] for each in home.client(name).status()["nodes"])


def install(etcd, minor):
    for name in etcd.names:
        etcd.install(name, built(minor))


def test_connected_cluster_is_upgraded_by_a_rolling_restart(tmp_path, home):
    with LoopbackEtcd(tmp_path / "etcd", program=built("3.5")) as etcd:
        etcd.put(20)
        keys, pids = etcd.keys("a"), [*map(etcd.pid, etcd.names)]
        etcd.connect(home)

        install(etcd, "3.7")
        for words in (RESTART, ("replace", "a", "--yes")):
            assert "cannot skip a minor release" in home(*words).stderr
        assert [*map(etcd.pid, etcd.names)] == pids

        for minor in ("3.6", "3.7"):
            install(etcd, minor)
            home.done(*RESTART)
            assert releases(home, "prod") == [minor] * 3

        install(etcd, "3.6")
        assert "an older release cannot open its data" in home(*RESTART).stderr
        assert all(etcd.keys(name) == keys for name in etcd.names)


def test_skipped_release_without_a_version_command_ends_after_one_member(tmp_path, home):
    with LoopbackEtcd(tmp_path / "etcd", program=built("3.5")) as etcd:
        etcd.connect(home, changes={name: {"version": None} for name in etcd.names})
        pids = {*map(etcd.pid, etcd.names)}
        install(etcd, "3.7")

        failed = home(*RESTART)

        assert "now runs etcd 3.7" in failed.stderr
        assert len(pids & {*map(etcd.pid, etcd.names)}) == 2


def test_local_copy_is_upgraded_by_up_rolling(home):
    def up(minor, *options):
        return home("up", "--engine", "etcd", "--ports", "auto", "--etcd", built(minor), *options)

    assert up("3.5").returncode == 0
    home.done("kv", "put", "key", "value")

    assert "cannot skip a minor release" in up("3.7", "--rolling").stderr
    assert releases(home, "default") == ["3.5"] * 3
    for minor in ("3.6", "3.7"):
        done = up(minor, "--rolling")
        assert done.returncode == 0, done.stderr
        assert releases(home, "default") == [minor] * 3

    assert "an older release cannot open its data" in up("3.6", "--rolling").stderr
    assert "value" in home.done("kv", "get", "key")


def test_stopped_copy_skips_no_release_and_goes_not_back(home):
    def up(minor, *options):
        return home("up", "1", "--engine=etcd", "--ports=auto", "--etcd", built(minor), *options)

    assert up("3.5").returncode == 0
    home.done("kv", "put", "key", "value")
    home.done("snapshot", "save", "old.db")
    home.done("down")

    assert "cannot skip a minor release" in up("3.7").stderr
    assert up("3.6").returncode == 0
    time.sleep(5)  # until the leader has raised the cluster version
    home.done("down")
    assert "an older release cannot open its data" in up("3.5").stderr
    assert up("3.6").returncode == 0

    home.done("down", "--wipe", "--yes")
    done = up("3.7", "--from-snapshot", "old.db")
    assert "value" in home.done("kv", "get", "key"), done.stderr


def test_snapshot_of_a_newer_release_is_refused(tmp_path, home):
    with LoopbackEtcd(tmp_path / "new", 1, program=built("3.7")) as new:
        home.done("snapshot", "save", str(tmp_path / "new.db"), "--endpoints", new.endpoint("a"))
    with LoopbackEtcd(tmp_path / "old", program=built("3.5")) as etcd:
        etcd.connect(home)

        refused = home("snapshot", "restore", str(tmp_path / "new.db"), "--yes")

        assert "which etcd 3.5 cannot read" in refused.stderr
