"""Files, folders and sockets of other users. Root plays both: it can give files away."""

from __future__ import annotations

import os
import stat
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest

from conclave.cluster.client.client import ClusterClient, known_clusters
from conclave.cluster.client.launch import launch
from conclave.cluster.directories.known_clusters import describe
from conclave.cluster.directories.removal import remove
from conclave.cluster.host.ownership import (
    is_foreign,
    make_folder,
    open_log,
    open_new,
    open_trusted,
    read_found,
    read_own,
)
from conclave.cluster.host.places import data_root, runtime_root, write_json
from conclave.cluster.model.errors import Conflict
from conclave.cluster.settings.config import ClusterConfig, paths_of

MALLORY = 4242
ALICE = 4243
as_root = pytest.mark.skipif(os.geteuid() != 0, reason="only root can give a file away")


@pytest.fixture
def shared(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Path]:
    """A folder like /tmp, in which this user's clusters would have their sockets and data."""
    monkeypatch.setenv("XDG_DATA_HOME", str(tmp_path / "data"))
    # Short, or it would be passed over for the real /tmp.
    with tempfile.TemporaryDirectory(prefix="cl-", dir="/tmp") as folder:
        os.chmod(folder, 0o1777)
        for variable in ("XDG_RUNTIME_DIR", "TMPDIR"):
            monkeypatch.setenv(variable, folder)
        assert runtime_root().is_relative_to(folder)
        yield Path(folder)


@pytest.fixture
def any_umask() -> Iterator[None]:
    before = os.umask(0o247)
    yield
    os.umask(before)


def plant(path: Path, directory: Path) -> None:
    """A runtime directory of mallory's that names a data directory of this user's."""
    path.mkdir(parents=True)
    write_json(path / "cluster.json", {"directory": str(directory), "ephemeral": True})
    for each in (path.parent, path, path / "cluster.json"):
        os.chown(each, MALLORY, MALLORY)


@as_root
def test_pointer_of_another_user_deletes_nothing(shared: Path) -> None:
    victim = data_root() / "precious"
    make_folder(victim)
    write_json(victim / "cluster.json", {})
    plant(runtime_root() / "default", victim)

    assert remove("default") is False

    assert describe("default").directory == data_root() / "default"
    assert [known.name for known in known_clusters()] == ["precious"]
    assert (victim / "cluster.json").exists()


@as_root
def test_socket_in_a_folder_of_another_user_is_not_spoken_to(shared: Path) -> None:
    plant(runtime_root() / "default", shared)

    with pytest.raises(Conflict, match=f"belongs to uid {MALLORY}, not to root") as refusal:
        ClusterClient("default").status()

    assert "export XDG_RUNTIME_DIR=" in refusal.value.hint


@as_root
def test_ephemeral_cluster_is_not_put_into_a_folder_of_another_user(
    shared: Path, tmp_path: Path
) -> None:
    (tmp_path / "precious").write_text("kept")
    config = ClusterConfig(ephemeral=True, nodes=1)
    paths = paths_of(config)
    paths.data.mkdir(parents=True)
    paths.supervisor_log.symlink_to(tmp_path / "precious")
    for folder in (paths.data, paths.data.parent):
        os.chown(folder, MALLORY, MALLORY)

    with pytest.raises(Conflict, match=f"belongs to uid {MALLORY}") as refusal:
        list(launch(config))

    assert "export TMPDIR=" in refusal.value.hint
    assert (tmp_path / "precious").read_text() == "kept"


def test_link_in_the_place_of_a_folder_is_refused(shared: Path, tmp_path: Path) -> None:
    config = ClusterConfig(ephemeral=True, nodes=1)
    elsewhere = tmp_path / "elsewhere"
    elsewhere.mkdir()
    paths_of(config).data.parent.symlink_to(elsewhere)

    with pytest.raises(Conflict, match="is a symbolic link"):
        list(launch(config))

    assert list(elsewhere.iterdir()) == []


def test_files_are_opened_without_following_links(tmp_path: Path) -> None:
    target = tmp_path / "target"
    target.write_text("kept")
    link = tmp_path / "link"
    link.symlink_to(target)

    for opened in (read_own, open_log):
        with pytest.raises(OSError, match="symbolic links"):
            opened(link)
    os.close(open_new(link))

    assert target.read_text() == "kept"
    assert not link.is_symlink()


