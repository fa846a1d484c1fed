"""System errors in plain words: the folder in the way, whose it is, and the next command."""

from __future__ import annotations

import errno
import os
from pathlib import Path

import pytest

from conclave.cluster.host.ownership import read_own
from conclave.cluster.host.refusal import explain, variable_of
from conclave.cluster.model.hints import Hint

USER = 4242


@pytest.fixture(autouse=True)
def home(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    for name in ("XDG_RUNTIME_DIR", "XDG_CONFIG_HOME", "TMPDIR"):
        monkeypatch.delenv(name, raising=False)
    monkeypatch.setenv("HOME", str(tmp_path))
    return tmp_path


def denied(path: Path) -> tuple[str, str]:
    cause, hint = explain(PermissionError(errno.EACCES, "Permission denied", str(path)), path)
    return cause, str(hint)


@pytest.fixture
def user(home: Path, monkeypatch: pytest.MonkeyPatch) -> int:
    """Another user than root, whose home this is."""
    if os.geteuid() != 0:
        pytest.skip("only root can give a file away")
    os.chown(home, USER, USER)
    monkeypatch.setattr(os, "geteuid", lambda: USER)
    return USER


def test_folder_of_root_gets_a_command_to_give_it_back(home: Path, user: int) -> None:
    """The command names the topmost folder of root, which contains the others."""
    deep = home / ".local" / "share" / "conclave"
    deep.mkdir(parents=True)

    cause, hint = denied(deep)

    assert cause == f"{deep} belongs to root, not to uid {user}"
    assert hint == f"sudo chown -R {user} {home}/.local"


@pytest.mark.usefixtures("user")
def test_variable_that_names_a_folder_of_another_user_is_unset(
    tmp_path_factory: pytest.TempPathFactory, monkeypatch: pytest.MonkeyPatch
) -> None:
    """`su` keeps it."""
    theirs = tmp_path_factory.mktemp("theirs")
    monkeypatch.setenv("XDG_DATA_HOME", str(theirs))

    assert denied(theirs / "conclave")[1] == "unset XDG_DATA_HOME"


@pytest.mark.usefixtures("user")
def test_folders_of_the_system_stay_as_they_are(monkeypatch: pytest.MonkeyPatch) -> None:
    """Service accounts have a home that is not there."""
    monkeypatch.setenv("HOME", "/nonexistent")
    monkeypatch.delenv("XDG_DATA_HOME", raising=False)

    assert denied(Path("/nonexistent/.local"))[1] == "export XDG_DATA_HOME=DIR"


def test_folder_closed_to_its_own_user_is_opened(home: Path) -> None:
    (home / "own").mkdir()

    assert denied(home / "own")[1] == f"chmod u+rwx {home}/own"


def test_link_in_the_place_of_a_file_is_named(home: Path) -> None:
    (home / "file").write_text("")
    (home / "link").symlink_to(home / "file")

    with pytest.raises(OSError, match="symbolic links") as refusal:
        read_own(home / "link")

    assert explain(refusal.value, home)[1] == Hint(f"rm {home}/link")


def test_file_in_the_place_of_a_folder_is_named(
    home: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (home / "file").write_text("")
    monkeypatch.setenv("XDG_RUNTIME_DIR", str(home / "file"))

    with pytest.raises(NotADirectoryError) as refusal:
        (home / "file" / "conclave").mkdir()

    assert explain(refusal.value, home) == (
        f"{home}/file is a file, not a directory",
        Hint("export XDG_RUNTIME_DIR=DIR"),
    )


def test_link_to_a_disk_that_is_not_mounted_is_named(home: Path) -> None:
    (home / "disk").symlink_to("/mnt/unplugged")

    cause, _ = explain(FileExistsError(errno.EEXIST, "File exists"), home / "disk" / "n1")

    assert cause == f"{home}/disk is a link to /mnt/unplugged, which does not exist"


@pytest.mark.parametrize(
    ("path", "variable"),
    [
        ("/tmp/conclave-7/default", "XDG_RUNTIME_DIR"),
        ("/tmp/conclave-7-0a1b2c3d/default", "XDG_RUNTIME_DIR"),
        ("/tmp/conclave-7-ephemeral/default", "TMPDIR"),
        ("/elsewhere", "XDG_DATA_HOME"),
    ],
)
def test_read_only_place_is_avoided_by_its_variable(path: str, variable: str) -> None:
    assert variable_of(Path(path)) == variable
    _, hint = explain(OSError(errno.EROFS, "Read-only file system", path), Path(path))
    assert str(hint) == f"export {variable}=DIR"
