"""Mount points and other directories of the user among the data."""

import os
import subprocess
import sys

import pytest

from conclave.cluster.directories.removal import remove_data

UNSHARE = ["unshare", "--user", "--map-root-user", "--mount"]
START = """
import sys
from pathlib import Path
from subprocess import check_call
from conclave.cluster.directories import missing, removal
from conclave.cluster.resources import aside

disk = Path("data/n2").absolute()
disk.mkdir(parents=True)
Path("source").mkdir()
check_call(["mount", *sys.argv[1:], disk])
"""
MOUNTS = pytest.mark.parametrize("mount", ["-t tmpfs none", "--bind source"])


def output_of(script, folder, mount):
    if subprocess.run([*UNSHARE, "true"], capture_output=True).returncode:
        pytest.skip("needs user namespaces")
    command = [*UNSHARE, sys.executable, "-c", START + script, *mount.split()]
    variables = os.environ | {"XDG_DATA_HOME": str(folder / "home")}
    return subprocess.check_output(command, cwd=folder, env=variables, text=True).splitlines()


@MOUNTS
def test_disk_of_a_node_keeps_the_files_of_the_user(tmp_path, mount):
    script = """
Path("data/cluster.json").touch()
(disk / "mine.txt").touch()
(disk / "db").mkdir()
aside.retire(disk, Path("data/removed/n2-1"))
print(*Path("data").rglob("db"))
(disk / "db").mkdir()
removal.remove_data(Path("data"))
print(*sorted(Path("data").rglob("*")))
"""
    assert output_of(script, tmp_path, mount) == [
        "data/removed/n2-1/db",
        "data/n2 data/n2/mine.txt",
    ]


def test_directory_that_only_has_the_name_of_a_node_stays(tmp_path):
    (tmp_path / "cluster.json").touch()
    for path in ("n1/db", "n9/mine"):
        (tmp_path / path).mkdir(parents=True)

    remove_data(tmp_path)

    assert sorted(tmp_path.rglob("*")) == [tmp_path / "n9", tmp_path / "n9/mine"]


@MOUNTS
def test_directory_counts_as_deleted_only_while_its_disk_is_mounted(tmp_path, mount):
    script = """
missing.record_location("shop", disk / "etcd")
print(list(missing.absent_clusters()))
check_call(["umount", disk])
print(list(missing.absent_clusters()))
"""
    assert output_of(script, tmp_path, mount) == ["[]", "['shop']"]


def test_link_in_the_place_of_a_node_is_deleted_without_its_target(tmp_path):
    data, store = tmp_path / "data", tmp_path / "elsewhere/db"
    store.mkdir(parents=True)
    data.mkdir()
    (data / "cluster.json").touch()
    (data / "n2").symlink_to(store.parent)

    remove_data(data)

    assert (data.exists(), store.exists()) == (False, True)
