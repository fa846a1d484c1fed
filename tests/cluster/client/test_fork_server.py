"""The fork server of a program that starts several clusters, with real clusters of one node."""

from __future__ import annotations

import os
import resource
import signal
import subprocess
import sys
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path
from tempfile import TemporaryDirectory

import psutil
import pytest

from conclave import syscalls
from conclave.cluster.client.fork_server import ForkServer, preload, release
from conclave.node.client.etcd_client import EtcdClient
from conclave.node.proto import rpc
from conclave.tools.api.cluster import Cluster
from conclave.transport.readable import readable
from tests.support.descriptors import descriptors_reused
from tests.support.polling import until
from tests.support.process_end import wait_ended

pytestmark = pytest.mark.e2e

START_S = 120.0
"""Only ends a hang."""
PROGRAM = """
import os, signal
from conclave import Cluster
cluster = Cluster.up(2, ephemeral=True, ready_timeout=120)
print(os.getpid(), cluster.status()["directory"], flush=True)
signal.pause()
"""


@pytest.fixture
def home() -> Iterator[Path]:
    """A new runtime directory, with a short path for sockets."""
    with TemporaryDirectory(prefix="c", dir="/tmp") as directory:
        yield Path(directory)


def fork_servers(owner: int) -> list[psutil.Process]:
    """The fork servers that end with a process."""
    found = []
    for process in psutil.process_iter(["cmdline"]):
        command = process.info["cmdline"] or [""]
        if "conclave.cluster" in command and command[-1] == str(owner):
            found.append(process)
    return [process for process in found if process.name() == "conclave-fork"]


def test_supervisor_gets_the_environment_and_limits_of_the_call(
    home: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A supervisor with another XDG_RUNTIME_DIR would not be found."""
    monkeypatch.setenv("XDG_RUNTIME_DIR", str(home / "a"))
    with Cluster.up(1, ephemeral=True, ready_timeout=START_S):
        before = fork_servers(os.getpid())
    (home / "gone").mkdir()
    monkeypatch.chdir(home / "gone")
    (home / "gone").rmdir()
    monkeypatch.setenv("XDG_RUNTIME_DIR", str(home / "b"))
    core = resource.getrlimit(resource.RLIMIT_CORE)
    resource.setrlimit(resource.RLIMIT_CORE, (0, core[1]))

    try:
        with Cluster.up(1, ephemeral=True, ready_timeout=START_S) as cluster:
            supervisor = cluster.status()["supervisor"]["pid"]
            assert resource.prlimit(supervisor, resource.RLIMIT_CORE) == (0, core[1])
            assert (home / "b/conclave" / cluster.client.name / "ctl.sock").exists()
    finally:
        resource.setrlimit(resource.RLIMIT_CORE, core)
    assert len(before) == 1
    assert fork_servers(os.getpid()) == before


def test_program_with_many_open_files_starts_and_stops_a_cluster(
    home: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """`select.select` refuses descriptors above 1,023."""
    monkeypatch.setenv("XDG_RUNTIME_DIR", str(home))
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))
    release()  # so that the fork server is started with these files open, too
    with ExitStack() as opened:
        opened.callback(resource.setrlimit, resource.RLIMIT_NOFILE, (soft, hard))
        for _ in range(1_100):
            opened.enter_context(open(os.devnull))

        with Cluster.up(1, ephemeral=True, ready_timeout=START_S) as cluster:
            cluster.kill("n1").start("n1").wait("ready")


def test_killed_fork_server_is_replaced(home: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("XDG_RUNTIME_DIR", str(home))
    with Cluster.up(1, ephemeral=True, ready_timeout=START_S) as first:
        killed = fork_servers(os.getpid())
        for process in killed:
            process.kill()
        wait_ended(killed)

        with Cluster.up(1, ephemeral=True, ready_timeout=START_S):
            assert first.status()["state"] == "READY"


def test_unsynced_writes_survive_the_kill_of_all_nodes(
    home: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("XDG_RUNTIME_DIR", str(home))
    with Cluster.up(1, ephemeral=True, ready_timeout=START_S) as cluster:
        with EtcdClient(cluster.endpoints) as client:
            client.put(rpc.PutRequest(key=b"k", value=b"v"))
        before = cluster["n1"].status["pid"]
        filtered = "Seccomp:\t2" in Path(f"/proc/{before}/status").read_text()
        cluster.kill("all").start("all")

        with EtcdClient(cluster.endpoints) as client:
            assert client.range(rpc.RangeRequest(key=b"k")).kvs[0].value == b"v"
        assert cluster["n1"].status["pid"] != before
        assert filtered


def test_fork_server_and_clusters_end_with_a_killed_program(home: Path) -> None:
    environment = {**os.environ, "XDG_RUNTIME_DIR": str(home)}
    with subprocess.Popen(
        [sys.executable, "-c", PROGRAM], env=environment, stdout=subprocess.PIPE, text=True
    ) as program:
        assert program.stdout is not None
        owner, directory = program.stdout.readline().split()
        (pid,) = home.glob("conclave/*/pid")
        supervisor = psutil.Process(int(pid.read_text()))
        servers = fork_servers(int(owner))
        members = supervisor.children(recursive=True)
        program.send_signal(signal.SIGKILL)

    assert len(servers) == 1
    wait_ended([*servers, supervisor, *members])
    assert not Path(directory).exists()
    assert list(home.glob("conclave/*")) == []


def test_paused_fork_server_is_resumed(home: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("XDG_RUNTIME_DIR", str(home))
    with Cluster.up(1, ephemeral=True, ready_timeout=START_S):
        for server in fork_servers(os.getpid()):
            server.suspend()
        with Cluster.up(1, ephemeral=True, ready_timeout=START_S) as second:
            assert second.status()["state"] == "READY"


def test_fork_server_has_ended_when_it_is_released() -> None:
    """Otherwise it would outlive a command that has refused to start a cluster."""
    for _ in range(3):
        preload()
        (server,) = until(lambda: fork_servers(os.getpid()))
        pidfd = syscalls.pidfd_open(server.pid)

        release()

        ended = readable(pidfd, timeout_s=0)
        os.close(pidfd)
        assert ended


def test_second_close_has_no_effect() -> None:
    """After Ctrl-C has interrupted `release`, it runs again at the exit of the program."""
    server = ForkServer()

    with descriptors_reused(server.close):
        server.close()
