"""The leader changes while requests are pending: each client gets one answer, and no write is
applied twice.

These cases are run step by step. The simulator finds them at random.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator

import pytest

from conclave.node.config import Limits
from conclave.node.machine.answer import Answer
from conclave.node.machine.envelope import RequestKind
from conclave.node.machine.errors import LeaderFailed, Refusal, Timeout
from conclave.node.proto import kv, rpc
from conclave.node.raft.ready import Role
from conclave.transport.mesh.frame import Channel
from tests.support.member_cluster import TICKS, Call, MemberCluster, Node, Put
from tests.support.memory.mesh import Packet

ELECTION_SECONDS = 2 * TICKS.election * TICKS.tick_ms / 1000
"""The longest election timeout."""
PATIENCE_SECONDS = 2 * ELECTION_SECONDS + 0.1
"""Time for an election with a split vote, far below the request timeout."""


def times_written(node: Node) -> Counter[bytes]:
    """Count each value in the history."""
    machine = node.machine
    events = machine.events(1, machine.revision + 1)
    return Counter(kv.Event.FromString(event.kv).kv.value for event in events)


def assert_written_once(cluster: MemberCluster, puts: Iterable[Put]) -> None:
    """After all members are back, they agree, and each put was acknowledged and written once."""
    come_back(cluster)
    assert len(cluster.hashes()) == 1
    written = times_written(cluster[1])
    for put in puts:
        assert isinstance(put.answer, Answer), put.answer
        assert written[put.value] == 1


def come_back(cluster: MemberCluster) -> None:
    """Start the members that are down, and let all catch up."""
    for node in cluster:
        if not node.up:
            node.start()
    cluster.elect()
    cluster.converge()


def moments(cluster: MemberCluster, order: Iterable[Node]) -> Iterator[None]:
    """Run turns and writes one by one, and yield after each."""
    while True:
        for node in order:
            node.turn()
            yield
            node.sync()
            yield


@pytest.mark.parametrize("moment", range(24))
@pytest.mark.parametrize("kept", [0, 1], ids=["asked turns first", "other turns first"])
def test_forwarded_put_is_written_once_when_the_leader_is_killed_at_any_moment(
    moment: int, kept: int
) -> None:
    """Among them: before the forward arrives, after it is appended, and after it is committed."""
    cluster = MemberCluster(seed=moment)
    leader = cluster.elect()
    asked, other = cluster.followers()
    puts = [asked.put(b"a", b"1"), asked.put(b"b", b"2")]
    order = [asked, leader, other] if kept == 0 else [other, leader, asked]

    for _, _ in zip(range(moment), moments(cluster, order), strict=False):
        pass
    leader.kill()
    since = cluster.now
    cluster.until(lambda: all(put.done for put in puts))

    assert cluster.now - since < PATIENCE_SECONDS
    assert_written_once(cluster, puts)


@pytest.mark.parametrize("moment", range(16))
def test_put_at_a_leader_that_is_cut_off_at_any_moment_is_written_once(moment: int) -> None:
    """Its entries are in the log of the new leader, or replaced."""
    cluster = MemberCluster(seed=moment)
    leader = cluster.elect()
    puts = [leader.put(b"a", b"1"), leader.put(b"b", b"2")]

    for _, _ in zip(range(moment), moments(cluster, [leader, *cluster.followers()]), strict=False):
        pass
    cluster.cut_off(leader.id)
    cluster.until(lambda: leader.role is not Role.LEADER)
    cluster.until(lambda: cluster.leader is not None)
    cluster.network.heal()
    cluster.until(lambda: all(put.done for put in puts))

    assert_written_once(cluster, puts)


def test_leader_that_comes_back_in_a_later_term_writes_once() -> None:
    """No other member has led meanwhile, so its log still has the entry."""
    cluster = MemberCluster()
    leader = cluster.elect()
    cluster.cut_off(leader.id)
    puts = [leader.put(b"a", b"1")]
    term = leader.loop.term
    cluster.until(lambda: leader.role is not Role.LEADER)
    first, second = [node for node in cluster if node is not leader]
    cluster.network.partition([leader.id, first.id], [second.id])
    first.paused = True
    cluster.tick(2 * TICKS.election)
    first.paused = False
    cluster.until(lambda: leader.role is Role.LEADER or first.role is Role.LEADER)

    cluster.network.heal()
    cluster.until(lambda: all(put.done for put in puts))

    assert leader.loop.term > term
    assert_written_once(cluster, puts)


def test_put_survives_the_loss_of_two_leaders_in_a_row() -> None:
    cluster = MemberCluster(5)
    first = cluster.elect()
    asked = cluster.followers()[-1]

    def fate(letter: Packet) -> tuple[int, ...]:
        forward = letter.sender == asked.id and letter.channel is Channel.APPEND
        return () if forward else (0,)

    cluster.network.fate = fate
    put = asked.put(b"a", b"1")
    asked.turn()
    first.kill()
    cluster.until(lambda: asked.parts.proposals.repeated == 1)
    second = cluster.elect()
    before = put.done
    second.kill()
    cluster.network.fate = None
    cluster.until(lambda: put.done)

    assert asked not in (first, second)
    assert not before
    assert asked.parts.proposals.repeated == 2
    assert_written_once(cluster, [put])


def test_forward_that_arrives_at_a_leader_elected_again_is_dropped() -> None:
    """The put was proposed again meanwhile."""
    cluster = MemberCluster()
    leader = cluster.elect()
    asked, other = cluster.followers()
    late: list[int] = [200]

    def fate(letter: Packet) -> tuple[int, ...]:
        forward = letter.sender == asked.id and letter.channel is Channel.APPEND
        return (late.pop(),) if forward and late else (0,)

    cluster.network.fate = fate
    put = asked.put(b"a", b"1")
    cluster.settle()
    leader.member.transfer_leader(other.id, lambda refusal: None)
    cluster.until(lambda: other.role is Role.LEADER)
    cluster.until(lambda: put.done)
    other.member.transfer_leader(leader.id, lambda refusal: None)
    cluster.until(lambda: leader.role is Role.LEADER)
    before = cluster.network.in_flight()
    cluster.tick(200)

    assert (before, cluster.network.in_flight()) == (1, 0)
    assert leader.role is Role.LEADER
    assert_written_once(cluster, [put])


def test_forward_that_arrives_twice_is_written_once() -> None:
    cluster = MemberCluster()
    cluster.elect()
    asked = cluster.followers()[0]
    cluster.network.fate = lambda letter: (0, 0, 3)

    puts = [asked.put(b"%d" % number, b"%d" % number) for number in range(5)]
    cluster.until(lambda: all(put.done for put in puts))
    cluster.tick(10)
    cluster.network.fate = None

    assert_written_once(cluster, puts)


def test_leader_that_hands_over_loses_nothing_that_is_forwarded_meanwhile() -> None:
    """During a transfer, the leader drops proposals. The new leader gets them."""
    cluster = MemberCluster()
    leader = cluster.elect()
    asked, other = cluster.followers()
    asked.paused = True
    leader.member.transfer_leader(asked.id, lambda refusal: None)  # who cannot take over now
    leader.turn()

    puts = [other.put(b"a", b"1"), leader.put(b"b", b"2")]
    cluster.settle()
    asked.paused = False
    cluster.until(lambda: all(put.done for put in puts))

    assert_written_once(cluster, puts)


def test_handover_that_fails_costs_no_put() -> None:
    """The leader refuses forwarded requests until the transfer times out."""
    cluster = MemberCluster()
    leader = cluster.elect()
    asked, other = cluster.followers()
    other.paused = True
    leader.member.transfer_leader(other.id, lambda refusal: None)
    leader.turn()
    term = leader.loop.term

    puts = [asked.put(b"a", b"1")]
    since = cluster.now
    cluster.until(lambda: all(put.done for put in puts))
    took = cluster.now - since
    other.paused = False

    assert took < PATIENCE_SECONDS
    assert leader.loop.term == term
    assert_written_once(cluster, puts)


def test_leader_that_is_full_takes_forwards_later() -> None:
    cluster = MemberCluster(limits=Limits(uncommitted_bytes_max=2_000, max_request_bytes=1_500))
    leader = cluster.elect()
    asked = cluster.followers()[0]
    leader.stalled = True
    for node in cluster.followers():
        node.stalled = True

    puts = []
    for number in range(20):
        puts.append(asked.put(b"%d" % number, b"%d" % number + bytes(400)))
        cluster.settle()
    cluster.tick(2)
    for node in cluster:
        node.stalled = False
    since = cluster.now
    cluster.until(lambda: all(put.done for put in puts))

    assert leader.journal.count("raft.proposal_dropped") > 0
    assert cluster.now - since < 2.0
    assert_written_once(cluster, puts)


def test_put_whose_client_is_gone_is_not_proposed_again() -> None:
    """The request timed out while there was no leader."""
    cluster = MemberCluster(limits=Limits(request_timeout_ms=0))
    leader = cluster.elect()
    asked = cluster.followers()[0]
    asked.put(b"k", b"0")
    cluster.tick(2)
    cluster.network.partition([1], [2], [3])
    put = asked.put(b"a", b"1")
    cluster.tick(100)

    cluster.network.heal()
    cluster.elect()
    cluster.converge()

    assert put.answer == Timeout()
    assert times_written(leader)[put.value] == 0


def test_member_that_restarts_proposes_nothing_again() -> None:
    cluster = MemberCluster()
    leader = cluster.elect()
    asked, other = cluster.followers()
    cluster.network.cut(asked.id, leader.id)
    put = asked.put(b"a", b"1")
    cluster.settle()
    asked.kill()
    asked.start()
    leader.kill()
    cluster.network.heal()

    cluster.elect()
    come_back(cluster)

    assert put.lost
    assert times_written(other)[put.value] == 0


def test_snapshot_that_may_contain_a_put_makes_its_outcome_unknown() -> None:
    """A member that installs a snapshot cannot know the outcome of its requests."""
    limits = Limits(snapshot_count=24, log_entries_kept=8)
    cluster = MemberCluster(limits=limits)
    leader = cluster.elect()
    asked, other = cluster.followers()
    inside, lost = asked.put(b"in", b"in"), None
    asked.turn()
    leader.turn()  # the forward has arrived and will commit
    cluster.cut_off(asked.id)
    lost = asked.put(b"out", b"out")
    asked.turn()
    write(cluster, leader, 60)
    leader.member.transfer_leader(other.id, lambda refusal: None)
    cluster.until(lambda: other.role is Role.LEADER)
    write(cluster, other, 60)

    cluster.network.heal()
    cluster.until(lambda: inside.done and lost.done)
    cluster.converge()

    assert asked.journal.count("raft.snapshot_installed") == 1
    assert [inside.answer, lost.answer] == [LeaderFailed()] * 2
    written = times_written(asked)
    assert (written[b"in"], written[b"out"]) == (1, 0)


def test_snapshot_that_may_contain_a_change_of_members_leaves_it_unknown() -> None:
    """If it were repeated, it would fail because it is already done."""
    cluster = MemberCluster(limits=Limits(snapshot_count=24, log_entries_kept=8), spares=1)
    leader = cluster.elect()
    asked, other = cluster.followers()
    for node in cluster:
        if node.up:
            name = rpc.Member(ID=node.id, name=f"n{node.id}")
            leader.propose(RequestKind.MEMBER_PUBLISH, name.SerializeToString())
    cluster.tick(10)
    done: Call[Answer | Refusal] = Call()
    learner = rpc.Member(ID=4, peerURLs=["unix://n4"], isLearner=True)
    asked.member.change_members(RequestKind.MEMBER_ADD, learner, done)
    asked.turn()
    leader.turn()
    cluster.cut_off(asked.id)
    write(cluster, leader, 60)
    leader.member.transfer_leader(other.id, lambda refusal: None)
    cluster.until(lambda: other.role is Role.LEADER)
    write(cluster, other, 60)

    cluster.network.heal()
    cluster.until(lambda: done.done)

    assert 4 in asked.parts.conf.learners
    assert done.answer == LeaderFailed()


def write(cluster: MemberCluster, node: Node, count: int) -> None:
    """Put through one member and wait for the answers."""
    puts = [node.put(b"%d" % number, b"%d/%d" % (node.id, number)) for number in range(count)]
    cluster.until(lambda: all(put.done for put in puts))
    cluster.tick(20)


def test_pending_reads_are_repeated() -> None:
    cluster = MemberCluster()
    leader = cluster.elect()
    kept = cluster.followers()
    seen: list[bytes | None] = []
    put = leader.put(b"a", b"1")
    cluster.until(lambda: put.done)
    reads = [node.read(lambda node=node: seen.append(node.value(b"a"))) for node in kept]  # type: ignore[misc]
    for node in kept:
        node.turn()

    leader.kill()
    since = cluster.now
    cluster.until(lambda: all(read.done for read in reads))

    assert [read.answer for read in reads] == [None, None]
    assert seen == [b"1", b"1"]
    assert cluster.now - since < PATIENCE_SECONDS


def test_requests_of_one_client_keep_their_order() -> None:
    """Repeated proposals keep the order of the requests."""
    cluster = MemberCluster()
    leader = cluster.elect()
    asked = cluster.followers()[0]
    cluster.network.cut(asked.id, leader.id)
    puts = [asked.put(b"a", b"%d" % number) for number in range(20)]
    asked.turn()

    leader.kill()
    cluster.network.heal()
    cluster.until(lambda: all(put.done for put in puts))

    revisions = [put.revision for put in puts]
    assert revisions == sorted(revisions)
    assert_written_once(cluster, puts)
