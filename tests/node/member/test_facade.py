"""`MemberFacade`: leader transfer, limits, headers, status and watches, as the client port uses
them."""

from __future__ import annotations

import pytest

from conclave.node.config import Limits
from conclave.node.machine.answer import Answer
from conclave.node.machine.errors import (
    BadLeaderTransferee,
    NoLeader,
    NotLeader,
    Refusal,
    RequestTooLarge,
    Timeout,
    TooManyRequests,
)
from conclave.node.proto import rpc
from conclave.node.raft.ready import Role
from tests.support.member_cluster import CLUSTER_ID, TICK_SECONDS, TICKS, Call, MemberCluster, Node

Moved = Call[Refusal | None]


def move(node: Node, transferee: int) -> Moved:
    done: Moved = Call()
    node.member.transfer_leader(transferee, done)
    return done


# Leadership.


def test_transfer_succeeds_when_the_other_member_leads() -> None:
    cluster = MemberCluster()
    leader = cluster.elect()
    target = cluster.followers()[0]

    moved = move(leader, target.id)
    cluster.settle()

    assert moved.answer is None
    assert target.role is Role.LEADER
    assert leader.loop.leader == target.id


def test_transfer_keeps_pending_requests() -> None:
    cluster = MemberCluster()
    leader = cluster.elect()
    target = cluster.followers()[0]
    puts = [node.put(b"%d%d" % (node.id, n), b"v") for n in range(5) for node in cluster]

    move(leader, target.id)
    puts += [node.put(b"%d+%d" % (node.id, n), b"v") for n in range(5) for node in cluster]
    cluster.until(lambda: all(put.done for put in puts))

    assert all(len(put.answers) == 1 for put in puts)


def test_transfer_to_the_leader_itself_succeeds_at_once() -> None:
    cluster = MemberCluster()
    leader = cluster.elect()

    moved = move(leader, leader.id)
    cluster.settle()

    assert moved.answer is None
    assert leader.role is Role.LEADER


def test_transfer_to_a_dead_member_times_out_and_the_leader_continues() -> None:
    cluster = MemberCluster()
    leader = cluster.elect()
    target = cluster.followers()[0]
    target.kill()

    moved = move(leader, target.id)
    put = leader.put(b"a", b"1")
    cluster.tick(1)
    while_moving = list(put.answers)
    cluster.until(lambda: put.done and moved.done)

    assert moved.answer == Timeout()
    assert while_moving == []
    assert isinstance(put.answer, Answer)


def test_transfer_at_a_follower_is_refused() -> None:
    cluster = MemberCluster()
    leader = cluster.elect()

    moved = move(cluster.followers()[0], leader.id)

    assert moved.answer == NotLeader(leader.id)


def test_transfer_to_an_unknown_member_is_refused() -> None:
    cluster = MemberCluster()

    moved = move(cluster.elect(), 99)

    assert moved.answer == BadLeaderTransferee()


def test_leaderless_time_starts_with_the_loss_of_the_leader() -> None:
    cluster = MemberCluster()
    leader = cluster.elect()
    with_leader = leader.member.leaderless_seconds()
    cluster.cut_off(leader.id)

    cluster.until(lambda: leader.member.leader == 0)
    cluster.tick(10)

    assert with_leader == 0.0
    assert leader.member.leaderless_seconds() == pytest.approx(10 * TICK_SECONDS)
    assert leader.member.election_timeout_seconds() == TICKS.election * TICK_SECONDS


def test_ended_leader_counts_as_present_for_an_election_timeout() -> None:
    """Its clients reconnect to other members at once, and require a leader there."""
    cluster = MemberCluster()
    leader = cluster.elect()
    survivor, other = cluster.followers()
    other.kill()
    leader.kill()

    cluster.until(lambda: survivor.member.leader == 0)
    at_first = survivor.member.has_leader
    cluster.tick(TICKS.election + 1)

    assert (at_first, survivor.member.has_leader) == (True, False)


def test_starting_member_expects_a_leader_for_one_election() -> None:
    """Go clients that require a leader cancel their watches for good if they are refused."""
    cluster = MemberCluster(start=False)
    node = cluster[1]
    node.start()

    at_first = node.member.has_leader
    cluster.tick(2 * TICKS.election + 1)

    assert (at_first, node.member.has_leader) == (True, False)


# Bounds.


def test_too_large_a_request_is_refused_at_once() -> None:
    cluster = MemberCluster(limits=Limits(max_request_bytes=100))
    put = cluster.elect().put(b"a", bytes(200))

    assert put.answer == RequestTooLarge()


