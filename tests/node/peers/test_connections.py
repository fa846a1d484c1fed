"""Peers are configured members, removed members for a second, and provisional leaders."""

from __future__ import annotations

from conclave.node.peers.addresses import AddressBook
from conclave.node.peers.connections import REMOVAL_NOTICE_SECONDS, Connections
from conclave.node.peers.messages import Call, LeaderAsk, LeaderReply, RemovalNotice
from conclave.node.raft.message import ConfState
from conclave.transport.mesh.mesh import MeshConfig
from tests.support.memory.mesh import MemoryMesh, MemoryNetwork

PATIENCE = 2.0
REMOVED = 8
ADDRESS = "127.0.0.1:2380"


class Links:
    """Ignores all figures."""

    def drop_link(self, peer: int) -> None:
        pass


class Peered:
    """The connections of member 1 in a cluster of three, and the calls that they send."""

    def __init__(self) -> None:
        self.now = 0.0
        self.said: list[tuple[int, Call]] = []
        self.addresses = AddressBook(1, [])
        config = MeshConfig(cluster_id=1, member_id=1, incarnation=1, directory="/nowhere")
        self.mesh: MemoryMesh = MemoryNetwork().join(config)
        self.connections = Connections(
            1,
            (1, 2, 3),
            self.mesh,
            Links(),
            self.addresses,
            lambda to, calls: self.said.extend((to, call) for call in calls),
            lambda member: member == REMOVED,
            lambda: self.now,
            PATIENCE,
        )
        self.connections.set_configuration(ConfState(voters=(1, 2, 3)))

    def tick(self, after: float, leader: int = 0, up_to_date: bool = True) -> None:
        self.now += after
        self.connections.tick(self.now, leader, up_to_date)

    def meet(self, leader: int) -> None:
        self.connections.take(2, [LeaderReply(leader, ADDRESS)], 0)


def test_peers_are_asked_for_a_leader_after_a_time_without_one() -> None:
    peered = Peered()
    peered.tick(PATIENCE / 2, leader=2)
    peered.tick(PATIENCE / 2)
    assert not peered.said

    peered.tick(PATIENCE / 2)
    peered.tick(PATIENCE / 2)

    assert peered.said == [(2, LeaderAsk()), (3, LeaderAsk())]


def test_leader_question_is_answered_with_the_leader_or_all_candidates() -> None:
    """A candidate may need the vote of a member that was down when the candidate was added."""
    peered = Peered()

    peered.connections.take(3, [LeaderAsk()], 0)
    peered.connections.take(3, [LeaderAsk()], 7)

    assert peered.said == [(3, LeaderReply(2)), (3, LeaderReply(7))]


def test_unknown_leader_is_a_provisional_peer_until_another_leads() -> None:
    peered = Peered()
    peered.meet(7)
    peered.tick(0.1, leader=7)
    assert peered.mesh.peers() == [2, 3, 7]

    peered.tick(0.1, leader=2)

    assert peered.mesh.peers() == [2, 3]


def test_unknown_leader_is_reached_at_the_address_from_a_peer() -> None:
    peered = Peered()

    peered.meet(7)
    peered.connections.take(3, [LeaderAsk()], 7)

    assert peered.addresses.address(7) == ADDRESS
    assert peered.said == [(3, LeaderReply(7, ADDRESS))]


def test_provisional_peer_survives_a_change_without_it() -> None:
    """The change that adds it may be committed, but not applied here."""
    peered = Peered()
    peered.meet(7)

    peered.connections.apply_change(ConfState(voters=(1, 2, 3), learners=(6,)))
    peered.tick(2 * REMOVAL_NOTICE_SECONDS, leader=7)

    assert peered.mesh.peers() == [2, 3, 6, 7]
    assert not [call for _, call in peered.said if isinstance(call, RemovalNotice)]


def test_provisional_peer_that_became_a_member_gets_a_removal_notice() -> None:
    peered = Peered()
    peered.meet(7)
    peered.connections.apply_change(ConfState(voters=(1, 2, 3, 7)))

    peered.connections.apply_change(ConfState(voters=(1, 2, 3)))

    assert peered.said == [(7, RemovalNotice())]


def test_own_id_and_no_id_are_no_provisional_peers() -> None:
    peered = Peered()

    peered.meet(1)
    peered.meet(0)

    assert peered.mesh.peers() == [2, 3]


def test_announced_address_is_used_until_the_roster_is_up_to_date() -> None:
    """The new address may be in the log, but not applied yet, although there is a leader."""
    peered = Peered()
    peered.addresses.set_announced(2, ADDRESS)

    peered.tick(1, leader=2, up_to_date=False)
    assert peered.addresses.address(2) == ADDRESS

    peered.tick(1, leader=2)
    assert not peered.addresses.address(2)
