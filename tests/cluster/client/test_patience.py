"""Clients of a supervisor that is paused, or that hangs."""

from __future__ import annotations

import os
import signal
import socket
import subprocess
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from threading import Timer

import pytest

from conclave.cluster.client import unix_http
from conclave.cluster.client.patience import Patience, Unresponsive
from conclave.cluster.client.unix_http import dial, request_json
from conclave.cluster.directories.known_clusters import describe
from conclave.cluster.model.errors import WaitTimeout
from conclave.cluster.process.forker import ANSWER_TIMEOUT_S
from conclave.tools.api.cluster import Cluster
from conclave.tools.cli.machine_check import check_supervisors
from tests.support.cluster_daemon import Daemon
from tests.support.process_end import wait_ended
from tests.support.terminal import CONCLAVE

SOON_S = 8.0
"""Less than the limit for a supervisor that is only silent."""


@pytest.fixture(scope="module")
def running(clusters: None, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Daemon]:
    with Daemon(tmp_path_factory.mktemp("shared")) as daemon:
        yield daemon


@pytest.fixture
def daemon(running: Daemon, monkeypatch: pytest.MonkeyPatch) -> Daemon:
    find_by_name(running, monkeypatch)
    return running.repair()


def find_by_name(daemon: Daemon, monkeypatch: pytest.MonkeyPatch) -> None:
    for name in ("XDG_RUNTIME_DIR", "XDG_DATA_HOME"):
        monkeypatch.setenv(name, daemon.environment[name])


@contextmanager
def paused(daemon: Daemon) -> Iterator[None]:
    daemon.process.send_signal(signal.SIGSTOP)
    began = time.monotonic()
    try:
        yield
    finally:
        daemon.process.send_signal(signal.SIGCONT)
    assert time.monotonic() - began < SOON_S


@contextmanager
def full_backlog(path: Path) -> Iterator[None]:
    with ExitStack() as connections:
        with suppress(BlockingIOError):
            for _ in range(900):
                connections.enter_context(dial(path, 0.0))
            pytest.skip("the listen backlog is longer than the usual limit of open files")
        yield


def test_error_names_the_process_and_the_way_out(daemon: Daemon) -> None:
    pid = daemon.process.pid
    with paused(daemon), pytest.raises(Unresponsive, match=rf"process {pid}\) is paused") as error:
        daemon.client.health()

    assert f"kill -CONT {pid}" in error.value.hint
    assert "conclave down -c default" in error.value.hint


def test_waits_end_at_their_timeout(daemon: Daemon) -> None:
    cluster = Cluster("default")
    with paused(daemon):
        for wait in (lambda: cluster.wait("ready", 0.1), lambda: cluster.wait_leader(0.1)):
            with pytest.raises(WaitTimeout, match="is paused"):
                wait()


def test_wait_outlasts_a_pause(daemon: Daemon) -> None:
    with paused(daemon):
        Timer(1.0, daemon.process.send_signal, [signal.SIGCONT]).start()

        assert daemon.client.wait("ready")["condition"] == "ready"


def test_command_that_has_failed_does_not_run_later(daemon: Daemon) -> None:
    with paused(daemon), pytest.raises(Unresponsive):
        daemon.client.kill(["n3"])

    assert daemon.node("n3")["state"] == "running"
    assert not daemon.events("node.signalled")


def test_full_backlog_is_not_taken_for_a_stopped_cluster(daemon: Daemon) -> None:
    with paused(daemon), full_backlog(daemon.paths.socket), pytest.raises(Unresponsive) as error:
        daemon.client.status()

    assert error.value.data == {"pid": daemon.process.pid, "paused": True}


def test_doctor_names_a_paused_supervisor(daemon: Daemon) -> None:
    assert check_supervisors([describe("default")]) == []
    with paused(daemon):
        (finding,) = check_supervisors([describe("default")])

    assert finding.level == "fail"
    assert f"kill -CONT {daemon.process.pid}" in finding.fix


def test_ls_names_a_paused_supervisor(daemon: Daemon) -> None:
    with paused(daemon):
        listed = subprocess.run([*CONCLAVE, "ls"], capture_output=True, text=True, check=True)

    assert "default  running" in listed.stdout
    assert f"kill -CONT {daemon.process.pid}" in listed.stderr


def test_long_command_of_a_responsive_supervisor_is_no_silence(
    daemon: Daemon, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(unix_http, "PING_S", 0.1)
    call = b'{"method": "wait", "params": {"condition": "ready", "for_ms": 2500}}'

    answer = request_json(daemon.paths.socket, "POST", "/v1/rpc", call, timeout_s=Patience(60, 2))

    assert answer["ok"]


def test_silent_listener_is_given_up_before_the_time_of_the_command(tmp_path: Path) -> None:
    with socket.socket(socket.AF_UNIX) as listener:
        folder = os.open(tmp_path, os.O_PATH)
        listener.bind(f"/proc/self/fd/{folder}/s")
        os.close(folder)
        listener.listen()

        with pytest.raises(Unresponsive, match=rf"process {os.getpid()}\) did not respond"):
            request_json(tmp_path / "s", "GET", "/v1/status", timeout_s=Patience(3600, 0.1))


@pytest.mark.e2e
def test_down_ends_a_paused_cluster(tmp_path: Path) -> None:
    with Daemon(tmp_path) as daemon:
        below = daemon.descendants()
        daemon.process.send_signal(signal.SIGSTOP)

        assert daemon.client.down()["stopped"] == ["n1", "n2", "n3"]
        assert daemon.wait() == 0
        wait_ended(below)


def test_paused_zygote_is_replaced_at_once(daemon: Daemon) -> None:
    [zygote] = [each for each in daemon.descendants() if each.name() == "conclave-zygote"]
    daemon.client.kill(["n3"])
    zygote.suspend()
    began = time.monotonic()

    daemon.client.start(["n3"])

    assert time.monotonic() - began < ANSWER_TIMEOUT_S
