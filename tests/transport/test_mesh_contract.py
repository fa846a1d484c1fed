"""The contract of `MeshPort`: the same tests with rings, with ZeroMQ alone, and in memory."""

from __future__ import annotations

import select
import socket
import time
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from typing import Protocol

import pytest

from conclave.transport.claim import Claimed
from conclave.transport.errors import InvariantViolated
from conclave.transport.mesh.fault_mesh import FaultMesh
from conclave.transport.mesh.mesh import (
    FRAME_BYTES_MAX,
    Channel,
    Mesh,
    MeshConfig,
    MeshPort,
    Received,
    Unsent,
)
from conclave.transport.mesh.route import TcpRoutes, socket_target
from conclave.transport.mesh.zeromq import Bound
from tests.support.etcd_cluster import free_ports
from tests.support.impairment import impaired
from tests.support.memory.mesh import MemoryNetwork
from tests.support.mesh_member import DEADLINE_S, receive_until

CLUSTER = 7


class Network(Protocol):
    """Creates meshes of one kind."""

    def join(self, member: int, incarnation: int, cluster: int = CLUSTER) -> MeshPort:
        """Start an incarnation of a member. A former one must be closed."""

    def settle(self, *meshes: MeshPort) -> None:
        """Wait until frames in flight have reached the sockets, without receiving them."""

    def wait_for_control(self, mesh: MeshPort) -> None:
        """Wait, without receiving, until something is there to be received as control."""

    def close(self) -> None:
        """Close every mesh that was made."""


class ZeroMqNetwork:
    def __init__(self, directory: Path, *, shared_memory: bool) -> None:
        self._directory = directory
        self._meshes: list[Mesh] = []
        self._shared_memory = shared_memory

    def join(self, member: int, incarnation: int, cluster: int = CLUSTER) -> MeshPort:
        mesh = Mesh(
            MeshConfig(
                cluster_id=cluster,
                member_id=member,
                incarnation=incarnation,
                directory=str(self._directory),
                shared_memory=self._shared_memory,
            )
        )
        self._meshes.append(mesh)
        return mesh

    def settle(self, *meshes: MeshPort) -> None:
        for mesh in meshes:
            select.select(mesh.filenos(), [], [], 0.2)

    def wait_for_control(self, mesh: MeshPort) -> None:
        inner = mesh._mesh if isinstance(mesh, FaultMesh) else mesh
        listener = dict(inner._listeners)[Channel.CONTROL]
        assert listener._socket.poll(int(DEADLINE_S * 1000))
        listener.notice()  # the poll has used up the news of its descriptor

    def close(self) -> None:
        for mesh in self._meshes:
            mesh.close()


class TcpNetwork(ZeroMqNetwork):
    """A loopback port for each member, which it keeps across restarts."""

    def __init__(self) -> None:
        self._meshes = []
        ports = enumerate(free_ports(3), start=1)
        self._addresses = {member: f"127.0.0.1:{port}" for member, port in ports}

    def join(self, member: int, incarnation: int, cluster: int = CLUSTER) -> MeshPort:
        listener = Bound(socket.create_server(socket_target(self._addresses[member])[1]))
        routes = TcpRoutes([listener], lambda peer: self._addresses.get(peer, ""))
        config = MeshConfig(cluster_id=cluster, member_id=member, incarnation=incarnation)
        mesh = Mesh(config, routes)
        self._meshes.append(mesh)
        return mesh

    def wait_for_control(self, mesh: MeshPort) -> None:
        pytest.skip("channels that share a port take turns")


class ImpairedNetwork(ZeroMqNetwork):
    """The same meshes, each of which could be impaired."""

    def join(self, member: int, incarnation: int, cluster: int = CLUSTER) -> MeshPort:
        return impaired(super().join(member, incarnation, cluster))


