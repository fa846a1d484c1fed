"""`start` and `replace` on a connected cluster of real etcds."""

import shutil

import pytest

from conclave.cluster.host.places import read_json
from tests.support.connected import await_health
from tests.support.etcd_choice import chosen_etcd
from tests.support.loopback_etcd import LoopbackEtcd, etcd_with_keys, new_home
from tests.support.polling import until

pytestmark = pytest.mark.e2e
etcd = pytest.fixture(etcd_with_keys)
home = pytest.fixture(new_home)


def test_member_is_started_and_replaced_after_a_plan(etcd, home):
    keys, ids = etcd.keys("a"), etcd.member_ids()
    etcd.run("b", "kill")
    etcd.connect(home)

    refused = home("replace", "a", "--yes")
    assert "quorum would be lost" in refused.stderr
    assert "conclave start b" in refused.stderr
    unasked = home("start", "b")
    assert (unasked.returncode, etcd.pid("b")) == (2, 0)
    assert "etcd-service' start" in unasked.stdout
    home.done("start", "b", "--yes")
    assert etcd.keys("b") == keys

    etcd.lose_disk("a")
    refused = home("start", "a", "--yes")
    assert "the data of a is gone" in refused.stderr
    assert "conclave replace a" in refused.stderr
    assert "the data of a is gone" in home("restart", "all", "--rolling").stderr
    assert f"member remove {ids['a']:x}" in home.done("replace", "a", "--dry-run")
    assert (etcd.member_ids(), etcd.data_dir("a").exists()) == (ids, False)

    home.done("replace", "a", "--yes")

    assert etcd.keys("a") == keys
    assert {name for name, each in etcd.member_ids().items() if each != ids[name]} == {"a"}
    health = await_health(home, "healthy")
    assert [each["name"] for each in health["members"]] == ["a", "b", "c"]
    events = [each["type"] for each in home.client("prod").events() if each.get("node") == "a"]
    assert events.index("member.added") < events.index("member.promoted")


@pytest.mark.long
@pytest.mark.parametrize("kept", ["its data", "their data"])
def test_member_does_not_join_others_that_went_back_without_it(etcd, home, tmp_path, kept):
    old = etcd.keys("b")
    for name in "bc":
        etcd.run(name, "stop")
        shutil.copytree(etcd.data_dir(name), tmp_path / f"old-{name}")
        etcd.run(name, "start")
        etcd.await_service(name)
    etcd.put(5, b"later")
    keys = etcd.keys("a")
    etcd.connect(home)
    await_health(home, "healthy")
    (record,) = tmp_path.glob("**/history.json")
    until(lambda: read_json(record)["record"]["reached"]["revision"] > len(keys))
    for name in "abc":
        etcd.run(name, "stop")
    for name in "bc":
        shutil.rmtree(etcd.data_dir(name))
        (tmp_path / f"old-{name}").rename(etcd.data_dir(name))
    home.done("start", "b", "c", "--yes")
    until(lambda: "went back" in home("health").stdout)

    assert "would diverge" in home("start", "a", "--yes").stderr

    if kept == "their data":
        home.done("connect", "prod", "--accept-data-loss")
        assert "would diverge" in home("start", "a", "--yes").stderr
        home.done("replace", "a", "--yes")
        home.done("connect", "prod")  # the last one has found no process of that member
    else:
        for name in "bc":
            etcd.run(name, "stop")
            (etcd.data_dir(name) / "member").rename(etcd.data_dir(name) / "given-up")
        home.done("recover", "--yes")
    await_health(home, "healthy")
    assert [etcd.keys(each) for each in "abc"] == [old if kept == "their data" else keys] * 3
    home.done("restart", "a", "--rolling")


@pytest.mark.long
def test_damaged_store_fails_the_start_and_is_set_aside(etcd, home):
    keys = etcd.keys("a")
    etcd.connect(home)
    etcd.run("c", "kill")
    (database := etcd.data_dir("c") / "member/snap/db").write_bytes(b"damaged" * 9999)

    failed = home("start", "c", "--yes")
    assert "its log ends with" in failed.stderr
    assert "failed to open database" in failed.stderr
    home.client("prod").replace(["c"])
    home.done("down")

    assert etcd.keys("c") == keys
    (old,) = etcd.data_dir("c").glob("set-aside/replace-*/member/snap/db")
    assert old.read_bytes().startswith(b"damaged")
    assert not database.read_bytes().startswith(b"damaged")


