"""The gate on a connected cluster: machines that die during an operation, and a hidden flag.

`make operations-members` has each verb in each state of a member.
"""

from pathlib import Path

import pytest

from tests.support.connected import await_health
from tests.support.loopback_etcd import etcd_with_keys, new_home

pytestmark = [pytest.mark.e2e, pytest.mark.long]
etcd = pytest.fixture(etcd_with_keys)
home = pytest.fixture(new_home)
LOSES_CONTACT = '[ "$1" != stop ] || touch silent; [ ! -e silent ] || exit 255'


def lose_contact_at_the_stop(etcd, *names):
    for name in names:
        (etcd.folder / name / "hook").write_text(LOSES_CONTACT)


def test_restore_finishes_without_a_machine_and_repair_brings_it_back(etcd, home, tmp_path):
    keys = etcd.keys("a")
    etcd.connect(home)
    home.done("snapshot", "save", file := str(tmp_path / "old.db"))
    etcd.put(3, b"later")
    lose_contact_at_the_stop(etcd, "c")

    restored = home("snapshot", "restore", file, "--yes")

    assert (restored.returncode, etcd.keys("a")) == (0, keys)
    assert "c does not serve" in restored.stdout + restored.stderr
    (etcd.folder / "c/hook").unlink()
    etcd.run("c", "kill")
    home.done("repair", "--yes")
    assert etcd.keys("c") == keys


def test_restore_without_a_majority_of_machines_is_rolled_back(etcd, home, tmp_path):
    etcd.connect(home)
    home.done("snapshot", "save", file := str(tmp_path / "old.db"))
    etcd.put(3, b"later")
    keys = etcd.keys("a")
    lose_contact_at_the_stop(etcd, "b", "c")

    failed = home("snapshot", "restore", file, "--yes")

    assert "nothing was replaced" in failed.stderr
    await_health(home, "healthy")
    assert etcd.keys("a") == keys
    assert not (etcd.data_dir("a") / "member.new").exists()


def test_flag_that_a_script_hides_does_not_cost_the_cluster(etcd, home):
    keys, service = etcd.keys("a"), Path(etcd.service("c"))
    etcd.connect(home)
    service.write_text(service.read_text().replace(" >>log", " $(cat more) >>log"))
    (more := service.with_name("more")).write_text("--force-new-cluster")

    assert "so it was stopped" in home("restart", "c", "--rolling").stderr

    more.write_text("")
    assert "has formed alone" in home("start", "c", "--yes").stderr
    home.done("start", "a", "b", "--yes")
    home.done("replace", "c", "--yes")
    assert all(etcd.keys(name) == keys for name in etcd.names)
