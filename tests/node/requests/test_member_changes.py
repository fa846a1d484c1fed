"""Membership changes in a whole cluster: requested at any member, decided once, answered when
applied."""

from __future__ import annotations

import pytest

from conclave.node.machine import errors
from conclave.node.machine.answer import Answer
from conclave.node.machine.envelope import RequestKind
from conclave.node.machine.errors import Refusal
from conclave.node.peers.connections import REMOVAL_NOTICE_SECONDS
from conclave.node.peers.messages import ChangeAsk, ChangeReply
from conclave.node.proto import rpc
from conclave.node.raft.message import Heartbeat
from conclave.node.raft.ready import Role
from conclave.node.requests.member_changes import VERDICTS
from tests.support.member_cluster import Call, MemberCluster, Node, Outcome

ADD, REMOVE, PROMOTE = (
    RequestKind.MEMBER_ADD,
    RequestKind.MEMBER_REMOVE,
    RequestKind.MEMBER_PROMOTE,
)


def named(cluster: MemberCluster) -> None:
    """Publish the names of all members, as each process does."""
    for node in cluster:
        if node.up:
            publish(cluster, node)


def publish(cluster: MemberCluster, node: Node) -> None:
    member = rpc.Member(
        ID=node.id, name=f"n{node.id}", peerURLs=[url(node.id)], clientURLs=["http://c:1"]
    )
    call = cluster.elect().propose(RequestKind.MEMBER_PUBLISH, member.SerializeToString())
    cluster.until(lambda: call.done)


def url(member: int) -> str:
    return f"unix://n{member}"


def ask(
    cluster: MemberCluster, at: Node, kind: RequestKind, member: int, *, learner: bool = False
) -> Outcome:
    """The outcome of a change that is asked for at one member."""
    call: Call[Outcome] = Call()
    at.process.requests.append(call)
    request = rpc.Member(ID=member, peerURLs=[url(member)], isLearner=learner)
    at.member.change_members(kind, request, call)
    cluster.until(lambda: call.done)
    return call.answer


def grow(cluster: MemberCluster, number: int) -> None:
    """Add a member as a learner, start it, and promote it when it is ready."""
    added = ask(cluster, cluster.elect(), ADD, number, learner=True)
    assert isinstance(added, Answer)
    cluster[number].start()
    publish(cluster, cluster[number])
    cluster.until(lambda: isinstance(ask(cluster, cluster.elect(), PROMOTE, number), Answer))


@pytest.mark.parametrize("asked", ["leader", "follower"])
def test_change_is_answered_where_it_was_asked_once_applied(asked: str) -> None:
    cluster = MemberCluster(3, spares=1)
    leader = cluster.elect()
    named(cluster)
    at = leader if asked == "leader" else cluster.followers()[0]

    outcome = ask(cluster, at, ADD, 4, learner=True)

    assert isinstance(outcome, Answer)
    assert at.parts.conf.learners == (4,)
    rows = {row.id: row for row in at.member.members()}
    assert (rows[4].name, rows[4].peer_urls, rows[4].is_learner) == ("", (url(4),), True)
    assert at.journal.count("member.added") == 1


def test_cluster_grows_from_one_to_five_while_it_is_written_to() -> None:
    cluster = MemberCluster(1, spares=4)
    cluster.elect()
    named(cluster)
    puts = cluster.put(5)
    for number in range(2, 6):
        grow(cluster, number)
        puts += cluster.put(5, prefix=b"%d/" % number)

    cluster.converge()

    leader = cluster.elect()
    assert leader.parts.conf.voters == (1, 2, 3, 4, 5)
    assert len(cluster.hashes()) == 1
    assert all(leader.value(put.key) == put.value for put in puts)
    assert all(
        [row.name for row in node.member.members()] == ["n1", "n2", "n3", "n4", "n5"]
        for node in cluster
    )


def test_joiner_belongs_once_its_state_is_no_older_than_its_joining() -> None:
    """It opens its client port then. Earlier, reads would see the state from before the
    snapshot."""
    cluster = MemberCluster(3, spares=1)
    cluster.elect()
    named(cluster)
    cluster.put(5)
    ask(cluster, cluster.elect(), ADD, 4, learner=True)
    joined = cluster.elect().parts.machine.revision
    joiner = cluster[4]
    joiner.start()
    early = False
    while not joiner.parts.belongs:
        early |= bool(joiner.parts.disk.applied.index)
        if not any(node.turn() or node.sync() for node in cluster):
            cluster.elapse()

    assert joiner.parts.machine.revision >= joined
    assert early