class InMemoryNetwork:
    def __init__(self) -> None:
        self._network = MemoryNetwork()

    def join(self, member: int, incarnation: int, cluster: int = CLUSTER) -> MeshPort:
        return self._network.join(
            MeshConfig(cluster_id=cluster, member_id=member, incarnation=incarnation, directory="")
        )

    def settle(self, *meshes: MeshPort) -> None:
        self._network.advance(1)

    def wait_for_control(self, mesh: MeshPort) -> None:
        """It is there already."""

    def close(self) -> None:
        """Nothing outlives the network."""


@pytest.fixture(params=["rings", "zeromq", "tcp", "memory", "impaired"])
def network(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Network]:
    network: Network
    if request.param == "memory":
        network = InMemoryNetwork()
    elif request.param == "tcp":
        network = TcpNetwork()
    elif request.param == "impaired":
        network = ImpairedNetwork(tmp_path, shared_memory=True)
    else:
        network = ZeroMqNetwork(tmp_path, shared_memory=request.param == "rings")
    yield network
    network.close()


def pair(network: Network) -> tuple[MeshPort, MeshPort]:
    """Two members that have heard of each other."""
    one, two = network.join(1, 11), network.join(2, 21)
    one.add_peer(2)
    two.add_peer(1)
    meet(one, two)
    return one, two


def meet(one: MeshPort, two: MeshPort) -> None:
    """Exchange one frame on each channel in both directions."""
    for channel in Channel:
        waiting = {(1, one, two), (2, two, one)}
        heard = {1: 0, 2: 0}
        deadline = time.monotonic() + DEADLINE_S
        while waiting or not all(heard.values()):
            assert time.monotonic() < deadline
            waiting = {
                (member, mesh, other)
                for member, mesh, other in waiting
                if not mesh.send(3 - member, channel, b"hello")
            }
            heard[1] += len(one.receive(10))
            heard[2] += len(two.receive(10))


def restart_member_2(network: Network, one: MeshPort, two: MeshPort) -> MeshPort:
    """Restart member 2, and wait until member 1 has received from the new incarnation. Until then,
    member 1 may send to the former one."""
    two.close()
    successor = network.join(2, 22)
    successor.add_peer(1)
    deadline = time.monotonic() + DEADLINE_S
    sent = False
    while not any(received.payload == b"up" for received in one.receive(10)):
        assert time.monotonic() < deadline
        successor.receive(10)
        sent = sent or successor.send(1, Channel.CONTROL, b"up")
    return successor


def drain(mesh: MeshPort, count: int) -> list[bytes]:
    """Return the next payloads."""
    return [r.payload for r in receive_until(mesh, lambda batch: len(batch) >= count)]


def test_payload_arrives_with_sender_incarnation_and_channel(network: Network) -> None:
    one, two = pair(network)
    assert one.send(2, Channel.APPEND, b"entries")
    assert two.send(1, Channel.CONTROL, b"")

    assert receive_until(two, bool) == [Received(1, 11, Channel.APPEND, b"entries")]
    assert receive_until(one, bool) == [Received(2, 21, Channel.CONTROL, b"")]


