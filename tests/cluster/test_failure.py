"""Supervisors that fail, or have to end: the cause reaches the user by whatever is asked next."""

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
from conclave.cluster.management.http import ManagementSocket
from conclave.cluster.model.errors import ClusterError, NotRunning
from tests.support.cluster_daemon import Daemon


class Broken:
    """A supervisor with a defect in everything that it can be asked."""

    def status(self) -> Any:
        """Fail."""
        raise KeyError("missing")

    history = metrics = status

    async def call(self, method: str, params: Mapping[str, Any]) -> Any:
        """Fail as well."""
        raise KeyError(method)


@pytest.mark.parametrize(
    "ask",
    [
        ClusterClient.status,
        ClusterClient.history,
        ClusterClient.metrics,
        lambda client: list(client.events(follow=True)),
        ClusterClient.ping,
    ],
    ids=["status", "history", "metrics", "events", "verb"],
)
def test_defect_of_the_supervisor_is_told_as_one(ask: Callable[[ClusterClient], object]) -> None:
    async def fail(path: Path) -> object:
        management = ManagementSocket(cast(Any, Broken()))
        await management.listen(path)
        asyncio.get_running_loop().set_exception_handler(lambda *_: None)  # the daemon's ends it
        try:
            return await asyncio.to_thread(ask, ClusterClient(socket=path))
        finally:
            await management.close()

    with (
        TemporaryDirectory(prefix="c", dir="/tmp") as short,
        pytest.raises(ClusterError, match="the supervisor failed") as failure,
    ):
        asyncio.run(fail(Path(short, "ctl.sock")))

    assert not isinstance(failure.value, NotRunning)


@pytest.mark.e2e
def test_deleted_data_directory_ends_the_cluster_and_is_told(tmp_path: Path) -> None:
    data = tmp_path / "data"
    with Daemon(data, nodes=1) as daemon:
        events = daemon.client.events(follow=True)
        next(events)

        shutil.rmtree(data, ignore_errors=True)
        data.mkdir(exist_ok=True)  # as if an event had come in the middle of it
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
def test_node_without_a_place_to_start_in_is_told_and_harms_nothing(tmp_path: Path) -> None:
    with Daemon(tmp_path, nodes=1) as daemon:
        daemon.client.kill(["n1"])
        shutil.rmtree(tmp_path / "n1")
        (tmp_path / "n1").write_text("no directory")

        with pytest.raises(ClusterError, match="cannot use"):
            daemon.client.start(["n1"])

        (tmp_path / "n1").unlink()
        daemon.client.start(["n1"])
