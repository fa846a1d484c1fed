"""The options of scheduled backups, and how `cluster.json` stores them."""

import os
from dataclasses import replace
from pathlib import Path

import pytest

from conclave import Cluster
from conclave.cluster.client.launch import with_absolute_directory
from conclave.cluster.methods.data import CheckSnapshot
from conclave.cluster.methods.method import parse_params
from conclave.cluster.model.errors import BadRequest
from conclave.cluster.settings.config import (
    OF_BACKUPS,
    ClusterConfig,
    Identity,
    check_new_backups,
    paths_of,
    save,
)
from conclave.cluster.supervisor.health_warnings import of_destination
from conclave.tools.settings.cluster_options.config import config_from


@pytest.fixture(autouse=True)
def home(tmp_path, monkeypatch):
    for name in ("XDG_DATA_HOME", "XDG_RUNTIME_DIR"):
        monkeypatch.setenv(name, str(tmp_path / name))
    monkeypatch.chdir(tmp_path)


def stored(config):
    path = paths_of(config).config
    path.parent.mkdir(parents=True)
    save(path, config, Identity.draw(config.names))
    return path


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        ("--backup-every 1h", "requires --backup-to"),
        ("--backup-to b", "require --backup-every"),
        ("--backup-every 5ms --backup-to b", "use 1s to"),
        ("--backup-every 1h --backup-to b --backup-keep 0", "use 1 to"),
        ("--backup-every 1h --backup-to b --backup-lag 1ms", "use 200ms to"),
        ("--backup-every 1h --backup-to s3:/bucket/b", "looks remote"),
        ("--backup-every 1h --backup-to s3://id:secret@bucket", "^an S3 URL must not contain"),
        ("--backup-every 1h --backup-to b --backup-encrypt-to AGE-SECRET-KEY-1", "a public key"),
        ("--backup-every 1h --backup-to b --backup-encrypt-to=", "the key is empty"),
        ("--identity AGE-SECRET-KEY-1", "not the key itself"),
        ("--backup-every 1h --backup-to d/b --data d", "inside the data directory"),
        ("--backup-every 1h --backup-to /dev/null/b", "not a writable directory"),
    ],
)
def test_schedule_that_would_not_protect_is_refused(arguments, message):
    with pytest.raises(BadRequest, match=message):
        config_from("backed", arguments.split())


def test_settings_are_remembered_with_an_absolute_path(tmp_path):
    stored(config_from("backed", ["--backup-every", "1h", "--backup-to", "b"]))

    config = config_from("backed", ["--backup-keep", "3"])

    assert [getattr(config, name) for name in OF_BACKUPS[:3]] == [3_600_000, 3, str(tmp_path / "b")]


def test_remembered_directory_that_is_away_does_not_prevent_a_start():
    stored(replace(config_from("backed", []), backup_every_ms=1_000, backup_to="/dev/null/b"))

    assert config_from("backed", []).backup_to == "/dev/null/b"


@pytest.mark.parametrize(
    ("option", "field"), [("--backup-to", "backup_to"), ("--data", "directory")]
)
def test_tilde_is_the_home_directory_unless_the_path_exists(tmp_path, monkeypatch, option, field):
    monkeypatch.setenv("HOME", str(tmp_path / "home"))
    arguments = ["--backup-every=1h", "--backup-to=other", f"{option}=~/b"]
    assert getattr(config_from("backed", [*arguments]), field) == str(tmp_path / "home/b")

    (tmp_path / "~/b").mkdir(parents=True)

    assert getattr(config_from("backed", [*arguments]), field) == str(tmp_path / "~/b")


def test_unknown_setting_is_answered_with_the_near_name():
    with pytest.raises(BadRequest, match="backup_every; did you mean backup_every_ms"):
        ClusterConfig.from_document({"backup_every": "1h"})


@pytest.mark.parametrize("location", ["ops@nas:/srv", "//nas/share", "s3://vault/eu "])
def test_remote_destination_is_refused_on_each_way_to_the_settings(location):
    wanted = ClusterConfig(name="backed", backup_every_ms=3_600_000, backup_to=location)

    with pytest.raises(BadRequest, match="looks remote"):
        config_from("backed", ["--backup-every", "1h", "--backup-to", location])
    with pytest.raises(BadRequest, match="looks remote"):
        check_new_backups(with_absolute_directory(wanted), None)
    with pytest.raises(BadRequest, match="looks remote"):
        check_new_backups(wanted, None)  # as the socket's `reconfigure` does


def test_remote_source_is_refused_by_python_and_the_socket():
    with pytest.raises(BadRequest, match="looks remote") as refused:
        Cluster.up(name="backed", seed_path=str(Path("s3://vault/eu.db")))
    with pytest.raises(BadRequest, match="looks remote"):
        parse_params("snapshot.status", {"path": "nas:/eu.db"}, CheckSnapshot)

    assert "use s3://vault/eu.db, and in Python a str" in refused.value.hint


def test_accidental_directory_of_an_earlier_release_opens_with_a_warning(tmp_path):
    accident = str(tmp_path / "s3:vault" / "eu")
    stored(ClusterConfig(name="backed", backup_every_ms=3_600_000, backup_to=accident))

    config = config_from("backed", [])

    assert config.backup_to == accident
    assert [each["code"] for each in of_destination("backed", accident)] == ["backup-local"]
    assert of_destination("backed", str(tmp_path)) == of_destination("backed", "s3://a:b") == []


def test_pipe_cannot_be_the_first_snapshot():
    os.mkfifo("pipe")

    with pytest.raises(BadRequest, match="from a pipe") as refused:
        config_from("backed", ["--from-snapshot", "pipe"])

    assert [each.method for each in refused.value.advice.commands] == ["up", "snapshot.restore"]
