"""A cluster that is set aside stays whole, in one of its two places."""

import json
import os
import shutil
import subprocess
import sys

import pytest

from conclave.cluster.directories import wiped
from conclave.cluster.directories.known_clusters import known_clusters
from conclave.cluster.directories.missing import record_location
from conclave.cluster.directories.removal import is_half_wiped, remove
from conclave.cluster.host.places import data_root
from conclave.cluster.model.errors import ClusterError

FILES = ("cluster.json", "n1/db/000003.log", "tls/ca.crt")
KILLED = """
import os, sys
from pathlib import Path
from conclave.cluster.directories import removal, wiped

left = int(sys.argv[2])
def count(event, _):
    global left
    if event in ("os.mkdir", "os.link", "os.symlink", "os.rename", "os.remove", "os.rmdir"):
        left -= 1
        if left < 0:
            os._exit(9)
sys.addaudithook(count)
wiped.set_aside("shop", Path(sys.argv[1]))
removal.remove("shop")
"""


@pytest.fixture(autouse=True)
def home(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_DATA_HOME", str(tmp_path / "home"))
    monkeypatch.setenv("XDG_RUNTIME_DIR", str(tmp_path / "run"))


def create(directory):
    """Returns the place for the cluster `shop`."""
    for name in (*FILES, "supervisor.lock"):
        (directory / name).parent.mkdir(parents=True, exist_ok=True)
        (directory / name).write_text(json.dumps({"config": {"name": "shop"}}))
    if directory != data_root() / "shop":
        record_location("shop", directory)
    return wiped.new_place("shop", directory, ephemeral=False)


def has_cluster(directory):
    return all((directory / name).exists() for name in FILES)


@pytest.mark.parametrize("folder", ["home/conclave/shop", "project"])
def test_cluster_is_listed_in_its_place_until_it_is_deleted(tmp_path, folder):
    place = create(tmp_path / folder)

    wiped.set_aside("shop", place)
    remove("shop")

    assert has_cluster(place)
    assert (known_clusters(), wiped.places()) == ([], {place: "shop"})
    wiped.delete("shop")
    assert [*tmp_path.rglob("*")] == [data_root().parent, data_root()]


def test_place_of_a_cluster_that_was_brought_back_is_not_deleted(tmp_path):
    place = create(tmp_path / "project")
    wiped.set_aside("shop", place)
    remove("shop")
    record_location("other", place)

    wiped.delete("shop")

    assert has_cluster(place)


def test_cluster_without_its_settings_stays(tmp_path):
    directory = data_root() / "shop"
    place = create(directory)
    (directory / "cluster.json").unlink()

    with pytest.raises(ClusterError, match="cannot set the data of cluster 'shop' aside"):
        wiped.set_aside("shop", place)

    assert (os.path.exists(place), is_half_wiped(directory)) == (False, False)


def test_killed_command_leaves_the_cluster_in_one_place(tmp_path):
    directory, outcomes = tmp_path / "project", set()
    for steps in range(0, 99, 2):
        place = create(directory)
        ended = subprocess.run([sys.executable, "-c", KILLED, place, str(steps)])

        is_aside = has_cluster(place) and place in wiped.places()
        assert has_cluster(directory) != is_aside
        if not ended.returncode:
            break
        outcomes.add(is_aside)
        shutil.rmtree(directory)
    assert (outcomes, ended.returncode) == ({False, True}, 0)


def test_mark_of_a_wipe_is_durable_while_data_is_deleted(tmp_path, monkeypatch):
    create(data := tmp_path / "project")
    synced, fsync = [], os.fsync

    def recording(descriptor):
        fsync(descriptor)
        if os.path.samestat(os.fstat(descriptor), data.stat()):
            synced.append((is_half_wiped(data), (data / "n1").exists()))

    monkeypatch.setattr(os, "fsync", recording)

    remove("shop")

    assert synced[:2] == [(True, True), (True, False)]
