"""Kill of all processes, and power cuts of the whole host."""

from __future__ import annotations

import shutil
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from random import Random

import psutil
import pytest

from tests.e2e.conftest import cluster_name
from tests.store.crash.trace import Call, Disk, lay_out, read_trace
from tests.store.crash.witness import compiled_shim
from tests.support.live_cluster import LiveCluster
from tests.support.process_end import end_all
from tests.support.writers import Writers

pytestmark = pytest.mark.e2e


def by_name(cluster: LiveCluster) -> dict[str, psutil.Process]:
    status = cluster.status()
    zygote = status["supervisor"]["zygote_pid"]
    assert zygote is not None
    pids = {"supervisor": status["supervisor"]["pid"], "zygote": zygote}
    pids |= {node["name"]: node["pid"] for node in status["nodes"] if node["pid"]}
    return {name: psutil.Process(pid) for name, pid in pids.items()}


def test_cluster_has_exactly_its_processes(cluster: LiveCluster) -> None:
    named = by_name(cluster)

    assert {process.pid for process in cluster.processes()} == {p.pid for p in named.values()}
    assert cluster.shared_memory_files() == []
    names = {name: process.name() for name, process in named.items()}
    assert {names[node] for node in cluster.names} == {"conclave-n1", "conclave-n2", "conclave-n3"}


@pytest.mark.smoke
def test_kill_9_of_every_process_loses_nothing(cluster: LiveCluster) -> None:
    with Writers(cluster.endpoints, prefix="power") as writers:
        writers.more(100)
        processes = cluster.processes()
        end_all(processes)

    assert len(processes) == 5
    assert cluster.processes() == []
    cluster.up()
    writers.assert_nothing_lost(cluster.assert_equal_contents())
    for name in cluster.names:
        cluster.assert_serves(name)


@dataclass(frozen=True)
class Watched:
    """A stopped cluster, the recorded file operations of its processes, and its writers."""

    cluster: LiveCluster
    root: Path
    calls: list[Call]
    writers: Writers

    def after_cut(self, calls: list[Call], chance: Random) -> None:
        """Start the cluster on the files that a power cut after `calls` may leave."""
        disk = Disk({})
        for call in calls:
            disk.play(call)
        shutil.rmtree(self.root)
        self.root.mkdir()
        lay_out(disk.unplugged(chance), self.root)
        self.cluster.up()


@pytest.fixture(scope="module")
def watched(
    request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[Watched]:
    folder = tmp_path_factory.mktemp("watched")
    host, trace = folder / "host", folder / "trace"
    cluster = LiveCluster(host, f"{cluster_name(request)}-cut")
    root = host / "data"
    root.mkdir()
    shim = {"SHIM_ROOT": str(root), "SHIM_TRACE": str(trace)}
    shim["LD_PRELOAD"] = str(compiled_shim(folder))
    cluster.home.environment.update(shim)
    try:
        cluster.up()
        with Writers(cluster.endpoints, prefix="cut") as writers:
            writers.more(100)
            end_all(cluster.processes())
        for name in shim:
            del cluster.home.environment[name]
        yield Watched(cluster, root, read_trace(trace, root), writers)
    finally:
        cluster.close()


@pytest.mark.smoke
def test_power_cut_of_the_whole_host_loses_nothing(
    watched: Watched, request: pytest.FixtureRequest
) -> None:
    """Unsynced data of the nodes and of the supervisor is removed."""
    cluster = watched.cluster
    for seed in range(int(request.config.getoption("--crash-seeds"))):
        watched.after_cut(watched.calls, Random(seed))

        watched.writers.assert_nothing_lost(cluster.assert_equal_contents())
        end_all(cluster.processes())


def test_power_cut_of_a_first_start_is_no_obstacle(
    watched: Watched, request: pytest.FixtureRequest
) -> None:
    """The first start is interrupted at any point. The next one succeeds without a quarantine."""
    cluster = watched.cluster
    served = next(n for n, call in enumerate(watched.calls) if "started" in call.path)
    for seed in range(int(request.config.getoption("--crash-seeds"))):
        chance = Random(seed)
        watched.after_cut(watched.calls[: chance.randrange(served)], chance)

        for name in cluster.names:
            cluster.assert_serves(name)
        end_all(cluster.processes())
