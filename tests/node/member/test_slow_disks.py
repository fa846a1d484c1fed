"""Slow disks cause no election and prevent none. A leader whose disk alone stalls is replaced."""

from __future__ import annotations

import pytest

from conclave.node.raft.ready import Role
from conclave.store.config import StoreConfig
from tests.support.member_cluster import TICKS, MemberCluster

T = TICKS.election
MIB = 1 << 20
STALLED = 10**9


def run(cluster, sync_ticks, ticks, writing=False):
    """Let time pass, while each sync of a member takes its number of ticks."""
    due = {}
    for member in sync_ticks:
        cluster[member].stalled = True
    for now in range(ticks):
        if writing and now % 7 == 0:
            cluster[1 + now % len(list(cluster))].put(b"a", b"1")
        cluster.tick()
        for member, duration in sync_ticks.items():
            node = cluster[member]
            writer = node.process.store.writer
            if writer.busy and now >= due[member]:
                node.stalled = False
                node.sync()
                node.stalled = True
            if not writer.busy and writer.take():
                due[member] = now + duration


def by_role(cluster, timeouts):
    """Durations of syncs by member, from election timeouts with the leader's first."""
    nodes = [cluster.leader, *cluster.followers()]
    return {node.id: int(each * T) for node, each in zip(nodes, timeouts, strict=True) if each}


@pytest.mark.parametrize(
    "timeouts",
    [(3,), (3, 0), (2, 2, 2), (9, 9, 9), (3, 3, 0), (4, 1, 1), (0.7, 0, 0), (3, 3, 3, 0, 0)],
    ids=str,
)
def test_leader_stays_under_slow_disks(timeouts):
    cluster = MemberCluster(len(timeouts))
    leader = cluster.elect()
    term, revision = leader.loop.term, leader.machine.revision

    run(cluster, by_role(cluster, timeouts), 40 * T, writing=True)

    assert (leader.role, leader.loop.term) == (Role.LEADER, term)
    assert leader.machine.revision > revision


def test_leader_stays_if_its_disk_is_the_first_to_become_slow():
    cluster = MemberCluster()
    leader = cluster.elect()
    term, last = leader.loop.term, leader.parts.core.last_index
    leader.stalled = True
    leader.put(b"a", b"1")
    cluster.tick(3)

    run(cluster, by_role(cluster, (4, 4, 4)), 40 * T)

    assert (leader.role, leader.loop.term) == (Role.LEADER, term)
    assert leader.applied == last + 2  # the put and one test entry


def test_slow_leader_stays_while_a_follower_is_down():
    cluster = MemberCluster()
    leader = cluster.elect()
    term = leader.loop.term
    cluster.followers()[0].kill()
    put = leader.put(b"a", b"1")

    run(cluster, {leader.id: 5 * T}, 10 * T)

    assert (leader.role, leader.loop.term) == (Role.LEADER, term)
    assert put.revision


@pytest.mark.parametrize(("others", "within"), [(0, 2), (2, 60)])
def test_leader_whose_disk_alone_stalls_is_replaced(others, within):
    cluster = MemberCluster()
    leader = cluster.elect()
    leader.put(b"a", b"1")

    run(cluster, by_role(cluster, (STALLED, others, others)), within * T)

    assert cluster.leader not in (None, leader)


def test_stalled_leader_with_a_full_disk_queue_is_replaced():
    cluster = MemberCluster(store_config=StoreConfig(queue_bytes_max=2 * MIB, group_bytes_max=MIB))
    leader = cluster.elect()
    followers = cluster.followers()
    for number in range(3):
        leader.put(b"a%d" % number, bytes(MIB))

    run(cluster, {leader.id: STALLED}, 10 * T)

    assert not leader.parts.disk.has_room()
    assert any(node.role is Role.LEADER for node in followers)


def test_stalled_leader_that_reaches_one_follower_is_replaced():
    cluster = MemberCluster()
    leader = cluster.elect()
    distant = cluster.followers()[0]
    cluster.network.cut(leader.id, distant.id)
    cluster.network.cut(distant.id, leader.id)
    leader.put(b"a", b"1")

    run(cluster, {leader.id: STALLED}, 30 * T)

    assert cluster.leader not in (None, leader)


@pytest.mark.parametrize(
    "timeouts", [(0, 3, 3), (0, 0, 5), (0, 5, 0), (0, 3, 3, 3, 3), (0, 0, 0, 4, 4)], ids=str
)
def test_members_with_slow_disks_elect_a_leader_in_one_term(timeouts):
    cluster = MemberCluster(len(timeouts))
    leader = cluster.elect()
    term, durations = leader.loop.term, by_role(cluster, timeouts)
    cluster.tick(5 * T)
    leader.kill()

    run(cluster, durations, 20 * T)

    assert cluster.leader is not None
    assert cluster.leader.loop.term == term + 1
