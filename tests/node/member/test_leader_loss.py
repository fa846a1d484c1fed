"""Members that lose a leader as etcd does need as long as etcd's members for the next one."""

from random import Random
from statistics import median

from conclave.cluster.resources.node_config import node_ticks
from conclave.cluster.settings.engine_defaults import default_config
from conclave.node.raft.ready import Role
from tests.support.member_cluster import MemberCluster

TICKS = node_ticks(default_config("one", "conclave", "etcd"))
RUNS = 40


def seconds_without_a_leader(seed: int) -> float:
    cluster = MemberCluster(seed=seed, ticks=TICKS)
    leader = cluster.elect()
    cluster.tick(Random(seed).randrange(30, 70))
    cluster.cut_off(leader.id)
    ticks = 0
    while not any(node.loop.role is Role.LEADER for node in cluster if node is not leader):
        cluster.tick()
        ticks += 1
    return ticks * TICKS.tick_ms / 1_000


def seconds_in_etcd(random: Random) -> float:
    """Followers count heartbeat intervals of 0.1 s from a moment of their own, and campaign after
    10 to 19. Source: etcd raft/raft.go (resetRandomizedElectionTimeout, tickElection)."""
    since_heartbeat_s = random.random() / 10
    return min(random.randrange(10, 20) - random.random() for _ in range(2)) / 10 - (
        since_heartbeat_s
    )


def test_next_leader_comes_as_late_as_in_etcd() -> None:
    ours = median(map(seconds_without_a_leader, range(RUNS)))
    theirs = median(seconds_in_etcd(Random(seed)) for seed in range(10_000))

    assert 0.8 < ours / theirs < 1.2
