"""Which `AWS_*` variables of a supervisor the user's programs get."""

import asyncio

import pytest

from conclave.cluster.process import backup_credentials
from conclave.cluster.process.backup_credentials import inheritable, of_caller, withhold_for
from conclave.cluster.process.shell import Shell

BACKUPS = {"AWS_ACCESS_KEY_ID": "id", "AWS_SECRET_ACCESS_KEY": "secret", "AWS_REGION": "here"}


@pytest.fixture(autouse=True)
def supervisor(monkeypatch):
    monkeypatch.setattr(backup_credentials, "_withheld", {})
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
