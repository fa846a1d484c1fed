"""When a supervisor fails or has to end, the next request of a client reports the cause.

The cases: a bug in the supervisor, a deleted data directory, and a node directory that cannot be
used.
"""

from __future__ import annotations

import asyncio
import shutil
from collections.abc import Callable, Mapping
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, cast

import pytest

from conclave.cluster.client.client import ClusterClient
from conclave.cluster.host import exit_message
from conclave.cluster.management.boundary import Boundary
from conclave.cluster.management.http import ManagementSocket
from conclave.cluster.model.errors import ClusterError, NotRunning
from tests.support.cluster_daemon import Daemon


class BrokenSupervisor:
    """A supervisor whose every method raises, as if it had a bug."""

    def status(self) -> Any:
        raise KeyError("missing")

    history = metrics = status

    async def call(self, method: str, params: Mapping[str, Any]) -> Any:
        raise KeyError(method)


@pytest.mark.parametrize(
    "send_request",
    [
        ClusterClient.status,
        ClusterClient.history,
        ClusterClient.metrics,
        lambda client: list(client.events(follow=True)),
        ClusterClient.ping,
    ],
    ids=["status", "history", "metrics", "events", "command"],
)
def test_bug_in_the_supervisor_is_reported_as_its_failure(
    send_request: Callable[[ClusterClient], object],
) -> None:
    async def serve_and_request(path: Path) -> object:
        management = ManagementSocket(cast(Any, BrokenSupervisor()), Boundary("default"))
        await management.listen(path)
        asyncio.get_running_loop().set_exception_handler(lambda *_: None)  # do not end the test
        try:
            return await asyncio.to_thread(send_request, ClusterClient(socket=path))
        finally:
            await management.close()

    with (
        TemporaryDirectory(prefix="c", dir="/tmp") as folder,
        pytest.raises(ClusterError, match="the supervisor failed") as failure,
    ):
        asyncio.run(serve_and_request(Path(folder, "ctl.sock")))

    assert not isinstance(failure.value, NotRunning)


@pytest.mark.e2e
def test_deleted_data_directory_ends_the_cluster_with_a_reason(tmp_path: Path) -> None:
    data = tmp_path / "data"
    with Daemon(data, nodes=1) as daemon:
        events = daemon.client.events(follow=True)
        next(events)

        shutil.rmtree(data, ignore_errors=True)
        data.mkdir(exist_ok=True)  # as if an event had been written during the deletion
        (data / "events.jsonl").touch()

        *_, last = events
        assert "was deleted" in last["reason"]
        daemon.wait()
        assert not data.exists()
        with pytest.raises(NotRunning, match=f"data directory {data} was deleted"):
            daemon.client.status()
        assert exit_message.take(daemon.paths.runtime)
        assert exit_message.read(daemon.paths.runtime) == ""


@pytest.mark.e2e
def test_node_with_an_unusable_directory_fails_to_start_until_it_is_repaired(
    tmp_path: Path,
) -> None:
    with Daemon(tmp_path, nodes=1) as daemon:
        daemon.client.kill(["n1"])
        shutil.rmtree(tmp_path / "n1")
        (tmp_path / "n1").write_text("no directory")

        with pytest.raises(ClusterError, match="cannot use"):
            daemon.client.start(["n1"])

        (tmp_path / "n1").unlink()
        daemon.client.start(["n1"])
