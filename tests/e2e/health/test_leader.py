"""`conclave leader`, and the round trips of the leader's heartbeats."""

from __future__ import annotations

import json
from collections.abc import Callable

import pytest

from conclave.cluster.client.unix_http import request
from conclave.cluster.model.errors import Degraded
from conclave.tools.cli.framework.exit import Exit
from tests.e2e.conftest import STABLE_LEADER
from tests.support.live_cluster import LiveCluster

pytestmark = pytest.mark.e2e

Fresh = Callable[..., LiveCluster]


def get_leader(cluster: LiveCluster) -> tuple[int, dict[str, object]]:
    response = request(cluster.runtime / "ctl.sock", "GET", "/v1/leader", timeout_s=30)
    return response.status, json.loads(response.body())


def test_leader_is_reported_only_while_a_majority_confirms_it(fresh: Fresh) -> None:
    cluster = fresh(3, *STABLE_LEADER)
    name, election = cluster.leader, cluster.client.history()["reigns"][-1]

    code, found = get_leader(cluster)
    assert (code, found["name"], found["endpoint"]) == (200, name, cluster.endpoint(name))
    assert (found["term"], found["since"]) == (election["term"], election["since"])
    assert cluster.home("leader").stdout.split()[:3] == [name, "term", str(election["term"])]

    cluster.client.partition([["n1"], ["n2"], ["n3"]])

    with pytest.raises(Degraded, match="no leader"):
        cluster.client.leader()
    cluster.client.pause([name])
    assert get_leader(cluster)[0] == 503
    ran = cluster.home("leader")
    assert (ran.returncode, ran.stdout) == (Exit.DEGRADED, "")
    cluster.client.heal()


@pytest.mark.parametrize(
    "options",
    [
        ("--heartbeat-interval", "10000", "--election-timeout", "50000"),
        ("--engine", "etcd", "--election-timeout", "2000"),
    ],
    ids=["rare heartbeats", "etcd"],
)
def test_round_trip_follows_a_delay_and_its_end(fresh: Fresh, options: tuple[str, ...]) -> None:
    cluster = fresh(3, *options)
    leader, follower = cluster.leader, cluster.followers[0]

    def median_ms() -> float:
        return cluster.node(follower)["hb_rtt"]["p50_ms"] or 0.0

    cluster.client.link([f"{leader}-{follower}"], delay_ms=80)
    cluster.await_true(lambda: 140 < median_ms() < 250, "one round trip with both delays")
    cluster.client.heal()
    cluster.await_true(lambda: 0 < median_ms() < 80, "a round trip without them")

    assert cluster.node(follower)["hb_rtt"]["period_ms"] == 2_000
