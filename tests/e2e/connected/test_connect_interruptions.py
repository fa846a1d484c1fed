"""After the supervisor of a connected cluster is killed at any step, the same command completes."""

import os
import signal
import time

import pytest

from tests.support.connected import await_health
from tests.support.loopback_etcd import etcd_with_keys, new_home

pytestmark = pytest.mark.e2e
etcd = pytest.fixture(etcd_with_keys)
home = pytest.fixture(new_home)
HOOK = """[ "$1" = {action} ] && {condition} || exit 0
rm hook; kill -KILL {pid}; exit {code}
"""
LONG = pytest.mark.long


def kill_at(etcd, home, name, action, condition="true", *, acts=False):
    """Kill the supervisor from a command on a machine. `acts`: the command still runs."""
    pid = home.client("prod").status()["supervisor"]["pid"]
    text = HOOK.format(action=action, condition=condition, pid=pid, code=0 if acts else 1)
    (hook := etcd.folder / name / "hook").write_text(text)
    return hook


def recorded(home, file):
    return f"[ -e '{home.client('prod').status()['directory']}/saved/{file}' ]"


@pytest.mark.parametrize(
    "step",
    [
        pytest.param("recorded", marks=LONG),
        pytest.param("removed", marks=LONG),
        pytest.param("stopped", marks=LONG),
        pytest.param("added", marks=LONG),
        "sent",
        pytest.param("swapped", marks=LONG),
        pytest.param("started", marks=LONG),
        pytest.param("promoted", marks=LONG),
    ],
)
def test_replace_is_completed(etcd, home, step):
    keys, ids = etcd.keys("a"), etcd.member_ids()
    etcd.connect(home)
    etcd.run("a", "kill")
    points = {
        "removed": ("stop",),
        "stopped": ("check", f"{recorded(home, '.changes.json')}"),
        "sent": ("check", "[ -d data/member.new ]"),
        "swapped": ("start",),
        "started": ("start",),
    }
    hook = points.get(step) and kill_at(etcd, home, "a", *points[step], acts=step == "started")
    client = home.client("prod")
    status = client.status()
    with home.start("replace", "a", "--yes") as first:
        if not hook:
            await_step(client, status, step)
            os.kill(status["supervisor"]["pid"], signal.SIGKILL)
        first.communicate(timeout=60)
    assert first.returncode or step == "promoted"
    assert not (hook and hook.exists())

    home.done("replace", "a", "--yes")

    assert etcd.keys("a") == keys
    assert {name for name, each in etcd.member_ids().items() if each != ids[name]} == {"a"}
    if step != "promoted":  # then the first command may have been complete
        assert len([*etcd.data_dir("a").glob("set-aside/*")]) == 1
    await_health(home, "healthy")


@LONG
def test_repeated_replace_joins_the_one_that_goes_on(etcd, home):
    etcd.connect(home)
    (etcd.folder / "a" / "hook").write_text('[ "$1" != start ] || sleep 2')
    client = home.client("prod")
    with home.start("replace", "a", "--yes") as first:
        await_step(client, client.status(), "added")
        first.kill()

    assert client.replace(["a"])["done"] == ["a"]

    assert len([*etcd.data_dir("a").glob("set-aside/*")]) == 1


def await_step(client, status, step):
    if step == "recorded":
        path = f"{status['directory']}/saved/.changes.json"
        return wait_briefly(lambda: os.path.exists(path))
    return wait_briefly(lambda: any(e["type"] == f"member.{step}" for e in client.events()))


def wait_briefly(true):
    """A step lasts only milliseconds."""
    end_s = time.monotonic() + 60
    while not true():
        assert time.monotonic() < end_s
        time.sleep(0.001)


@LONG
@pytest.mark.parametrize("command", ["recover", "restore"])
@pytest.mark.parametrize(
    "step", ["stopping", "sending", "committed", "moving", "adopted", "starting"]
)
def test_replacement_of_all_stores_is_completed(etcd, home, tmp_path, command, step):
    keys, words = etcd.keys("c"), ["recover", "--yes"]
    etcd.connect(home)
    if command == "restore":
        words = ["snapshot", "restore", str(tmp_path / "old.db"), "--yes"]
        home.done("snapshot", "save", words[2])
        etcd.put(3, b"later")
    else:
        etcd.lose_disk("a", "b")
    saved = f"{home.client('prod').status()['directory']}/saved"

    def once_c_has(entry, seconds):
        return f"timeout {seconds} sh -c 'until [ -d ../c/data/{entry} ]; do sleep 0.01; done'"

    # No command of the target file runs during the transfers, so the hook leaves a process behind.
    # The swaps run on all machines at once, so each `check` of `a` waits for `c` to get ahead.
    pid = home.client("prod").status()["supervisor"]["pid"]
    later = f"({once_c_has('member.new', 20)}; kill -KILL {pid}) >/dev/null 2>&1 &"
    points = {
        "stopping": ("stop", "sleep 1"),
        "sending": (
            "check",
            f"ls '{saved}'/.scratch-*/intent.json && rm hook && {{ {later} false; }}",
        ),
        "committed": ("check", recorded(home, ".operation")),
        "moving": ("check", f"{recorded(home, '.operation')} && {once_c_has('set-aside', 2)}"),
        "adopted": ("start",),
        "starting": ("start", "sleep 2"),
    }
    hook = kill_at(etcd, home, "a", *points[step])
    assert home(*words).returncode
    assert not hook.exists()

    home.done(*words)

    assert all(etcd.keys(name) == keys for name in etcd.names)
    assert len([*etcd.data_dir("c").glob("set-aside/*")]) == 1
    assert not [*etcd.folder.glob("*/data/member.*")]
    await_health(home, "healthy")
