"""The smallest and the largest cluster start, and survive the loss of a minority."""

from __future__ import annotations

from collections.abc import Callable

import pytest

from tests.e2e.conftest import STABLE_LEADER
from tests.support.live_cluster import LiveCluster

pytestmark = pytest.mark.e2e


@pytest.mark.parametrize("size", [1, 7])
def test_bootstrap(fresh: Callable[..., LiveCluster], size: int) -> None:
    cluster = fresh(size)
    cluster.client.wait("ready")
    status = cluster.status()
    assert status["quorum"]["up"] == size
    assert len({node["id"] for node in status["nodes"]}) == size
    for name in cluster.names:
        cluster.assert_serves(name)

    minority = cluster.client.resolve("minority")["resolved"]
    assert len(minority) == (size - 1) // 2
    if minority:
        cluster.client.kill(minority)
    running = [name for name in cluster.names if name not in minority]
    cluster.client.wait("ready")
    for name in running:
        cluster.assert_serves(name)

    cluster.heal()
    cluster.assert_equal_contents()


def test_first_leader_is_the_one_that_was_asked_for(fresh: Callable[..., LiveCluster]) -> None:
    cluster = fresh(3, "--leader", "n3", *STABLE_LEADER)  # n3 may be the last to start

    assert cluster.leader == "n3"
    assert cluster.status()["elections"] == 1


def test_node_killed_while_the_others_bootstrap_joins_later(
    fresh: Callable[..., LiveCluster],
) -> None:
    """The node is killed at different points of the creation of its data directory."""
    cluster = fresh(3)
    cluster.client.kill(["n2"])
    for _ in range(3):
        cluster.client.start(["n2"], wait=False)
        cluster.client.kill(["n2"])

    cluster.client.start(["n2"])

    cluster.client.wait("converged")
    cluster.assert_equal_contents()
    cluster.assert_serves("n2")
