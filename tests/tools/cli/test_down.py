"""`down` returns only when the supervisor has exited, however long its clean-up takes."""

from __future__ import annotations

import subprocess
from collections.abc import Iterator

import pytest

from conclave.cluster.client import client, supervisor_process
from conclave.cluster.client.client import ClusterClient
from conclave.cluster.model.errors import WaitTimeout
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

    with pytest.raises(WaitTimeout, match="still runs"):
        ClusterClient("default").down(timeout_ms=100)
