"""Lease requests reach the leader from any member."""

from __future__ import annotations

from conclave.node.lease.expiry import LeaseExpiry
from conclave.node.machine.errors import Refusal, Timeout
from conclave.node.peers.messages import Call as LeaseMessage
from conclave.node.peers.messages import LeaseAsk, LeaseReply
from conclave.node.raft.ready import Role
from conclave.node.requests.lease_requests import RETRY_SECONDS, LeaseRequests
from conclave.node.requests.reads import Reads
from tests.support.member_cluster import Call, MemberCluster

Answer = tuple[int, int] | Refusal
ME, LEADER = 1, 2


class Harness:
    """The `LeaseRequests` of one member. The test plays Raft and the peers."""

    def __init__(self) -> None:
        self.now = 100.0
        self.reads = Reads(0, 10, 5.0)
        self.sent: list[tuple[int, list[LeaseMessage]]] = []
        self.clock = LeaseExpiry(0.0)
        self.calls = LeaseRequests(
            self.clock, self.reads, set, self._send, lambda: self.now, 5.0, 10, 0
        )

    def ask(self, renew: bool = True) -> Call[Answer]:
        call: Call[Answer] = Call()
        self.calls.ask(7, renew, call)
        return call

    def fresh(self) -> None:
        """A quorum confirms the leader, and everything is applied."""
        while self.reads.wants_round(self.now):
            self.reads.confirmed(self.reads.start(self.now), 1)
            self.reads.release(1)
            self.reads.release_leader_checks()

    def _send(self, to: int, calls: list[LeaseMessage]) -> None:
        self.sent.append((to, calls))


def test_leader_is_confirmed_before_it_renews() -> None:
    desk = Harness()
    desk.clock.promote([(7, 30, 0)], desk.now)
    call = desk.ask()
    desk.calls.send_waiting(ME, ME)
    before = list(call.answers)

    desk.fresh()

    assert before == []
    assert call.answer == (30, 30)
    assert desk.sent == []


def test_requests_of_one_turn_share_a_barrier_and_a_frame() -> None:
    desk = Harness()
    for _ in range(5):
        desk.ask()

    desk.calls.send_waiting(LEADER, ME)

    [(to, calls)] = desk.sent
    assert to == LEADER
    assert len(calls) == 5


def test_requests_wait_for_a_leader() -> None:
    desk = Harness()
    desk.ask()
    desk.calls.send_waiting(0, ME)
    before = list(desk.sent)

    desk.calls.send_waiting(LEADER, ME)

    assert before == []
    assert len(desk.sent) == 1


def test_reply_answers_once() -> None:
    desk = Harness()
    call = desk.ask()
    desk.calls.send_waiting(LEADER, ME)

    desk.calls.take(LEADER, [LeaseReply(1, 30, 30, False)])
    desk.calls.take(LEADER, [LeaseReply(1, 29, 30, False)])

    assert call.answer == (30, 30)


def test_refused_reply_is_asked_again() -> None:
    desk = Harness()
    call = desk.ask()
    desk.calls.send_waiting(LEADER, ME)
    desk.calls.take(LEADER, [LeaseReply(1, 0, 0, True)])

    desk.now += RETRY_SECONDS
    desk.calls.expire(desk.now)
    desk.calls.send_waiting(3, ME)

    assert not call.done
    assert desk.sent[-1] == (3, [LeaseAsk(1, 7, True)])


def test_lost_request_is_repeated_until_it_times_out() -> None:
    desk = Harness()
    call = desk.ask()
    for _ in range(11):
        desk.calls.send_waiting(LEADER, ME)
        desk.now += RETRY_SECONDS
        desk.calls.expire(desk.now)

    assert call.answer == Timeout()
    assert len(desk.sent) == 10
    desk.calls.send_waiting(LEADER, ME)
    assert len(desk.sent) == 10


def test_late_reply_answers_a_request_that_is_due_for_a_retry() -> None:
    """The reply arrives after housekeeping has queued the retry, in the same turn."""
    desk = Harness()
    call = desk.ask()
    desk.calls.send_waiting(LEADER, ME)
    desk.now += RETRY_SECONDS
    desk.calls.expire(desk.now)

    desk.calls.take(LEADER, [LeaseReply(1, 30, 30, False)])
    desk.calls.send_waiting(LEADER, ME)

    assert call.answer == (30, 30)
    assert len(desk.sent) == 1


def test_asked_by_another_member_is_answered_after_the_barrier() -> None:
    desk = Harness()
    desk.clock.promote([(7, 30, 0)], desk.now)
    desk.now += 10

    desk.calls.take(3, [LeaseAsk(5, 7, False), LeaseAsk(6, 8, False)])
    before = list(desk.sent)
    desk.fresh()

    assert before == []
    assert desk.sent == [(3, [LeaseReply(5, 20, 30, False), LeaseReply(6, -1, 0, False)])]


def test_leader_without_a_read_barrier_refuses() -> None:
    desk = Harness()
    desk.clock.promote([(7, 30, 0)], desk.now)

    desk.calls.take(3, [LeaseAsk(5, 7, False)])
    desk.reads.expire(desk.now + 5.0)

    assert desk.sent == [(3, [LeaseReply(5, 0, 0, True)])]


