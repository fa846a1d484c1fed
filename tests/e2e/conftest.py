"""Clusters for the end-to-end tests: one per module, or a new one per test.

Their names contain the pytest-xdist worker, so that a process list shows the owner.
"""

from __future__ import annotations

import os
import signal
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

from tests.support.etcd_cluster import EtcdCluster
from tests.support.judged_server import JudgedServer
from tests.support.live_cluster import LiveCluster, running_cluster

ETCD_FLAGS = ["--unsafe-no-fsync", "--heartbeat-interval=50", "--bcrypt-cost=4"]
ENGINES = {
    "conclave": (),
    "etcd": ("--engine", "etcd", "--heartbeat-interval", "50", "--election-timeout", "500"),
}
"""Options of `up`. Both engines get equal timings."""
STABLE_LEADER = ("--election-timeout", "3000")
"""With these options, a leader that waits for a CPU keeps its term. A killed one is still replaced
at once."""
on_every_engine = pytest.mark.parametrize("shared", ENGINES, indirect=True)
"""For tests of `cluster` that must also pass with a real etcd."""
on_own_engine = pytest.mark.parametrize("shared", ["conclave"], indirect=True)
"""Shares the cluster of `on_every_engine`, instead of starting a third."""
WORKER = os.environ.get("PYTEST_XDIST_WORKER", "main")


def cluster_name(request: pytest.FixtureRequest) -> str:
    """A cluster name from worker and module, with valid length."""
    module = request.path.stem.removeprefix("test_").replace("_", "-")
    return f"{WORKER}-{module}"[:32].rstrip("-")


@pytest.fixture(scope="session", autouse=True)
def orderly_end() -> Iterator[None]:
    """Take the clusters down after SIGTERM, as after SIGINT."""

    def interrupt(*_: object) -> None:
        raise KeyboardInterrupt

    before = signal.signal(signal.SIGTERM, interrupt)
    yield
    signal.signal(signal.SIGTERM, before)


@pytest.fixture(scope="module")
def shared(
    clusters: None, request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[LiveCluster]:
    """Three nodes shared by the tests of a module. A parameter selects the engine."""
    name, engine = cluster_name(request), getattr(request, "param", "conclave")
    directory = tmp_path_factory.mktemp("shared")
    stable = STABLE_LEADER if request.node.get_closest_marker("stable_leader") else ()
    with running_cluster(directory, name, 3, *ENGINES[engine], *stable) as cluster:
        yield cluster


@pytest.fixture
def cluster(shared: LiveCluster) -> Iterator[LiveCluster]:
    yield shared
    shared.heal()


@pytest.fixture
def fresh(
    clusters: None, request: pytest.FixtureRequest, tmp_path: Path
) -> Iterator[Callable[..., LiveCluster]]:
    """Return a function that starts a cluster for this test: `fresh(size)`."""
    name = cluster_name(request)
    with ExitStack() as stack:

        def make(size: int = 3, *arguments: str) -> LiveCluster:
            number = len(list(tmp_path.iterdir()))
            directory = tmp_path / str(number)
            return stack.enter_context(running_cluster(directory, name, size, *arguments))

        yield make


@pytest.fixture(scope="module")
def etcd(clusters: None, tmp_path_factory: pytest.TempPathFactory) -> Iterator[EtcdCluster]:
    """Three members of a real etcd, with a long election timeout for busy machines."""
    directory = tmp_path_factory.mktemp("etcd")
    with EtcdCluster(directory, flags=[*ETCD_FLAGS, "--election-timeout=3000"]) as running:
        yield running


@pytest.fixture(scope="module", params=["conclave", "etcd"])
def server(
    clusters: None, request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[JudgedServer]:
    """conclave, then a real etcd, each shared by the tests of a module."""
    directory = tmp_path_factory.mktemp(request.param)
    if request.param == "etcd":
        with EtcdCluster(directory, flags=[*ETCD_FLAGS, "--election-timeout=500"]) as etcd:
            yield JudgedServer.of_etcd(etcd)
    else:
        with running_cluster(directory, cluster_name(request)) as cluster:
            yield JudgedServer.of_conclave(cluster)
