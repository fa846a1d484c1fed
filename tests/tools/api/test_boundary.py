"""The errors of the Python API: their classes, and hints that name the cluster."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterator

import pytest

import conclave
from conclave import AsyncCluster, Cluster, Conflict, Degraded, NoSuchNode, NotRunning
from conclave.tools.api.handle import NodeHandle
from conclave.tools.api.service_handle import ServiceHandle
from tests.support.conclave_process import ConclaveHome
from tests.support.home import at_home

pytestmark = pytest.mark.e2e
Call = Callable[[Cluster], object]


@pytest.fixture(scope="module")
def home(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ConclaveHome]:
    with at_home(tmp_path_factory.mktemp("boundary")) as home:
        yield home


@pytest.fixture(scope="module")
def c(home: ConclaveHome) -> Iterator[Cluster]:
    with Cluster.up(1, name="shop", ephemeral=True, ready_timeout="5m") as cluster:
        yield cluster


@pytest.fixture(scope="module")
def stopped(home: ConclaveHome) -> Cluster:
    with Cluster.up(1, ready_timeout="5m") as cluster:
        return cluster


def hint_of(kind: type[conclave.ClusterError], call: Callable[[], object]) -> str:
    with pytest.raises(kind) as raised:
        call()
    return raised.value.hint


OF_STOPPED: dict[str, Call] = {
    "constructor": lambda _: Cluster("default"),
    "method": lambda c: c.kill("n1"),
    "property": lambda c: c.endpoints,
    "operator": lambda c: c["n1"],
    "node": lambda c: NodeHandle(c.client, "n1").status,
    "keys": lambda c: c.kv.get("a"),
    "events": lambda c: c.follow_events(),
    "coroutine": lambda c: asyncio.run(AsyncCluster(c).status()),
}


@pytest.mark.parametrize("kind", OF_STOPPED)
def test_stopped_cluster_is_started_by_its_name(stopped: Cluster, kind: str) -> None:
    assert hint_of(NotRunning, lambda: OF_STOPPED[kind](stopped)) == "conclave up -c default"


@pytest.mark.parametrize("call", [Cluster, conclave.recover])
def test_unknown_name_is_not_started_as_an_empty_cluster(
    home: ConclaveHome, call: Callable[[str], object]
) -> None:
    assert hint_of(NotRunning, lambda: call("prod")) == "conclave ls"


def test_ended_ephemeral_cluster_is_not_started_as_an_empty_one(home: ConclaveHome) -> None:
    with Cluster.up(1, ephemeral=True, ready_timeout="5m") as cluster:
        pass

    assert hint_of(NotRunning, cluster.status) == "conclave ls"


def test_refused_launch_names_its_cluster(c: Cluster) -> None:
    hint = hint_of(Conflict, lambda: Cluster.up(3, name="shop", ephemeral=True))

    assert hint.startswith("conclave add -c shop, or conclave remove NODE -c shop")


def test_errors_of_the_caller_s_process_name_the_cluster(c: Cluster) -> None:
    c.kill("n1")
    try:
        of_keys = hint_of(Degraded, lambda: c.kv.put("a", "1"))
        of_service = hint_of(NoSuchNode, lambda: ServiceHandle(c.client, "app").port)
    finally:
        c.start().wait_leader()

    assert (of_keys, of_service) == ("conclave start all -c shop", "conclave service ls -c shop")


WITH_SELECTOR = (
    *("start", "stop", "restart", "kill", "pause", "paused", "resume", "defrag", "promote"),
    *("remove", "replace", "select", "logs", "partition", "heal", "transfer", "__getitem__"),
)
ON_UNKNOWN_NODE: dict[str, Call] = {
    **{name: lambda c, name=name: getattr(c, name)("n9") for name in WITH_SELECTOR},
    "slow": lambda c: c.slow("n9", cpu=0.5),
    "failpoint": lambda c: c.failpoint("n9", "raft.before-save", "sleep", sleep="1ms"),
    "link": lambda c: c.link("n1-n9", blocked=True),
    "heal of a link": lambda c: c.heal("n1-n9"),
    "wait": lambda c: c.wait("node n9=running", timeout=1),
    "status of a handle": lambda c: NodeHandle(c.client, "n9").status,
    "log of a handle": lambda c: NodeHandle(c.client, "n9").log,
}


@pytest.mark.parametrize("method", ON_UNKNOWN_NODE)
def test_unknown_node_raises_no_such_node(c: Cluster, method: str) -> None:
    with pytest.raises(NoSuchNode):
        ON_UNKNOWN_NODE[method](c)
