"""The launcher against real daemons."""

from __future__ import annotations

import fcntl
import os
import subprocess
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from conclave.cluster.client.client import ClusterClient, known_clusters
from conclave.cluster.client.launch import launch
from conclave.cluster.daemon.directory import ClaimedDirectories
from conclave.cluster.directories.known_clusters import holder
from conclave.cluster.directories.removal import remove
from conclave.cluster.host.places import location_file, runtime_root, write_json
from conclave.cluster.model.errors import (
    Conflict,
    Held,
    NotRunning,
    PortHeld,
    StartFailed,
    WaitTimeout,
)
from conclave.cluster.settings.config import ClusterConfig, ClusterPaths, paths_of
from conclave.transport.claim import Claim
from tests.support.cluster_daemon import Daemon

HANG_S = 120.0
"""Only ends a hang."""


@pytest.fixture(scope="module")
def running(clusters: None, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Daemon]:
    with Daemon(tmp_path_factory.mktemp("launch") / "data") as daemon:
        yield daemon


@pytest.fixture(autouse=True)
def home_of_its_own(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """A private home directory, because a cluster with `--data` records its location there."""
    monkeypatch.setenv("XDG_DATA_HOME", str(tmp_path / "home"))


@pytest.fixture
def daemon(running: Daemon, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Daemon:
    """A running cluster, and an environment in which it is the only one."""
    monkeypatch.setenv("XDG_RUNTIME_DIR", str(running.runtime))
    monkeypatch.setenv("XDG_DATA_HOME", str(tmp_path))
    return running.repair()


def runtime_directories() -> list[str]:
    return sorted(os.listdir(runtime_root()))


def test_launch_of_a_running_cluster_is_already_up(daemon: Daemon) -> None:
    [progress] = launch(daemon.config)

    assert progress["phase"] == "already-up"
    assert progress["status"]["supervisor"]["pid"] == daemon.process.pid


def test_launch_of_a_running_cluster_without_quorum_starts_its_nodes(daemon: Daemon) -> None:
    daemon.client.kill(["majority"])

    [progress] = launch(daemon.config)

    assert progress["status"]["state"] == "READY"
    assert [node["state"] for node in progress["status"]["nodes"]] == ["running"] * 3


def test_launch_of_a_running_cluster_in_another_size_is_a_conflict(daemon: Daemon) -> None:
    with pytest.raises(Conflict):
        list(launch(ClusterConfig(nodes=5)))


def test_launch_of_a_running_name_on_other_data_is_a_conflict(
    daemon: Daemon, tmp_path: Path
) -> None:
    with pytest.raises(Conflict):
        list(launch(ClusterConfig(directory=str(tmp_path))))


def test_launch_on_a_held_directory_is_refused_and_leaves_nothing(daemon: Daemon) -> None:
    with pytest.raises(Held) as refusal:
        list(launch(ClusterConfig(name="other", directory=str(daemon.paths.data))))

    assert refusal.value.data["pid"] == daemon.process.pid
    assert runtime_directories() == ["default"]
    assert daemon.client.status()["state"] == "READY"


def test_launch_during_a_shutdown_starts_a_new_supervisor(
    daemon: Daemon, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The old one holds its directories until it exits, after its socket is gone."""
    monkeypatch.setenv("TMPDIR", str(tmp_path))
    config = ClusterConfig(name="next", nodes=1, ephemeral=True)
    paths = paths_of(config)
    for directory in (paths.data, paths.runtime):
        directory.mkdir(parents=True)
    held = [Claim(str(path)) for path in (paths.lock, paths.pid)]

    def leave(_: float) -> None:
        while held:
            held.pop().close()

    monkeypatch.setattr(time, "sleep", leave)

    phases = [progress["phase"] for progress in launch(config, timeout_s=HANG_S)]
    ClusterClient("next").down()

    assert phases[-1] == "ready"
    assert not held


def test_launch_on_held_ports_is_refused_and_leaves_nothing(daemon: Daemon, tmp_path: Path) -> None:
    port = int(daemon.client.status()["endpoints"][0].rpartition(":")[2])

    with pytest.raises(PortHeld) as refusal:
        list(launch(ClusterConfig(name="other", nodes=1, port_base=port)))

    assert refusal.value.data["port"] == port
    assert runtime_directories() == ["default"]


@pytest.mark.parametrize("timeout_s", [0.0, 0.05])
def test_launch_out_of_time_is_undone(
    daemon: Daemon, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, timeout_s: float
) -> None:
    monkeypatch.setenv("TMPDIR", str(tmp_path))

    with pytest.raises(WaitTimeout):
        list(launch(ClusterConfig(name="hasty", ephemeral=True), timeout_s=timeout_s))

    assert runtime_directories() == ["default"]
    assert not list((tmp_path / f"conclave-{os.getuid()}-ephemeral").glob("hasty*"))


def test_launch_into_an_unwritable_directory_is_explained(daemon: Daemon, tmp_path: Path) -> None:
    (tmp_path / "file").write_text("")

    with pytest.raises(StartFailed, match="cannot use"):
        list(launch(ClusterConfig(name="other", directory=str(tmp_path / "file" / "data"))))


@pytest.mark.e2e
def test_launch_with_an_unusable_runtime_directory_is_explained(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("XDG_DATA_HOME", str(tmp_path))
    monkeypatch.setenv("XDG_RUNTIME_DIR", "/proc/version")

    with pytest.raises(StartFailed, match="cannot use /proc/version/conclave/other"):
        list(launch(ClusterConfig(name="other", nodes=1)))
    assert known_clusters() == []


def test_checking_the_locks_does_not_make_a_launch_fail(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    paths = ClusterPaths(tmp_path / "data", tmp_path / "run" / "other")
    paths.data.mkdir()
    looking = os.open(paths.lock, os.O_RDONLY | os.O_CREAT)
    fcntl.flock(looking, fcntl.LOCK_SH)
    monkeypatch.setattr(time, "sleep", lambda _: os.close(looking))

    directories = ClaimedDirectories(ClusterConfig(name="other"), paths)

    assert holder(paths.lock) == os.getpid()
    directories.leave(wipe=True)


def test_sockets_move_to_the_runtime_directory_if_the_data_directory_takes_none(
    tmp_path: Path,
) -> None:
    """Some file systems that are shared with a host take none. A file in the way has the same
    effect."""
    paths = ClusterPaths(tmp_path / "data", tmp_path / "run" / "other")
    paths.data.mkdir()
    paths.sockets.write_text("")

    directories = ClaimedDirectories(ClusterConfig(name="other"), paths)

    assert directories.paths.run_directory == paths.runtime
    directories.leave(wipe=False)


def test_down_of_a_supervisor_that_ends_meanwhile_is_not_running() -> None:
    class Late(ClusterClient):
        def ping(self) -> dict[str, Any]:
            """The answer of a supervisor that has ended since."""
            with subprocess.Popen(["true"]) as ended:
                pass
            return {"pid": ended.pid, "uptime_ms": 1.0}

    with pytest.raises(NotRunning):
        Late("other").down()


def test_known_clusters_are_found_without_asking_them(daemon: Daemon) -> None:
    [known] = known_clusters()

    assert (known.name, known.state, known.pid) == ("default", "running", daemon.process.pid)
    assert known.directory == daemon.paths.data
    assert known.socket == daemon.paths.socket


def test_remove_of_a_running_cluster_is_refused(daemon: Daemon) -> None:
    with pytest.raises(Conflict):
        remove("default")


def test_remove_of_an_absent_cluster_does_nothing(daemon: Daemon) -> None:
    assert remove("absent") is False


def test_remove_of_a_stopped_cluster_deletes_it(daemon: Daemon, tmp_path: Path) -> None:
    directory = tmp_path / "conclave" / "gone"
    (directory / "n1" / "db").mkdir(parents=True)
    (directory / "cluster.json").write_text("{}")

    assert remove("gone") is True
    assert not directory.exists()


def test_remove_spares_a_directory_that_another_cluster_has_taken(daemon: Daemon) -> None:
    """Two clusters had the same `--data`, one after the other."""
    pointer = location_file("former")
    pointer.parent.mkdir(parents=True)
    write_json(pointer, {"directory": str(daemon.paths.data)})

    assert remove("former") is True

    assert [known.name for known in known_clusters()] == ["default"]
    assert daemon.client.status()["state"] == "READY"
    assert (daemon.paths.data / "cluster.json").exists()


def test_remove_spares_a_running_cluster_behind_a_link(daemon: Daemon, tmp_path: Path) -> None:
    link = tmp_path / "conclave" / "link"
    link.parent.mkdir()
    link.symlink_to(daemon.paths.data)

    with pytest.raises(Held):
        remove("link")

    assert (daemon.paths.data / "cluster.json").exists()
