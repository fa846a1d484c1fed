"""A `conclave-etcd` joins a cluster of `conclave up` with the settings from `etcdctl member
add`."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from conclave.cluster.model.errors import Degraded
from conclave.tools.cli.framework.exit import Exit
from tests.support.dropin import Fixture, Seat, Started
from tests.support.etcdctl import Etcdctl
from tests.support.live_cluster import LiveCluster
from tests.support.polling import until

pytestmark = pytest.mark.e2e


@pytest.fixture
def fixture(tmp_path: Path) -> Iterator[Fixture]:
    directory = tmp_path / "outside"
    directory.mkdir()
    fixture = Fixture(directory)
    yield fixture
    fixture.close()


def add(cluster: LiveCluster, seat: Seat) -> dict[str, str]:
    """Add a member. Returns the environment that etcdctl prints."""
    printed = Etcdctl(cluster.endpoints).done(
        "member", "add", seat.name, f"--peer-urls={seat.peer_url}"
    )
    lines = [line.split("=", 1) for line in printed.splitlines() if line.startswith("ETCD_")]
    return {name: value.strip('"') for name, value in lines}


def start(fixture: Fixture, seat: Seat, settings: dict[str, str], directory: str) -> Started:
    return fixture.start(
        f"--data-dir={directory}",
        f"--listen-client-urls={seat.client_url}",
        f"--advertise-client-urls={seat.client_url}",
        f"--listen-peer-urls={seat.peer_url}",
        **settings,
    )


@pytest.mark.first_in_ci
@pytest.mark.parametrize("size", [1, 3])
def test_member_from_outside_joins_leaves_and_comes_back(
    fresh: Callable[..., LiveCluster], fixture: Fixture, size: int
) -> None:
    cluster, seat = fresh(size), Seat("outside")
    etcdctl = Etcdctl(cluster.endpoints)

    settings = add(cluster, seat)
    [waiting] = until(lambda: cluster.client.status()["external_members"])
    assert cluster.client.health()["state"] != "healthy"
    if size == 1:  # without it there is no quorum, and the way out is named
        with pytest.raises(Degraded) as refused:
            cluster.client.add()
        assert refused.value.hint.startswith(f"start member {waiting['id']} with the settings")
    started = start(fixture, seat, settings, "first").ready()
    until(lambda: cluster.client.status()["state"] == "READY")
    etcdctl.done("put", "a", "1")

    assert not waiting["up"]
    assert seat.etcdctl.done("get", "a", "--print-value-only") == "1\n"
    assert cluster.client.status()["quorum"]["voters"] == size + 1
    until(lambda: cluster.client.status()["quorum"]["up"] == size + 1)
    until(lambda: all(each["state"] == "healthy" for each in cluster.client.health()["members"]))

    etcdctl.done("member", "remove", waiting["id"])
    assert started.ended() == 0
    until(lambda: not cluster.client.status()["external_members"])
    etcdctl.done("put", "a", "2")

    start(fixture, seat, add(cluster, seat), "second").ready()
    until(lambda: cluster.client.status()["state"] == "READY")
    assert seat.etcdctl.done("get", "a", "--print-value-only") == "2\n"


@pytest.mark.long
def test_cluster_grows_and_restarts_around_a_member_from_outside(
    fresh: Callable[..., LiveCluster], fixture: Fixture
) -> None:
    cluster, seat = fresh(1), Seat("outside")
    start(fixture, seat, add(cluster, seat), "data").ready()
    until(lambda: cluster.client.status()["state"] == "READY")

    cluster.client.add()
    cluster.client.wait("converged")
    cluster.client.restart(["all"])
    until(lambda: cluster.client.status()["state"] == "READY")
    Etcdctl(cluster.endpoints).done("put", "a", "1")

    until(lambda: cluster.client.status()["quorum"]["up"] == 3)
    assert seat.etcdctl.done("get", "a", "--print-value-only") == "1\n"


@pytest.mark.long
def test_member_from_outside_may_lead(fresh: Callable[..., LiveCluster], fixture: Fixture) -> None:
    cluster, seat = fresh(1), Seat("outside")
    start(fixture, seat, add(cluster, seat), "data").ready()
    until(lambda: cluster.client.status()["state"] == "READY")
    status = cluster.client.status()
    [member] = status["external_members"]

    Etcdctl(cluster.endpoints).done("move-leader", member["id"])

    until(lambda: cluster.client.status()["leader"] == member["id"])
    until(lambda: cluster.client.status()["state"] == "READY")
    refused = cluster.home("transfer", "n1", "-c", cluster.name)
    assert (refused.returncode, "move-leader" in refused.stderr) == (Exit.CONFLICT, True)
    Etcdctl(cluster.endpoints).done("put", "a", "1")
    with seat.client() as client:
        client.move_leader(int(status["nodes"][0]["id"], 16))
    until(lambda: cluster.client.status()["leader"] == "n1")


def test_up_names_a_member_that_the_quorum_waits_for(
    fresh: Callable[..., LiveCluster], fixture: Fixture
) -> None:
    cluster, seat = fresh(1), Seat("outside")
    settings = add(cluster, seat)
    cluster.home.done("down", "-c", cluster.name)

    with cluster.home.start("up", "-c", cluster.name, "--timeout", "60s") as launch:
        assert launch.stderr is not None
        line = next(line for line in launch.stderr if "✗" in line)
        start(fixture, seat, settings, "data").ready()
        assert launch.wait() == 0

    assert "was added with etcdctl and is not running" in line