@pytest.mark.long
def test_failed_start_says_that_the_log_is_cut_before_the_crash(etcd, home):
    stack = r"printf 'main.main()\n\t/src/main.go:31 +0x25\n'"
    etcd.connect(home, changes={"c": {"logs": stack, "start": "exit 0", "start_timeout": "1s"}})
    etcd.run("c", "kill")

    assert "let 'logs' print 600 lines" in home("start", "c", "--yes").stderr
    assert "conclave replace c" in home("restart", "c", "--rolling").stderr


@pytest.mark.long
def test_member_that_has_founded_its_own_cluster_is_replaced(etcd, home):
    keys = etcd.keys("a")
    etcd.connect(home)
    etcd.lose_disk("a")
    etcd.run("a", "start")
    etcd.await_service("a")
    assert etcd.keys("a") == {}

    home.done("replace", "a", "--yes")

    assert etcd.keys("a") == keys
    await_health(home, "healthy")


@pytest.mark.long
def test_running_members_are_replaced_one_after_the_other(etcd, home):
    keys, ids = etcd.keys("a"), etcd.member_ids()
    etcd.connect(home)
    shutil.rmtree(etcd.data_dir("b"))  # its process goes on with the open files

    home.done("replace", "all", "--yes")

    assert all(etcd.keys(name) == keys for name in etcd.names)
    assert not {*ids.values()} & {*etcd.member_ids().values()}
    home.done("restart", "a", "--rolling")


@pytest.mark.long
@pytest.mark.parametrize(
    ("key", "reason"),
    [
        ("other", "has the data of c"),
        ("empty", "does not have its data"),
        ("missing", "needs its 'data_dir'"),
        ("check", "finds no process"),
        ("away", "no response via ssh"),
    ],
)
def test_wrong_target_file_is_refused_before_any_change(etcd, home, tmp_path, key, reason):
    change = {
        "other": {"data_dir": str(etcd.data_dir("c"))},
        "empty": {"data_dir": str(tmp_path / "empty")},
        "missing": {"data_dir": None},
        "check": {"check": "false"},
        "away": {"via": "ssh -F /dev/null -o ProxyCommand=false b"},
    }[key]
    ids, pid = etcd.member_ids(), etcd.pid("b")
    etcd.connect(home, changes={"b": change})

    assert reason in home("replace", "b", "--yes").stderr
    assert (etcd.member_ids(), etcd.pid("b")) == (ids, pid)


@pytest.mark.long
def test_member_that_uses_another_directory_is_stopped_and_replaced_later(etcd, home, tmp_path):
    keys = etcd.keys("a")
    etcd.lose_disk("a")
    etcd.connect(home, changes={"a": {"data_dir": str(tmp_path / "mistyped")}})

    failed = home("replace", "a", "--yes")
    assert "mistyped, so it was stopped" in failed.stderr
    assert "'replace a' is unfinished" in failed.stderr
    assert not etcd.pid("a")
    etcd.connect(home)

    await_health(home, "healthy")
    assert etcd.keys("a") == keys


@pytest.mark.long
def test_change_waits_after_three_failed_starts(etcd, home):
    keys = etcd.keys("a")
    etcd.connect(home)
    etcd.lose_disk("b")
    (hook := etcd.folder / "b/hook").write_text('[ "$1" != start ] || { echo no power; exit 1; }')

    assert "its 'start' command has failed: no power" in home("replace", "b", "--yes").stderr
    until(lambda: "the new member is down" in home("health").stdout, "the third failure", 60)
    hook.unlink()
    home.done("replace", "b", "--yes")

    assert etcd.keys("b") == keys


@pytest.mark.long
def test_two_of_five_members_are_replaced_by_one_command(tmp_path, home):
    with LoopbackEtcd(tmp_path / "etcd", 5, program=chosen_etcd().path) as etcd:
        etcd.put(5)
        keys = etcd.keys("a")
        etcd.connect(home)
        etcd.lose_disk("a", "e")

        home.done("replace", "a", "e", "--yes")

        assert etcd.keys("a") == etcd.keys("e") == keys
        assert len(etcd.member_ids()) == 5