def test_joiner_starts_with_a_snapshot_and_cannot_be_elected_before() -> None:
    cluster = MemberCluster(3, spares=1)
    leader = cluster.elect()
    named(cluster)
    cluster[4].start()
    cluster.tick(200)

    assert cluster[4].role is Role.FOLLOWER
    assert cluster[4].applied == 0

    assert isinstance(ask(cluster, leader, ADD, 4, learner=True), Answer)
    cluster.until(lambda: cluster[4].journal.count("raft.snapshot_installed"))
    cluster.converge()
    assert cluster[4].parts.is_learner


def test_member_that_missed_the_addition_of_the_leader_follows_it() -> None:
    """Its configuration does not contain the new leader, and the other members ignore its
    pre-votes."""
    cluster = MemberCluster(3, spares=1)
    cluster.elect()
    named(cluster)
    absent = cluster.followers()[0]
    absent.kill()
    grow(cluster, 4)
    cluster.until(lambda: 4 in cluster[4].parts.conf.voters)
    done: Call[Refusal | None] = Call()
    cluster.elect().member.transfer_leader(4, done)
    cluster.until(lambda: cluster[4].parts.core.leads)

    absent.start()
    cluster.converge()

    assert cluster.elect().id == 4
    assert absent.parts.conf.voters == (1, 2, 3, 4)
    assert not cluster[4].parts.member_changes.removed, "member 4 was added, not removed"


@pytest.mark.parametrize("victim", ["leader", "follower"])
def test_removed_member_is_notified(victim: str) -> None:
    cluster = MemberCluster(3)
    leader = cluster.elect()
    named(cluster)
    gone = leader if victim == "leader" else cluster.followers()[0]
    at = next(node for node in cluster if node is not gone)

    outcome = ask(cluster, at, REMOVE, gone.id)

    assert isinstance(outcome, Answer)
    cluster.until(lambda: gone.parts.member_changes.removed)
    gone.kill()
    cluster.until(lambda: gone.id not in at.process.mesh.peers())
    assert gone.id not in cluster.elect().parts.conf.voters
    assert all(isinstance(put.answer, Answer) for put in cluster.put(3))


def test_removed_member_that_returns_as_a_leader_is_ignored() -> None:
    """After --force-new-cluster, the removed members may have a quorum of their own."""
    cluster = MemberCluster(3)
    leader = cluster.elect()
    named(cluster)
    gone = cluster.followers()[0]
    gone.kill()
    ask(cluster, leader, REMOVE, gone.id)
    cluster.until(lambda: gone.id not in leader.process.mesh.peers())
    term = leader.parts.core.term

    gone.start()
    for _ in range(int(REMOVAL_NOTICE_SECONDS / cluster.tick_seconds)):
        heartbeat = Heartbeat(sender=gone.id, to=leader.id, term=term + 5, commit=0)
        gone.parts.peers.send([heartbeat], int(cluster.now * 1e9))
        cluster.tick()

    assert gone.parts.member_changes.removed
    assert leader.parts.core.term == term


def test_removed_member_answers_the_client_that_requested_its_removal() -> None:
    cluster = MemberCluster(3)
    cluster.elect()
    named(cluster)
    for number in range(2):  # a follower, then a leader
        gone = cluster.followers()[0] if number == 0 else cluster.elect()

        outcome = ask(cluster, gone, REMOVE, gone.id)

        assert isinstance(outcome, Answer)
        cluster.until(lambda: gone.parts.member_changes.removed)  # noqa: B023
        gone.kill()


def test_voter_is_not_added_where_too_few_were_ever_started() -> None:
    """Three voters of which one never started, and another that may never come."""
    cluster = MemberCluster(2, spares=3)
    cluster.elect()
    named(cluster)
    assert isinstance(ask(cluster, cluster.elect(), ADD, 3), Answer)

    assert ask(cluster, cluster.elect(), ADD, 4) == errors.NotEnoughStarted()
    assert isinstance(ask(cluster, cluster.elect(), ADD, 4, learner=True), Answer)


def test_voter_is_not_removed_when_the_rest_would_be_no_quorum() -> None:
    cluster = MemberCluster(3)
    leader = cluster.elect()
    named(cluster)
    dead, alive = cluster.followers()
    dead.kill()
    cluster.until(lambda: not leader.parts.core.status().progress[dead.id].recent_active)

    assert ask(cluster, leader, REMOVE, alive.id) == errors.Unhealthy()
    assert isinstance(ask(cluster, leader, REMOVE, dead.id), Answer)


def test_last_voter_stays() -> None:
    cluster = MemberCluster(1)
    leader = cluster.elect()
    named(cluster)

    assert ask(cluster, leader, REMOVE, leader.id) == errors.NotEnoughStarted()