def test_too_many_requests_are_refused_at_once() -> None:
    cluster = MemberCluster(
        start=False, limits=Limits(pending_proposals_max=3, pending_reads_max=2)
    )
    node = cluster[1]
    node.start()

    puts = [node.put(b"a", b"1") for _ in range(4)]
    reads = [node.read() for _ in range(3)]
    lives = [node.keep_alive(1) for _ in range(3)]
    refused = [puts[3].answers, reads[2].answers, lives[2].answers]
    cluster.tick(800)

    assert refused == [[TooManyRequests()]] * 3
    assert all(put.answer == Timeout() for put in puts[:3])
    assert all(read.answer == Timeout() for read in reads[:2])
    assert all(life.answer == NoLeader() for life in lives[:2])


# What it tells.


def test_header_names_cluster_member_revision_and_term() -> None:
    cluster = MemberCluster()
    leader = cluster.elect()

    field = leader.member.header(7)

    header = rpc.PutResponse.FromString(field).header
    assert header.cluster_id == CLUSTER_ID
    assert header.member_id == leader.id
    assert header.revision == 7
    assert header.raft_term == leader.loop.term


def test_header_without_revision_leaves_it_out() -> None:
    cluster = MemberCluster()

    field = cluster.elect().member.header(0)

    assert rpc.PutResponse.FromString(field).header.revision == 0


def test_header_follows_the_term() -> None:
    cluster = MemberCluster()
    leader = cluster.elect()
    before = leader.member.header(1)
    follower = cluster.followers()[0]

    move(leader, follower.id)
    cluster.settle()
    after = leader.member.header(1)

    terms = [rpc.PutResponse.FromString(field).header.raft_term for field in (before, after)]
    assert terms[1] > terms[0]


def test_status_shows_role_and_progress() -> None:
    cluster = MemberCluster()
    leader = cluster.elect()
    cluster.put(3)
    cluster.converge()

    status = leader.member.status()

    assert status.role is Role.LEADER
    assert status.leader == leader.id
    assert status.revision == 4
    assert status.applied == status.commit == status.last_index == leader.applied
    assert status.proposals_pending == 0
    assert [node.member.status().role for node in cluster.followers()] == [Role.FOLLOWER] * 2


def test_members_are_listed_before_they_have_published() -> None:
    cluster = MemberCluster()
    leader = cluster.elect()

    members = leader.member.members()

    assert [(record.id, record.name) for record in members] == [(1, ""), (2, ""), (3, "")]
    assert not leader.member.is_learner


# Watch.


def test_watch_gets_puts_of_every_member() -> None:
    cluster = MemberCluster()
    cluster.elect()
    watches = [node.watch() for node in cluster]
    cluster.settle()

    cluster.put(3)
    cluster.converge()

    assert [watching.revisions for watching in watches] == [[2, 3, 4]] * 3


def test_closed_watch_gets_nothing() -> None:
    cluster = MemberCluster()
    leader = cluster.elect()
    watching = leader.watch()
    leader.turn()
    heard = len(watching.responses)

    leader.member.close_watch(1)
    cluster.put(3)

    assert heard == 1
    assert len(watching.responses) == heard


def test_paused_watch_gets_all_events_when_resumed() -> None:
    cluster = MemberCluster()
    leader = cluster.elect()
    watching = leader.watch()
    cluster.settle()

    leader.member.pause_watch(1)
    cluster.put(5)
    while_paused = list(watching.revisions)
    leader.member.resume_watch(1)
    cluster.settle()

    assert while_paused == []
    assert watching.revisions == [2, 3, 4, 5, 6]


def test_watch_continues_after_a_snapshot_without_loss_or_repetition() -> None:
    cluster = MemberCluster(
        limits=Limits(snapshot_count=20, log_entries_kept=5, snapshot_chunk_bytes=200)
    )
    leader = cluster.elect()
    late = cluster.followers()[0]
    watching = late.watch()
    cluster.put(5)
    cluster.converge()
    before = list(watching.revisions)
    cluster.cut_off(late.id)
    cluster.put(60, prefix=b"missed")
    cluster.until(lambda: leader.parts.disk.first_index() > late.applied + 1)

    cluster.network.heal()
    cluster.put(5, prefix=b"after")
    cluster.converge()
    cluster.tick()

    assert before == list(range(2, 7))
    assert late.journal.count("raft.snapshot_installed") == 1
    assert watching.revisions == list(range(2, 72))


def test_watch_of_old_revisions_catches_up() -> None:
    cluster = MemberCluster()
    leader = cluster.elect()
    for number in range(2_500):
        leader.put(b"k%d" % (number % 7), b"v")
    cluster.settle()

    watching = leader.watch(2)
    cluster.settle()

    assert watching.revisions == list(range(2, 2_502))
