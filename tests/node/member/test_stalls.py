"""Whole members keep answering: after a lost announcement, over slow links and under loss."""

from __future__ import annotations

from random import Random

import pytest

from conclave.node.config import Limits, Ticks
from conclave.node.proto import rpc
from conclave.node.raft.ready import Role
from tests.simulator.wire import KEEP_ALIVE, Wire
from tests.support.member_cluster import MemberCluster


def test_former_leader_answers_reads_after_its_announced_entries_are_lost() -> None:
    cluster = MemberCluster()
    former, others = cluster.elect(), cluster.followers()
    for node in others:
        node.watch()
    cluster.tick(20)
    cluster.network.fate = lambda letter: () if letter.sender == former.id else (0,)
    for number in range(4):
        former.put(b"a", b"%d" % number).over = True
        cluster.settle()
    waiting = former.read()
    cluster.settle()
    for node in others:  # the read is confirmed, but the entries reach no other disk
        node.stalled = True
    cluster.network.fate = lambda letter: (0,)
    cluster.tick()
    cluster.cut_off(former.id)
    for node in others:
        node.kill()
        node.stalled = False
        node.start()
    cluster.until(lambda: any(node.role is Role.LEADER for node in others))

    cluster.network.heal()
    cluster.converge()
    later = former.read()
    cluster.until(lambda: later.done and waiting.done)

    assert former.value(b"a") is None
    assert (waiting.answer, later.answer) == (None, None)


@pytest.mark.parametrize("members", [3, 5])
@pytest.mark.parametrize(("delay_ticks", "election_ticks"), [(29, 50), (29, 100), (60, 300)])
def test_reads_and_keep_alives_are_answered_over_slow_links(
    members: int, delay_ticks: int, election_ticks: int
) -> None:
    cluster = MemberCluster(members, ticks=Ticks(election=election_ticks))
    granted = cluster.elect().grant(7, 600)
    cluster.until(lambda: granted.done)
    cluster.network.fate = lambda letter: (delay_ticks,)
    cluster.elect().kill()
    cluster.tick(1_000)
    nodes = [node for node in cluster if node.up]

    reads = [node.read() for node in nodes]
    renewals = [node.keep_alive(7) for node in nodes]
    cluster.until(lambda: all(call.done for call in (*reads, *renewals)))

    assert {call.answer for call in reads} == {None}
    assert {call.answer for call in renewals} == {600}


@pytest.mark.parametrize("down", [0, 1])
def test_idle_cluster_keeps_its_leader_while_a_fifth_of_the_messages_is_lost(down: int) -> None:
    cluster = MemberCluster(ticks=Ticks())
    leader = cluster.elect()
    cluster.tick(200)
    term, chance = leader.loop.term, Random(1)
    for node in cluster.followers()[:down]:
        node.kill()

    cluster.network.fate = lambda letter: () if chance.random() < 0.2 else (0,)
    for _ in range(4_000):
        cluster.tick()

        assert {(node.loop.leader, node.loop.term) for node in cluster if node.up} == {
            (leader.id, term)
        }


@pytest.mark.parametrize("streams", [1, 3])
def test_more_keep_alives_than_the_member_has_room_for_are_all_answered(streams: int) -> None:
    cluster = MemberCluster(limits=Limits(pending_reads_max=1_500))
    granted = cluster.elect().grant(7, 600)
    cluster.until(lambda: granted.done)
    wire, answers = Wire(cluster.followers()[0], Random(1)), []

    for _ in range(streams):
        stream = wire.open(KEEP_ALIVE, lambda message, error: answers.append(message or error))
        for _ in range(2_500):
            wire.send(stream, rpc.LeaseKeepAliveRequest(ID=7).SerializeToString())
    cluster.until(lambda: wire.flush() or len(answers) == streams * 2_500, seconds=2)

    assert {rpc.LeaseKeepAliveResponse.FromString(each).TTL for each in answers} == {600}