def test_learner_is_not_promoted_before_it_has_caught_up() -> None:
    cluster = MemberCluster(3, spares=1)
    leader = cluster.elect()
    named(cluster)
    ask(cluster, leader, ADD, 4, learner=True)

    assert ask(cluster, cluster.followers()[0], PROMOTE, 4) == errors.LearnerNotReady()
    assert ask(cluster, leader, PROMOTE, leader.id) == errors.MemberNotLearner()


def test_conflicting_change_is_refused_when_it_is_applied() -> None:
    """Both were accepted before either was applied. Only the first may take effect."""
    cluster = MemberCluster(3, spares=2)
    leader = cluster.elect()
    named(cluster)
    calls: list[Call[Outcome]] = [Call(), Call()]
    for number, call in enumerate(calls):
        leader.member.change_members(ADD, rpc.Member(ID=4 + number, peerURLs=["unix://same"]), call)

    cluster.until(lambda: all(call.done for call in calls))

    assert isinstance(calls[0].answer, Answer)
    assert calls[1].answer == errors.PeerUrlExists()
    assert leader.parts.conf.voters == (1, 2, 3, 4)


def test_change_survives_the_death_of_the_leader_that_was_asked() -> None:
    """The request is lost with the leader, and is sent once to its successor."""
    cluster = MemberCluster(4)
    leader = cluster.elect()
    named(cluster)
    at, other = cluster.followers()[:2]
    call: Call[Outcome] = Call()
    leader.kill()
    at.member.change_members(REMOVE, rpc.Member(ID=other.id), call)

    cluster.until(lambda: call.done)

    assert isinstance(call.answer, Answer)
    assert other.id not in at.parts.conf.voters
    assert at.journal.count("member.removed") == 1


def test_change_that_a_deposed_leader_had_taken_happens_once() -> None:
    """It was appended there and nowhere else: lost with that leader's log, and asked for again."""
    cluster = MemberCluster(3, spares=1)
    leader = cluster.elect()
    named(cluster)
    cluster.cut_off(leader.id)
    call: Call[Outcome] = Call()
    leader.member.change_members(ADD, rpc.Member(ID=4, peerURLs=[url(4)], isLearner=True), call)
    cluster.until(lambda: cluster.leader not in (None, leader))
    cluster.network.heal()

    cluster.until(lambda: call.done)

    assert isinstance(call.answer, Answer)
    assert leader.journal.count("member.added") == 1


def test_change_times_out_without_a_leader() -> None:
    cluster = MemberCluster(3)
    leader = cluster.elect()
    for node in cluster.followers():
        node.kill()
    cluster.until(lambda: not leader.loop.leader)

    assert ask(cluster, leader, REMOVE, 3) == errors.Timeout()


@pytest.mark.parametrize("another_dies", [False, True])
def test_voter_that_was_away_while_all_others_were_replaced_comes_back(another_dies: bool) -> None:
    """Its configuration contains none of the current members."""
    cluster = MemberCluster(3, spares=2)
    cluster.elect()
    named(cluster)
    cluster.tick(100)
    cluster[1].kill()
    cluster.elect()
    for number in (4, 5):
        grow(cluster, number)
    for number in (2, 3):
        at = next(node for node in cluster if node.runs and node.id != number)
        assert isinstance(ask(cluster, at, REMOVE, number), Answer)
        cluster[number].kill()
    cluster.elect()

    cluster[1].start()
    if another_dies:
        cluster.tick(500)
        cluster[4].kill()

    cluster.until(lambda: cluster[1].loop.leader in (1, 5) or not another_dies, 60)
    cluster.until(lambda: bool(cluster[1].loop.leader), 60)


def test_malformed_change_of_a_peer_is_ignored() -> None:
    cluster = MemberCluster(3)
    leader, last = cluster.elect(), cluster.elect().parts.core.status().last_index
    good = rpc.Member(ID=leader.id).SerializeToString()

    leader.parts.member_changes.take(
        2,
        [
            ChangeAsk(1, leader.loop.term, ADD, b"\xff"),
            ChangeAsk(2, leader.loop.term, 99, good),
            ChangeAsk(3, leader.loop.term - 1, REMOVE, good),
            ChangeReply(4, leader.loop.term, "gibberish"),
        ],
    )
    cluster.settle()

    assert leader.parts.core.status().last_index == last


def test_every_verdict_survives_encoding() -> None:
    assert all(isinstance(refusal, Refusal) for refusal in VERDICTS.values())
    assert {type(refusal).__name__ for refusal in VERDICTS.values()} == set(VERDICTS)
