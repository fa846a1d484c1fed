"""`down` returns only when the supervisor has exited, however long its clean-up takes."""

from __future__ import annotations

import signal
import subprocess
import sys
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

import pytest

from conclave.cluster.client import client, supervisor_process
from conclave.cluster.client.client import ClusterClient
from conclave.cluster.directories.known_clusters import describe
from conclave.cluster.model.errors import Held, WaitTimeout
from tests.support.management_server import ManagementServer


@pytest.fixture
def supervisor(
    server: ManagementServer, request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch
) -> Iterator[None]:
    """A process that stands for the supervisor and exits after some seconds. The server of its
    socket runs in the test's process."""
    with subprocess.Popen(["sleep", str(request.param)]) as process:
        server.verbs = {"ping": lambda _: {"pid": process.pid}, "down": lambda _: {}}
        monkeypatch.setattr(supervisor_process, "listening_pid", lambda _: process.pid)
        yield
        process.kill()


@pytest.mark.parametrize("supervisor", ["0.6"], indirect=True)
@pytest.mark.usefixtures("supervisor")
def test_supervisor_with_much_to_remove_is_waited_for(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(client, "GRACE_MS", 100)

    assert ClusterClient("default").down(timeout_ms=60_000) == {}


@pytest.mark.parametrize("supervisor", ["60"], indirect=True)
@pytest.mark.usefixtures("supervisor")
def test_supervisor_that_does_not_end_is_reported(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(client, "GRACE_MS", 100)

    with pytest.raises(WaitTimeout, match="is still running"):
        ClusterClient("default").down(timeout_ms=100)


HANGING = """
import fcntl, os, signal, socket, sys, time
signal.signal(signal.SIGTERM, signal.SIG_IGN)
os.chdir(sys.argv[1])
lock = open("pid", "w")
fcntl.flock(lock, fcntl.LOCK_EX)
print(os.getpid(), end="", file=lock, flush=True)
data_lock = open(sys.argv[2], "w")
listener = socket.socket(socket.AF_UNIX)
listener.bind("ctl.sock")
listener.listen()
print(flush=True)
time.sleep(60)
"""


@pytest.mark.parametrize("has_lock", [True, False])
def test_down_kills_a_hanging_process_only_if_it_has_the_lock_of_the_cluster(
    home: Path, monkeypatch: pytest.MonkeyPatch, has_lock: bool
) -> None:

    monkeypatch.setattr(client, "GRACE_MS", 0)
    monkeypatch.setattr(client, "LATE_S", 0.1)
    known = describe("default")
    for folder in (known.socket.parent.parent, known.socket.parent, known.directory):
        folder.mkdir(mode=0o700, parents=True, exist_ok=True)
    lock = known.directory / ("supervisor.lock" if has_lock else "other")
    command = [sys.executable, "-c", HANGING, str(known.socket.parent), str(lock)]
    with subprocess.Popen(command, stdout=subprocess.PIPE) as process:
        assert process.stdout is not None
        process.stdout.readline()
        with suppress(Held):
            ClusterClient("default").down(timeout_ms=0)
        ended = process.poll()
        process.kill()

    assert ended == (-signal.SIGKILL if has_lock else None)