def test_round_that_began_before_a_renewal_does_not_confirm_it() -> None:
    desk = Harness()
    desk.clock.promote([(7, 30, 0)], desk.now)
    earlier = desk.reads.start(desk.now)

    desk.calls.take(3, [LeaseAsk(5, 7, True)])
    desk.reads.confirmed(earlier, 1)
    desk.reads.release_leader_checks()

    assert desk.sent == []


def test_deposed_leader_refuses() -> None:
    desk = Harness()
    desk.clock.promote([(7, 30, 0)], desk.now)

    desk.calls.take(3, [LeaseAsk(5, 7, True)])
    desk.clock.demote()
    desk.fresh()

    assert desk.sent == [(3, [LeaseReply(5, 0, 0, True)])]


def test_overdue_lease_is_neither_alive_nor_gone_until_its_revocation_is_applied() -> None:
    desk = Harness()
    desk.clock.promote([(7, 30, 0)], desk.now)
    desk.now += 30
    desk.calls.take(3, [LeaseAsk(5, 7, True)])
    desk.fresh()

    desk.clock.revoked(7)
    desk.calls.take(3, [LeaseAsk(5, 7, True)])
    desk.fresh()

    assert desk.sent == [(3, [LeaseReply(5, 0, 0, True)]), (3, [LeaseReply(5, 0, 0, False)])]


# In whole members.


def test_keep_alive_at_any_member_keeps_the_lease_alive() -> None:
    cluster = MemberCluster()
    leader = cluster.elect()
    grant = leader.grant(7, 3)
    cluster.until(lambda: grant.done)
    lives = []
    for number in range(6):
        cluster.tick(150)
        lives.append(cluster[number % 3 + 1].keep_alive(7))
        cluster.settle()

    assert [life.answer for life in lives] == [3] * 6
    assert all(node.machine.leases() for node in cluster)


def test_keep_alive_of_no_lease_is_zero() -> None:
    cluster = MemberCluster()
    cluster.elect()

    lives = [node.keep_alive(8) for node in cluster]
    cluster.settle()

    assert [life.answer for life in lives] == [0, 0, 0]


def test_time_to_live_is_the_leaders_clock_everywhere() -> None:
    cluster = MemberCluster()
    grant = cluster.elect().grant(7, 30)
    cluster.until(lambda: grant.done)
    cluster.tick(1_050)

    answers: list[Call[tuple[int, int] | Refusal]] = []
    for node in cluster:
        answers.append(Call())
        node.member.time_to_live(7, answers[-1])
    cluster.settle()

    assert [call.answer for call in answers] == [(19, 30)] * 3


def test_keep_alive_reaches_the_next_leader_when_the_first_dies() -> None:
    cluster = MemberCluster()
    leader = cluster.elect()
    grant = leader.grant(7, 30)
    cluster.until(lambda: grant.done)
    follower = cluster.followers()[0]

    life = follower.keep_alive(7)
    leader.kill()
    cluster.until(lambda: life.done)

    assert life.answer == 30


def test_keep_alive_at_a_deposed_leader_renews_nothing() -> None:
    cluster = MemberCluster()
    old = cluster.elect()
    grant = old.grant(7, 30)
    cluster.until(lambda: grant.done)
    cluster.cut_off(old.id)

    life = old.keep_alive(7)
    cluster.tick(10)
    while_cut_off = list(life.answers)
    cluster.network.heal()
    cluster.until(lambda: life.done)

    assert while_cut_off == []
    assert life.answer == 30


def test_keep_alive_of_an_expired_lease_waits_for_its_revocation() -> None:
    """The leader that would revoke it is cut off; the next one gives it its whole time again."""
    cluster = MemberCluster()
    old = cluster.elect()
    grant = old.grant(7, 2)
    cluster.until(lambda: grant.done)
    old.parts.leases._deadlines[7] = cluster.now - 1  # over, and its revocation not proposed yet

    life = old.keep_alive(7)
    old.turn()
    cluster.settle()
    before = list(life.answers)
    cluster.cut_off(old.id)
    cluster.until(
        lambda: any(node.runs and node.role is Role.LEADER for node in cluster.followers())
    )
    cluster.network.heal()
    cluster.until(lambda: life.done)

    assert before == []
    assert life.answer == 2


def test_reply_to_an_earlier_process_is_ignored() -> None:
    """A leader answers for lease 7 when the member that asked has died; its next process asks for
    lease 8, which does not exist."""
    cluster = MemberCluster()
    leader = cluster.elect()
    grant = leader.grant(7, 30)
    cluster.until(lambda: grant.done)
    asking = cluster.followers()[0]
    asking.keep_alive(7)
    asking.turn()
    late = asking.parts.lease_requests._number
    asking.kill()
    asking.start()

    life = asking.keep_alive(8)
    asking.parts.lease_requests.take(leader.id, [LeaseReply(late, 30, 30, False)])
    cluster.until(lambda: life.done)

    assert life.answer == 0
