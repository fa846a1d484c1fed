"""The hint for a disk that cannot be written leads to the data. Its commands run as printed."""

import errno
import json
import os
import subprocess

import pytest

from conclave.cluster.directories.known_clusters import describe
from conclave.cluster.host.places import data_root
from conclave.cluster.host.refusal import explain
from conclave.tools.cli import machine_check

NUMBERS = pytest.mark.parametrize("number", [errno.EROFS, errno.ENOSPC, errno.EDQUOT, errno.EIO])


@pytest.fixture(autouse=True)
def home(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_DATA_HOME", str(tmp_path / "my home"))
    monkeypatch.setenv("XDG_RUNTIME_DIR", str(tmp_path / "run"))


def create(directory, **settings):
    (directory / "n1/db").mkdir(parents=True)
    (directory / "cluster.json").write_text(json.dumps({"config": {"name": "shop", **settings}}))
    return directory


def hint_for(number, path):
    return str(explain(OSError(number, os.strerror(number), str(path)), path)[1])


@NUMBERS
@pytest.mark.parametrize("folder", ["my home/conclave/shop", "my project"])
@pytest.mark.parametrize("target", ["new", "empty"])
def test_other_disk_gets_the_data(tmp_path, number, folder, target):
    directory = create(tmp_path / folder)
    (tmp_path / "empty").mkdir()

    hint = hint_for(number, directory / "n1/log").replace("DIR", target)
    down, *steps, up = hint.rpartition(": ")[2].split(", then ")
    subprocess.run(" && ".join(steps), shell=True, check=True, cwd=tmp_path)

    assert hint.startswith(("mount -o remount,rw /", "free "))
    assert down == "conclave down -c shop"
    data = up.removeprefix("conclave up --data ").removesuffix(" -c shop")
    assert (tmp_path / data / "n1/db").is_dir()
    assert not (describe("shop").directory / "cluster.json").exists()  # it would be outdated


@NUMBERS
def test_ephemeral_cluster_is_not_stopped(tmp_path, number):
    hint = hint_for(number, create(tmp_path / "data", ephemeral=True))

    assert hint.endswith(", then run the command again")


@NUMBERS
def test_error_about_another_file_does_not_hide_the_clusters(tmp_path, number):
    create(data_root() / "shop")

    assert "export" not in hint_for(number, tmp_path / "backup.db")


def test_data_of_another_user_is_taken_over(tmp_path, monkeypatch):
    directory = create(tmp_path / "data")
    monkeypatch.setattr(os, "geteuid", lambda: 4242)

    assert hint_for(errno.EACCES, directory / "n1").startswith(f"sudo chown -R 4242 {directory}, ")


def test_doctor_takes_the_data_along_from_a_low_or_slow_disk(tmp_path, monkeypatch):
    monkeypatch.setattr(machine_check, "DISK_WANTED", 1 << 62)
    monkeypatch.setattr(machine_check, "SYNC_SLOW_MS", -1)
    directory = create(tmp_path / "data")

    room, sync = machine_check.check_disk(directory)

    assert f"cp -ai {directory}/. DIR" in str(room.fix)
    assert f"cp -ai {directory}/. DIR" in str(sync.fix)
    assert str(machine_check.check_disk(tmp_path / "new")[0].fix) == "conclave up --data DIR"