@as_root
def test_file_of_another_user_is_not_read(tmp_path: Path) -> None:
    file = tmp_path / "file"
    file.write_text("x")
    os.chown(file, MALLORY, MALLORY)

    with pytest.raises(PermissionError, match=f"belongs to uid {MALLORY}"):
        read_own(file)
    assert read_own(file, root_reads_all=True) == b"x"


def refused_to(uid: int, path: Path) -> str:
    """Why an account does not trust a file; "" = it does."""
    reader, writer = os.pipe()
    child = os.fork()
    if not child:
        os.setresuid(uid, uid, uid)
        try:
            os.close(open_trusted(path))
        except OSError as error:
            os.write(writer, str(error.strerror).encode())
        os._exit(0)
    os.close(writer)
    with open(reader, encoding="utf-8") as answer:
        said = answer.read()
    os.waitpid(child, 0)
    return said


@as_root
@pytest.mark.parametrize(
    ("part", "owner", "mode", "said"),
    [
        ("file", ALICE, 0o600, ""),
        ("file", 0, 0o644, ""),
        ("file", MALLORY, 0o644, f"it belongs to uid {MALLORY}"),
        ("file", ALICE, 0o666, "it is world-writable"),
        ("inner", MALLORY, 0o755, f"inner belongs to uid {MALLORY}"),
        ("inner", ALICE, 0o777, "inner is world-writable (chmod o-w)"),
        ("inner", ALICE, 0o1777, ""),
        ("above", MALLORY, 0o755, f"above belongs to uid {MALLORY}"),
        ("link", MALLORY, 0o777, f"it belongs to uid {MALLORY}"),
        ("link", ALICE, 0o777, ""),
    ],
)
def test_found_file_is_trusted_if_no_other_account_can_have_made_it(
    shared: Path, part: str, owner: int, mode: int, said: str
) -> None:
    above = shared / "above"
    parts = {"above": above, "inner": above / "inner", "file": above / "inner" / "file"}
    parts["inner"].mkdir(parents=True)
    parts["file"].touch()
    (above / "link").symlink_to(parts["file"])
    for path in above, *above.rglob("*"):
        os.chown(path, ALICE, ALICE, follow_symlinks=False)
    changed = {**parts, "link": above / "link"}[part]
    os.chown(changed, owner, owner, follow_symlinks=False)
    if part != "link":
        changed.chmod(mode)

    found = refused_to(ALICE, above / "link" if part == "link" else parts["file"])

    assert found.endswith(said) if said.endswith(")") else found.split(" (")[0].endswith(said)
    assert bool(found) == bool(said)


def test_pipe_and_huge_file_are_not_read(tmp_path: Path) -> None:
    os.mkfifo(tmp_path / "pipe")
    (tmp_path / "huge").touch()
    os.truncate(tmp_path / "huge", 1 << 40)

    for name, said in (("pipe", "it is a pipe"), ("huge", "larger than 1 MiB")):
        with pytest.raises(OSError, match=said):
            read_found(tmp_path / name, 1 << 20)


@as_root
def test_new_cluster_does_not_take_a_folder_of_another_user(shared: Path) -> None:
    """That user could read its data."""
    folder = shared / "data"
    folder.mkdir()
    os.chown(folder, MALLORY, MALLORY)

    with pytest.raises(Conflict, match=f"belongs to uid {MALLORY}") as refusal:
        list(launch(ClusterConfig(directory=str(folder), nodes=1)))

    assert f"--data {folder}/default" in refusal.value.hint
    assert list(folder.iterdir()) == []


@as_root
def test_root_may_use_what_a_user_has_in_a_folder_of_that_user(tmp_path: Path) -> None:
    """`sudo -E` keeps XDG_RUNTIME_DIR."""
    folder = tmp_path / "run" / "conclave"
    folder.mkdir(parents=True)
    for each in (folder, folder.parent):
        os.chown(each, MALLORY, MALLORY)

    assert not is_foreign(folder)


@pytest.mark.usefixtures("any_umask")
def test_new_files_and_folders_are_private_under_any_umask(tmp_path: Path) -> None:
    make_folder(tmp_path / "a" / "b")
    os.close(open_new(tmp_path / "new"))
    os.close(open_log(tmp_path / "log"))

    modes = {path.name: stat.S_IMODE(path.stat().st_mode) for path in tmp_path.rglob("*")}
    assert modes == {"a": 0o700, "b": 0o700, "new": 0o600, "log": 0o600}
