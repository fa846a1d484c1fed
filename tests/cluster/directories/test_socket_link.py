"""The link at `/tmp/conclave-UID/NAME/ctl.sock`: when it is created, replaced and deleted."""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest

from conclave.cluster.directories.socket_link import create_link, locked, remove_link
from conclave.transport.claim import Claim


@pytest.fixture
def shared(tmp_path: Path) -> Path:
    return tmp_path / "account" / "shop"


@pytest.fixture
def running(tmp_path: Path) -> Iterator[Path]:
    """The socket of a supervisor that runs."""
    (tmp_path / "running").mkdir()
    with closing(Claim(str(tmp_path / "running/pid"))):
        yield tmp_path / "running/linked.sock"


def test_link_of_a_running_supervisor_is_neither_replaced_nor_deleted_by_another(
    shared: Path, running: Path, tmp_path: Path
) -> None:
    create_link(shared, running)

    create_link(shared, tmp_path / "second/linked.sock")
    remove_link(shared, tmp_path / "second/linked.sock")

    assert (shared / "ctl.sock").readlink() == running
    remove_link(shared, running)
    assert not shared.exists()


def test_links_of_killed_supervisors_are_replaced_or_deleted(
    shared: Path, running: Path, tmp_path: Path
) -> None:
    for name in ("other", shared.name):
        create_link(shared.with_name(name), tmp_path / "killed/linked.sock")

    create_link(shared, running)

    assert (shared / "ctl.sock").readlink() == running
    assert os.listdir(shared.parent) == [shared.name]


def test_socket_of_the_own_home_is_replaced_only_after_its_supervisor_was_killed(
    shared: Path, running: Path
) -> None:
    shared.mkdir(parents=True)
    (shared / "ctl.sock").touch()
    with closing(Claim(str(shared / "pid"))):
        create_link(shared, running)
        assert not (shared / "ctl.sock").is_symlink()

    create_link(shared, running)

    assert (shared / "ctl.sock").readlink() == running


def test_no_link_is_created_while_another_supervisor_holds_the_lock(
    shared: Path, running: Path
) -> None:
    shared.parent.mkdir()
    with locked(shared.parent):
        create_link(shared, running, timeout_s=0)

    assert not shared.exists()


@pytest.mark.parametrize("part", ["account", "account/shop"])
@pytest.mark.parametrize("kind", ["symbolic link", "another account's"])
def test_directory_that_is_not_ours_stays_empty(
    shared: Path, running: Path, tmp_path: Path, part: str, kind: str
) -> None:
    planted = tmp_path / part
    planted.parent.mkdir(exist_ok=True)
    if kind == "symbolic link":
        (tmp_path / "elsewhere").mkdir()
        planted.symlink_to(tmp_path / "elsewhere")
    else:
        if os.geteuid() != 0:
            pytest.skip("only root can create a directory for another account")
        planted.mkdir()
        os.chown(planted, 4242, 4242)

    create_link(shared, running)

    assert os.listdir(planted) == []
