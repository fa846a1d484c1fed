"""A wipe does not delete the only copy of writes that the scheduled backups lack."""

import os
import signal

import pytest

from conclave import Cluster
from conclave.cluster.backups.shortfall import known_shortfall
from conclave.cluster.directories.known_clusters import describe
from conclave.cluster.model.errors import Conflict
from tests.e2e.conftest import ENGINES
from tests.support.home import at_home
from tests.support.polling import until
from tests.support.ports import free_block

pytestmark = [pytest.mark.e2e, pytest.mark.long]
WIPE = "down", "--wipe", "--yes", "-c", "default"


@pytest.fixture
def home(tmp_path):
    with at_home(tmp_path) as made:
        yield made


def up(home, *options):
    schedule = "--backup-every", "1h", "--backup-to", "backups"
    home.done("up", "-n", "1", "--ports", str(free_block(3)), *schedule, *options)


def put_and_save(home):
    Cluster("default").kv.put("saved", "v")
    until(lambda: home.client().call("snapshot.flush")["saved"], "the saved changes")


def take_away(directory):
    directory.rename(directory.with_name("away"))
    directory.touch()


def bring_back(directory):
    directory.unlink()
    directory.with_name("away").rename(directory)


def kill_supervisor():
    os.kill(describe("default").pid, signal.SIGKILL)
    until(lambda: describe("default").state != "running", "the end of the supervisor")


def lack(directory, saved):
    return known_shortfall("default", describe("default").directory, str(directory)).lack(saved)


def test_each_wipe_of_a_running_cluster_is_refused_until_the_loss_is_allowed(home, tmp_path):
    up(home)
    put_and_save(home)
    take_away(tmp_path / "backups")
    Cluster("default").kv.put("unsaved", "v")

    for command in (WIPE, ("down", "--all", "--wipe", "--yes"), ("rm", "--force", "--yes")):
        assert (refused := home(*command)).returncode == 7
    with pytest.raises(Conflict):
        Cluster("default").down(wipe=True)

    assert "conclave snapshot save default.db -c default" in refused.stderr
    home.done("snapshot", "save", "default.db", "-c", "default")
    home.done(*WIPE, "--allow-data-loss")
    bring_back(tmp_path / "backups")
    up(home)
    assert [bool(lack(tmp_path / "backups", saved)) for saved in (2, 3)] == [True, False]


@pytest.mark.parametrize("engine", ENGINES)
def test_killed_cluster_is_wiped_only_once_its_writes_are_saved(home, tmp_path, engine):
    up(home, "--engine", engine)
    put_and_save(home)
    take_away(tmp_path / "backups")
    Cluster("default").kv.put("unsaved", "v")
    kill_supervisor()
    bring_back(tmp_path / "backups")

    assert home(*WIPE).returncode == 7

    home.done("up")
    put_and_save(home)
    if engine == "etcd":  # after a kill, any request in its log may be a write
        home.done("down")
    else:
        kill_supervisor()
    home.done(*WIPE)


def test_cluster_whose_first_backup_has_failed_is_not_wiped(home, tmp_path):
    up(home)
    home.done("down")
    for name in ("backups.json", "recording.json"):
        (describe("default").directory / name).unlink(missing_ok=True)
    (tmp_path / "backups").mkdir(exist_ok=True)
    take_away(tmp_path / "backups")
    home.done("up")
    Cluster("default").kv.put("unsaved", "v")

    assert home(*WIPE).returncode == 7
    home.done("down")
    assert home(*WIPE).returncode == 7


def test_wipe_without_a_schedule_remembers_how_far_the_cluster_had_come(home, tmp_path):
    up(home)
    put_and_save(home)
    home.done("up", "--rolling", "--backup-every", "0")
    Cluster("default").kv.put("unsaved", "v")
    until(lambda: lack(tmp_path / "backups", 2), "the last revision")

    home.done(*WIPE)

    assert "had reached revision 3" in lack(tmp_path / "backups", 2)
