"""How much of the log a leader keeps for its followers."""

from __future__ import annotations

import pytest

from conclave.node.config import Limits
from conclave.node.raft.ready import PeerStatus
from conclave.node.storage import log_retention
from conclave.node.storage.log_retention import Excess, last_droppable
from tests.support.member_cluster import MemberCluster

LIMITS = Limits(snapshot_count=100, log_entries_kept=50, log_entries_held_max=1_000)


def peer(match: int, next_: int, state: str = "replicate", active: bool = True) -> PeerStatus:
    return PeerStatus(
        match=match,
        next=next_,
        state=state,
        paused=False,
        inflight=0,
        recent_active=active,
        learner=False,
    )


@pytest.mark.parametrize(
    ("peers", "cut"),
    [
        ([], 4_950),
        ([peer(5_000, 5_001), peer(4_990, 5_001)], 4_950),
        ([peer(4_500, 5_001)], 4_500),
        ([peer(4_500, 5_001, active=False)], 4_950),
        ([peer(0, 4_801, "snapshot")], 4_800),
        ([peer(0, 4_801, "probe")], 4_800),
        ([peer(100, 5_001)], 4_000),
        ([peer(4_700, 5_001), peer(4_600, 5_001)], 4_600),
    ],
    ids=[
        "follower",
        "all are close",
        "one is behind",
        "one is silent",
        "one gets a snapshot",
        "one is probed",
        "one is too far behind",
        "the slowest counts",
    ],
)
def test_dispensable(peers: list[PeerStatus], cut: int) -> None:
    assert last_droppable(5_000, peers, LIMITS) == cut


@pytest.mark.parametrize(("match", "cut"), [(5_000, 4_990), (4_970, 4_970), (4_500, 4_960)])
def test_follower_gets_no_more_than_the_limit_in_bytes(match: int, cut: int) -> None:
    assert last_droppable(5_000, [peer(match, 5_001)], LIMITS, Excess(4_990, 4_960)) == cut


def test_log_of_few_large_entries_is_cut_and_a_follower_still_catches_up(monkeypatch) -> None:
    monkeypatch.setattr(log_retention, "KEPT_BYTES_MIN", 100_000)
    cluster = MemberCluster(3)
    leader, absent = cluster.elect(), cluster.followers()[0]
    absent.kill()
    for _ in range(50):
        cluster.put(1, 20_000)
        leader.compact(leader.machine.revision)
        cluster.tick(10)
    cluster.tick(150)
    log_bytes = leader.parts.disk.log_size(leader.parts.disk.first_index())
    absent.start()
    cluster.converge()

    assert 80_000 <= log_bytes <= 200_000
    assert len(cluster.hashes()) == 1
