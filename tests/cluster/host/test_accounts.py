"""Root leaves the clusters of another account to that account."""

import os

import pytest

from conclave.cluster.directories.lock import claim
from conclave.cluster.directories.removal import remove
from conclave.cluster.host.ownership import make_folder
from conclave.cluster.host.places import runtime_root, write_json
from conclave.cluster.model.errors import Conflict
from tests.support.other_account import NEEDS_OTHER_ACCOUNT, UID

pytestmark = NEEDS_OTHER_ACCOUNT


@pytest.fixture
def data(tmp_path, monkeypatch):
    """The stopped cluster of another account, as after `sudo -E`."""
    monkeypatch.setenv("XDG_DATA_HOME", str(tmp_path))
    (directory := tmp_path / "conclave/default").mkdir(parents=True)
    for name in ("cluster.json", "supervisor.lock"):
        (directory / name).touch()
    for path in (tmp_path, *tmp_path.rglob("*")):
        os.chown(path, UID, UID)
    before = set(tmp_path.rglob("*"))
    yield directory
    assert set(directory.parent.rglob("*")) | {directory.parent} == before


def test_root_creates_nothing_in_it_or_beside_it(data):
    for path in (data, data / "drills/run", data.with_name("new")):
        with pytest.raises(PermissionError, match="root does not change"):
            make_folder(path)
    with pytest.raises(PermissionError, match="root does not change"):
        write_json(data / "verified.json", {})


def test_root_neither_claims_nor_deletes_it(data):
    for change in (lambda: claim(data / "supervisor.lock", data), lambda: remove("default")):
        with pytest.raises(Conflict) as refusal:
            change()
        assert f"sudo -u '#{UID}'" in refusal.value.hint


def test_root_may_use_another_directory_of_that_account(data, tmp_path):
    """A container has such directories from its host."""
    make_folder(tmp_path / "project/data")

    assert (tmp_path / "project/data").is_dir()


def test_root_does_not_create_the_socket_directory_of_that_account(tmp_path_factory):
    directory = tmp_path_factory.mktemp("r")
    os.chown(directory, UID, UID)
    descriptor = os.open(directory, os.O_PATH)
    short = f"/proc/self/fd/{descriptor}"  # a long path would be ignored anyway
    try:
        assert not runtime_root({"XDG_RUNTIME_DIR": short}).is_relative_to(short)
        (directory / "conclave").mkdir()
        assert runtime_root({"XDG_RUNTIME_DIR": short}).is_relative_to(short)
    finally:
        os.close(descriptor)
