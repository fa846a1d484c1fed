"""Injected faults in a real cluster, as its clients see them."""

from __future__ import annotations

import sys
from pathlib import Path

import pytest

from conclave.cluster.model.errors import NoSuchNode
from conclave.tools.settings.service_declaration import build_settings
from tests.e2e.conftest import on_every_engine, on_own_engine
from tests.support.live_cluster import LiveCluster
from tests.support.writers import Writers

pytestmark = pytest.mark.e2e


@pytest.mark.parametrize("way", ["leader:followers", "followers:leader"])
@on_own_engine
def test_leader_that_is_cut_off_is_replaced_and_nothing_is_lost(
    cluster: LiveCluster, way: str
) -> None:
    """One direction is enough: a leader needs to send and to receive."""
    leader = cluster.leader

    with Writers(cluster.endpoints, prefix=way) as writers:
        cut = cluster.client.link([way], blocked=True)
        cluster.new_leader(leader)
        reason = cluster.client.history()["reigns"][-1]["reason"]
        writers.more()
        cluster.client.heal()
        writers.more()

    assert leader in cut["resolved"]
    assert "(blocked)" in reason
    writers.assert_nothing_lost(cluster.assert_equal_contents())


@on_every_engine
def test_service_that_is_cut_off_continues_when_the_link_is_healed(cluster: LiveCluster) -> None:
    command = [sys.executable, str(Path(__file__).with_name("reading_service.py"))]
    cluster.client.add_service(build_settings("reader", command))
    log, since = Path(cluster.client.logs(["reader"])["paths"]["reader"]), cluster.last_event()
    cluster.await_true(lambda: bool(rounds(log)), "the service reads")

    cluster.client.link(["reader-n2"], blocked=True)
    cluster.await_event(since, "fault.hit")
    before = rounds(log)
    for _ in range(10):
        cluster.assert_serves("n2")
    held = rounds(log)
    cluster.client.heal(nodes=["reader"])
    cluster.await_true(lambda: rounds(log) > held + 1, "the service reads again")
    cluster.client.service_rm("reader")

    assert held <= before + 1  # its answer may have been under way


def rounds(log: Path) -> int:
    """Lines in the log of the reading service, which are rounds or an error."""
    lines = log.read_text().splitlines()
    assert set(lines) <= {"read"}, lines[-1]
    return len(lines)


@on_own_engine
def test_node_that_is_removed_takes_its_faults_along(cluster: LiveCluster) -> None:
    added = cluster.client.add()["node"]
    cluster.client.partition([[added]])
    cluster.client.slow([added], cpu=0.5)
    (kept,) = cluster.client.link(["n1:n2"], delay_ms=1)["faults"]

    cluster.client.remove([added])

    assert [fault["id"] for fault in cluster.client.faults()["faults"]] == [kept["id"]]
    with pytest.raises(NoSuchNode):
        cluster.client.slow([added], cpu=0.5)


@on_own_engine
def test_leader_without_clients_is_ready_through_its_followers(cluster: LiveCluster) -> None:
    leader, successor = cluster.leader, cluster.followers[0]
    cluster.client.link([f"client-{successor}"], blocked=True)

    cluster.client.transfer(successor)

    assert cluster.new_leader(leader) == successor


@on_own_engine
def test_leader_whose_disk_hangs_transfers_leadership(cluster: LiveCluster) -> None:
    """Heartbeats do not wait for the disk, so the leader can still transfer. An election after
    missed heartbeats would begin with a pre-vote."""
    leader, since = cluster.leader, cluster.last_event()

    with Writers(cluster.endpoints, prefix="hangs") as writers:
        cluster.client.failpoint("store.before-sync", [leader], "sleep", sleep_ms=3_000, count=1)
        cluster.new_leader(leader)
        writers.more()

    campaigns = [event["detail"] for event in cluster.events(since, "raft.campaign")]
    assert campaigns
    assert "pre-vote" not in campaigns
    writers.assert_nothing_lost(cluster.assert_equal_contents())


@on_own_engine
def test_power_loss_of_all_keeps_what_was_acknowledged(cluster: LiveCluster) -> None:
    since = cluster.last_event()
    with Writers(cluster.endpoints, prefix="power") as writers:
        writers.more(50)
        cluster.client.kill(["all"], power_loss=True)
        cluster.client.start(["all"])
        cluster.client.wait("ready")
        writers.more()

    assert [event["bytes"] >= 0 for event in cluster.events(since, "node.power_lost")] == [True] * 3
    writers.assert_nothing_lost(cluster.assert_equal_contents())
