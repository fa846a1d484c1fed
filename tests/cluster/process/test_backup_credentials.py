"""Which `AWS_*` variables of a supervisor the user's programs get."""

import asyncio

import pytest

from conclave.cluster.process import backup_credentials
from conclave.cluster.process.backup_credentials import (
    expect,
    hold,
    inheritable,
    of_caller,
    variables_of,
    withhold_for,
)
from conclave.cluster.process.shell import Shell
from conclave.cluster.settings.bucket_variables import renewed

BACKUPS = {"AWS_ACCESS_KEY_ID": "id", "AWS_SECRET_ACCESS_KEY": "secret", "AWS_REGION": "here"}


@pytest.fixture(autouse=True)
def supervisor(monkeypatch):
    monkeypatch.setattr(backup_credentials, "_state", backup_credentials._State())
    for name, value in BACKUPS.items():
        monkeypatch.setenv(name, value)


def test_nothing_is_withheld_without_backups_in_s3():
    withhold_for("/backups")

    assert BACKUPS.items() <= inheritable().items()
    assert of_caller(BACKUPS) == BACKUPS


def test_shell_that_has_started_the_supervisor_does_not_pass_them_on():
    withhold_for("s3://bucket/prefix")
    withhold_for("/backups")

    assert not BACKUPS.keys() & inheritable().keys()
    assert of_caller(BACKUPS | {"OTHER": "1"}) == {"OTHER": "1"}


def test_shell_with_other_credentials_keeps_them():
    withhold_for("s3://bucket/prefix")
    own = BACKUPS | {"AWS_ACCESS_KEY_ID": "own id", "AWS_SECRET_ACCESS_KEY": "own secret"}

    assert of_caller(own) == own


def test_command_of_a_target_file_does_not_get_them():
    withhold_for("s3://bucket/prefix")

    printed = asyncio.run(Shell(password="").run('echo "${AWS_SECRET_ACCESS_KEY:-none}"'))

    assert printed.strip() == "none"


def test_shell_that_has_renewed_them_does_not_pass_them_on():
    withhold_for("s3://bucket/prefix")
    hold({"AWS_SHARED_CREDENTIALS_FILE": "/work/keys", "HTTPS_PROXY": "proxy"})
    shell = {"PWD": "/work", "HTTPS_PROXY": "proxy"}

    assert of_caller(shell | {"AWS_SHARED_CREDENTIALS_FILE": "keys"}) == shell


def test_variables_for_another_destination_wait_for_it():
    withhold_for("s3://bucket/prefix")
    expect("s3://other", {"AWS_PROFILE": "other"})
    assert BACKUPS.items() <= variables_of("s3://bucket/prefix").items()

    withhold_for("s3://other")

    assert variables_of("s3://other") == {"AWS_PROFILE": "other"}


@pytest.mark.parametrize(
    ("given", "expected"),
    [
        ({}, BACKUPS),
        ({"AWS_ACCESS_KEY_ID": "", "AWS_SECRET_ACCESS_KEY": ""}, BACKUPS),
        ({"AWS_METADATA_ENDPOINT": "role"}, BACKUPS | {"AWS_METADATA_ENDPOINT": "role"}),
        ({"AWS_PROFILE": "own"}, {"AWS_PROFILE": "own", "AWS_REGION": "here"}),
        ({"AWS_PROFILE": "own", "AWS_REGION": ""}, {"AWS_PROFILE": "own"}),
    ],
)
def test_only_own_credentials_replace_those_of_a_supervisor(given, expected):
    assert renewed(BACKUPS, given) == expected