@pytest.mark.parametrize("size", [0, 1, 100, 32 << 10, 100_000, 1 << 20, (4 << 20) - 80])
def test_any_size_up_to_the_bound_arrives_whole(network: Network, size: int) -> None:
    one, two = pair(network)
    payload = bytes(range(256)) * (size // 256) + bytes(size % 256)
    for channel in Channel:
        assert one.send(2, channel, payload)

    assert drain(two, len(Channel)) == [payload] * len(Channel)


def test_payload_over_the_bound_breaks_an_invariant(network: Network) -> None:
    one, _ = pair(network)

    with pytest.raises(InvariantViolated):
        one.send(2, Channel.BULK, bytes(FRAME_BYTES_MAX - 79))


@pytest.mark.parametrize("channel", Channel)
def test_channel_keeps_its_order(network: Network, channel: Channel) -> None:
    one, two = pair(network)
    wanted = [b"%d" % number for number in range(30)]
    for payload in wanted:
        assert one.send(2, channel, payload)

    assert drain(two, len(wanted)) == wanted


@pytest.mark.parametrize("channel", Channel)
def test_small_and_large_payloads_keep_their_order(network: Network, channel: Channel) -> None:
    one, two = pair(network)
    wanted = [bytes([number]) * (50 if number % 2 else 70_000) for number in range(16)]
    for payload in wanted:
        assert one.send(2, channel, payload)

    assert drain(two, len(wanted)) == wanted


def test_control_is_received_before_what_was_sent_earlier(network: Network) -> None:
    one, two = pair(network)
    for number in range(10):
        assert one.send(2, Channel.BULK, b"chunk %d" % number)
    assert one.send(2, Channel.CONTROL, b"heartbeat")
    network.wait_for_control(two)

    assert drain(two, 11)[0] == b"heartbeat"


def test_receive_returns_no_more_than_asked_and_then_the_rest(network: Network) -> None:
    one, two = pair(network)
    for number in range(7):
        assert one.send(2, Channel.APPEND, b"%d" % number)
    collected: list[bytes] = []
    deadline = time.monotonic() + DEADLINE_S
    while len(collected) < 7:
        batch = two.receive(3)
        assert len(batch) <= 3
        assert time.monotonic() < deadline
        collected += [received.payload for received in batch]

    assert collected == [b"%d" % number for number in range(7)]
    assert two.receive(3) == []


def test_send_to_an_unknown_or_absent_peer_is_refused(network: Network) -> None:
    one, _ = pair(network)
    one.add_peer(3)

    assert not one.send(99, Channel.CONTROL, b"x")
    assert not one.send(3, Channel.CONTROL, b"x")
    assert one.counters.unsent[Unsent.STRANGER] == 1
    assert one.counters.unsent[Unsent.SILENT] >= 1


def test_members_of_different_clusters_do_not_hear_each_other(network: Network) -> None:
    one, foreign = network.join(1, 11), network.join(2, 21, cluster=8)
    one.add_peer(2)
    foreign.add_peer(1)
    network.settle(one, foreign)

    assert one.receive(10) == []
    assert foreign.receive(10) == []
    assert not one.send(2, Channel.CONTROL, b"x")
    assert not foreign.send(1, Channel.CONTROL, b"x")


def test_peers_are_listed_sorted_and_adding_twice_changes_nothing(network: Network) -> None:
    one, two = pair(network)
    one.add_peer(3)
    one.add_peer(2)
    meet(one, two)

    assert one.peers() == [2, 3]
    one.remove_peer(3)
    one.remove_peer(3)
    assert one.peers() == [2]


def test_member_is_not_its_own_peer(network: Network) -> None:
    one = network.join(1, 11)

    with pytest.raises(InvariantViolated):
        one.add_peer(1)


def test_removed_peer_is_neither_heard_nor_spoken_to(network: Network) -> None:
    one, two = pair(network)
    one.remove_peer(2)
    two.send(1, Channel.CONTROL, b"late")
    network.settle(one)

    assert one.receive(10) == []
    assert not one.send(2, Channel.CONTROL, b"x")


def test_unknown_peer_that_connects_is_reported_once(network: Network) -> None:
    one, two = pair(network)
    one.take_unknown_peers()
    one.remove_peer(2)
    two.remove_peer(1)

    two.add_peer(1)

    deadline = time.monotonic() + DEADLINE_S
    while not (unknown_attempts := one.take_unknown_peers()):
        assert time.monotonic() < deadline
        network.settle(one)
        one.receive(10)
        two.receive(10)
    assert list(unknown_attempts) == [2]
    assert not one.take_unknown_peers()


def test_peer_that_was_removed_can_be_added_again(network: Network) -> None:
    one, two = pair(network)
    one.remove_peer(2)
    one.add_peer(2)

    meet(one, two)


def test_peer_added_by_one_side_first_is_reached_once_both_know(network: Network) -> None:
    one, two = network.join(1, 11), network.join(2, 21)
    two.add_peer(1)
    network.settle(one)
    assert one.receive(10) == []
    one.add_peer(2)

    meet(one, two)


def test_new_incarnation_is_reached_and_the_old_one_is_not(network: Network) -> None:
    one, two = pair(network)
    successor = restart_member_2(network, one, two)
    meet(one, successor)
    assert one.send(2, Channel.APPEND, b"to the new life")
    assert successor.send(1, Channel.APPEND, b"from the new life")

    assert drain(successor, 1) == [b"to the new life"]
    assert receive_until(one, bool) == [Received(2, 22, Channel.APPEND, b"from the new life")]


def test_second_close_leaves_the_next_incarnation_alone(tmp_path: Path) -> None:
    with closing(ZeroMqNetwork(tmp_path, shared_memory=True)) as network:
        former = network.join(1, 11)
        former.close()
        network.join(1, 12)

        former.close()

        with pytest.raises(Claimed):
            network.join(1, 13)


def test_three_members_talk_in_all_directions(network: Network) -> None:
    meshes = {member: network.join(member, member * 10 + 1) for member in (1, 2, 3)}
    for member, mesh in meshes.items():
        for peer in meshes:
            if peer != member:
                mesh.add_peer(peer)
    for one, two in ((1, 2), (1, 3), (2, 3)):
        for sender, to in ((one, two), (two, one)):
            send_until_arrived(meshes, sender, to)


def send_until_arrived(meshes: dict[int, MeshPort], sender: int, to: int) -> None:
    """Send until the payload arrives, while all meshes keep receiving, as the loops of nodes do."""
    payload = b"%d to %d" % (sender, to)
    deadline = time.monotonic() + DEADLINE_S
    sent = False
    while True:
        assert time.monotonic() < deadline
        sent = sent or meshes[sender].send(to, Channel.CONTROL, payload)
        arrived = {member: mesh.receive(10) for member, mesh in meshes.items()}
        if any(r.payload == payload and r.sender == sender for r in arrived[to]):
            return


def test_traffic_is_counted(network: Network) -> None:
    one, two = pair(network)
    before_sent, before_received = one.counters.sent, two.counters.received
    for _ in range(5):
        assert one.send(2, Channel.APPEND, b"0123456789")
    drain(two, 5)

    assert one.counters.sent - before_sent == 5
    assert two.counters.received - before_received == 5
    assert two.counters.received_bytes == 3 * len(b"hello") + 50


def test_traffic_is_counted_by_peer(network: Network) -> None:
    one, two = pair(network)
    one.add_peer(3)
    before = one.counters.peers[2].sent_bytes, two.counters.peers[1].received_bytes

    assert one.send(2, Channel.CONTROL, b"12345")
    assert drain(two, 1) == [b"12345"]
    assert not one.send(3, Channel.CONTROL, b"nobody there")
    assert not one.send(4, Channel.CONTROL, b"stranger")

    after = one.counters.peers[2].sent_bytes, two.counters.peers[1].received_bytes
    assert [now - then for then, now in zip(before, after, strict=True)] == [5, 5]
    assert one.counters.peers[3].unsent == 1
    one.remove_peer(3)
    assert one.counters.peers.keys() == {2}


def test_connected_peers_take_frames(network: Network) -> None:
    one, two = pair(network)
    one.add_peer(3)
    assert one.connected(2)
    assert not one.connected(3)
    assert not one.connected(4)

    two.close()

    deadline = time.monotonic() + DEADLINE_S
    while one.connected(2):
        assert time.monotonic() < deadline
        select.select(one.filenos(), [], [], 0.01)
        one.receive(10)


def test_end_of_an_incarnation_is_reported_once(network: Network) -> None:
    one, two = pair(network)
    told = [one.take_lost()]
    two.close()
    deadline = time.monotonic() + DEADLINE_S
    while not (lost := one.take_lost()):
        assert time.monotonic() < deadline
        network.settle(one)
        one.receive(10)
    told += [lost, one.take_lost()]

    assert told == [{}, {2: 21}, {}]
    assert not one.connected(2)


def test_end_of_an_incarnation_is_reported_when_the_next_one_connects(network: Network) -> None:
    """The peer restarts between two calls of `receive`."""
    one, two = pair(network)
    restart_member_2(network, one, two)

    assert one.take_lost() == {2: 21}
    assert one.incarnation_of(2) == 22
