"""Default time limits count the time without progress."""

from __future__ import annotations

import asyncio
import os
import shutil
import signal
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from conclave import Cluster
from conclave.cluster.client.launch import launch
from conclave.cluster.client.patience import Patience
from conclave.cluster.client.unix_http import request_json
from conclave.cluster.directories.known_clusters import usual_socket
from conclave.cluster.host.deadline import Deadline
from conclave.cluster.host.store_watch import StoreWatch
from conclave.cluster.model.errors import ClusterError, StartFailed, WaitTimeout
from conclave.cluster.operations.turns import Turns
from conclave.cluster.settings.config import ANY_PORTS, ClusterConfig, paths_of
from conclave.node.client.etcd_client import EtcdClient
from conclave.progress import Step, listening, report
from tests.support.home import at_home

PATIENCE_S = 300


async def work(seconds: float) -> None:
    """Report in each pass of the event loop."""
    end = time.monotonic() + seconds
    while time.monotonic() < end:
        report("working", 0)
        await asyncio.sleep(0)


def test_operation_waits_beyond_its_default_limit_for_one_that_makes_progress() -> None:
    async def main() -> list[BaseException | None]:
        turns = Turns()
        calls = [
            turns.run("replace", lambda: work(1.5)),
            turns.run("add", lambda: work(0), Deadline.of(None, 1_000)),
            turns.run("remove", lambda: work(0), Deadline.of(100, 1_000)),
        ]
        return await asyncio.gather(*calls, return_exceptions=True)

    _, by_default, given = asyncio.run(main())

    assert by_default is None
    assert isinstance(given, WaitTimeout)


def test_default_limit_expires_when_the_progress_ends() -> None:
    async def main() -> None:
        async with Deadline(50).enforced():
            await work(0.1)
            await asyncio.sleep(PATIENCE_S)

    with pytest.raises(TimeoutError):
        asyncio.run(main())


def test_store_makes_progress_only_when_it_changes(tmp_path: Path) -> None:
    watch, steps = StoreWatch(tmp_path), list[Step]()
    (tmp_path / "member").mkdir()
    with listening(steps.append):
        watch.look("first")
        (tmp_path / "member" / "db").write_bytes(b"1")
        watch.look("written")
        watch.look("idle")
        watch.look("applied", 1, 2)

    assert steps == [Step("written", 0), Step("applied", 1, 2)]


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    with (
        at_home(tmp_path_factory.mktemp("progress")),
        Cluster.up(3, name="progress", ephemeral=True, ready_timeout=PATIENCE_S) as cluster,
    ):
        cluster.kv.put("key", "value")
        yield cluster


@pytest.fixture
def seeded(cluster: Cluster, tmp_path: Path) -> Iterator[ClusterConfig]:
    with EtcdClient(cluster.status()["endpoints"], timeout_s=PATIENCE_S) as client:
        client.members()  # linearizable, so the member has the key
        (tmp_path / "seed.db").write_bytes(b"".join(client.snapshot()))
    with at_home(tmp_path):
        yield ClusterConfig(name="seeded", seed_path=str(tmp_path / "seed.db"), port_base=ANY_PORTS)


@pytest.mark.e2e
def test_client_receives_the_progress_of_a_command(cluster: Cluster) -> None:
    steps = list[Step]()
    with listening(steps.append):
        cluster.client.save("state")

    assert steps


@pytest.mark.e2e
def test_stuck_command_fails_and_names_the_node(cluster: Cluster) -> None:
    patience = Patience(PATIENCE_S)
    patience.extends = True
    call = (
        b'{"method": "defrag", "params": {"nodes": ["n3"], "timeout_ms": 1500}, "deadline_ms": 600}'
    )
    pid = cluster.status()["nodes"][2]["pid"]
    assert pid is not None
    os.kill(pid, signal.SIGSTOP)
    try:
        with pytest.raises(ClusterError, match="n3: cannot defragment it: timed out after 300 ms"):
            cluster.defrag("n3", timeout=0.3)
        with pytest.raises(WaitTimeout, match="600 ms without progress"):
            request_json(usual_socket("progress"), "POST", "/v1/rpc", call, timeout_s=patience)
    finally:
        os.kill(pid, signal.SIGCONT)


@pytest.mark.e2e
def test_refused_replace_names_the_paused_node(cluster: Cluster) -> None:
    cluster.pause("n2")
    try:
        with pytest.raises(ClusterError, match="quorum would be lost") as refused:
            cluster.replace("n3")
    finally:
        cluster.resume("n2")

    assert "conclave resume n2" in refused.value.hint


@pytest.mark.e2e
def test_snapshot_is_converted_before_any_node_starts(seeded: ClusterConfig) -> None:
    for line in launch(seeded, timeout_s=PATIENCE_S, owner=os.getpid()):
        if line["phase"] == "zygote":
            assert all(paths_of(seeded).database(name).exists() for name in seeded.names)
            os.unlink(seeded.seed_path)

    assert Cluster("seeded").kv.get("key") == b"value"


@pytest.mark.e2e
def test_interrupted_first_start_is_completed_by_the_next(seeded: ClusterConfig) -> None:
    def interrupt(step: Step) -> None:
        if step.activity == "copying the data for n2":
            raise KeyboardInterrupt

    with pytest.raises(KeyboardInterrupt), listening(interrupt):
        list(launch(seeded, timeout_s=PATIENCE_S, owner=os.getpid()))
    list(launch(seeded, timeout_s=PATIENCE_S, owner=os.getpid()))

    assert Cluster("seeded").kv.get("key") == b"value"


@pytest.mark.e2e
def test_lost_stores_are_not_created_from_the_snapshot_again(seeded: ClusterConfig) -> None:
    list(launch(seeded, timeout_s=PATIENCE_S, owner=os.getpid()))
    Cluster("seeded").client.down()
    for name in seeded.names:
        shutil.rmtree(paths_of(seeded).folder(name))

    with pytest.raises(StartFailed, match="there is no data"):
        list(launch(seeded, timeout_s=PATIENCE_S, owner=os.getpid()))
