"""Client ports, with real sockets: they are chosen, stored, and reserved against other programs."""

from __future__ import annotations

import os
import socket
from pathlib import Path

import pytest

from conclave.cluster.model.errors import Conflict, PortHeld
from conclave.cluster.resources.ports import (
    PortClaims,
    block,
    choose,
    choose_peer_ports,
    ephemeral_floor,
    free_port,
    recall,
    remember,
    reserve,
    reserve_block,
)
from conclave.cluster.settings.config import ANY_PORTS
from conclave.transport.tcp_socket import bind_shared
from tests.support.etcd_cluster import free_ports

HOST = "127.0.0.1"


def bind(port: int, option: int | None = None) -> socket.socket:
    bound = socket.socket()
    try:
        if option is not None:
            bound.setsockopt(socket.SOL_SOCKET, option, 1)
        bound.bind((HOST, port))
    except OSError:
        bound.close()
        raise
    return bound


def test_block_etcd_ports_come_first() -> None:
    # A block has one client port for each node. This is block number 0, for 3 nodes.
    assert block(0, 3) == [2379, 22379, 32379]


@pytest.mark.parametrize("number", range(8))
def test_block_sixteen_nodes_have_distinct_ports_below_the_usual_floor(number: int) -> None:
    ports = block(number, 16)

    assert len(set(ports)) == 16
    assert max(ports) < 32_768


def test_ephemeral_floor_reads_the_kernels_range() -> None:
    assert ephemeral_floor("32768\t60999\n") == 32_768


@pytest.mark.parametrize("option", [None, socket.SO_REUSEADDR], ids=["plain", "reuse-address"])
def test_reservation_refuses_other_programs(option: int | None) -> None:
    [port] = free_ports(1)
    reservation = reserve(HOST, [port])

    with pytest.raises(OSError, match="in use"):
        bind(port, option)
    reservation.close()
    bind(port).close()


def test_reservation_leaves_the_port_to_the_node() -> None:
    [port] = free_ports(1)
    reservation = reserve(HOST, [port])

    node = bind(port, socket.SO_REUSEPORT)
    node.listen()
    client = socket.create_connection((HOST, port))

    server, _ = node.accept()
    for each in (client, server, node):
        each.close()
    reservation.close()


def test_reservation_refuses_clients_while_the_node_is_dead() -> None:
    [port] = free_ports(1)
    reservation = reserve(HOST, [port])

    with pytest.raises(ConnectionRefusedError):
        socket.create_connection((HOST, port))
    reservation.close()


def test_reserve_twice_by_one_user_is_refused() -> None:
    """Both would share it if the sharing option came before the bind."""
    [port] = free_ports(1)
    first = reserve(HOST, [port])

    with pytest.raises(PortHeld):
        reserve(HOST, [port])
    first.close()


def test_reserve_held_names_the_holder_and_takes_nothing() -> None:
    ports = free_ports(2)
    stranger = bind(ports[1])
    stranger.listen()

    with pytest.raises(PortHeld) as refusal:
        reserve(HOST, ports)

    assert refusal.value.data["port"] == ports[1]
    assert refusal.value.data["pid"] == os.getpid()
    assert "conclave up --ports" in refusal.value.hint  # `kube up` has no such option
    bind(ports[0]).close()
    stranger.close()


def test_reserve_after_a_server_closed_its_connections() -> None:
    """The server's side of a connection lingers; that must not cost a restart its ports."""
    [port] = free_ports(1)
    reservation = reserve(HOST, [port])
    server = bind_shared(HOST, port)  # as nodes do
    server.setblocking(True)
    server.listen()
    client = socket.create_connection((HOST, port))
    accepted, _ = server.accept()
    accepted.close()
    client.close()
    server.close()
    reservation.close()

    again = reserve(HOST, [port])

    with pytest.raises(PortHeld):
        reserve(HOST, [port])
    again.close()


def test_reserve_block_skips_a_block_that_is_partly_taken() -> None:
    first = reserve_block(HOST, 3, 32_768)

    second = reserve_block(HOST, 3, 32_768)

    assert not set(first.ports) & set(second.ports)
    first.close()
    second.close()


def test_reserve_block_without_room_is_a_conflict() -> None:
    with pytest.raises(Conflict):
        reserve_block(HOST, 3, 1025)


def test_choose_stores_the_ports_and_requires_them_later(tmp_path: Path) -> None:
    path = tmp_path / "ports.json"
    ports = free_ports(3)
    remember(path, ports)

    chosen = choose(path, HOST, 3, 0)

    assert chosen.ports == ports
    with pytest.raises(PortHeld):
        choose(path, HOST, 3, 0)
    chosen.close()


def test_choose_base_takes_consecutive_ports(tmp_path: Path) -> None:
    path = tmp_path / "ports.json"
    base = next(n for n in range(20_000, 30_000, 50) if all(is_free(n + i) for i in range(3)))

    chosen = choose(path, HOST, 3, base)

    assert chosen.ports == [base, base + 1, base + 2]
    assert recall(path) == chosen.ports
    chosen.close()


def test_choose_other_base_moves_a_cluster_for_good(tmp_path: Path) -> None:
    """This is the advice when another program has taken the stored ports. The new base may equal
    the first old port, because the other ports of a block are elsewhere."""
    path = tmp_path / "ports.json"
    base = next(n for n in range(20_000, 30_000, 50) if all(is_free(n + i) for i in range(3)))
    remember(path, [base, *free_ports(2)])

    choose(path, HOST, 3, base).close()
    again = choose(path, HOST, 3, 0)

    assert again.ports == recall(path) == [base, base + 1, base + 2]
    again.close()


def test_choose_any_ports_does_not_insist_on_the_remembered_ones(tmp_path: Path) -> None:
    path = tmp_path / "ports.json"
    ports = free_ports(1)
    remember(path, ports)
    stranger = bind(ports[0])
    chosen = choose(path, HOST, 1, ANY_PORTS)
    chosen.close()
    stranger.close()

    assert chosen.ports == recall(path) != ports


def test_choose_base_needs_so_many_ports(tmp_path: Path) -> None:
    with pytest.raises(Conflict, match="but the highest port is 65535"):
        choose(tmp_path / "ports.json", HOST, 4, 65_533)


def test_choose_base_leaves_the_members_their_own_ports(tmp_path: Path) -> None:
    clients, members = tmp_path / "ports.json", tmp_path / "peers.json"
    base = next(n for n in range(20_000, 30_000, 50) if all(is_free(n + i) for i in range(3)))
    remember(members, [base + 1])

    with pytest.raises(Conflict, match="for peer traffic"):
        choose(clients, HOST, 2, base, kept=members)

    assert recall(clients) is None


def test_recall_damaged_file_is_a_conflict(tmp_path: Path) -> None:
    path = tmp_path / "ports.json"
    path.write_text("[2379]")

    with pytest.raises(Conflict):
        recall(path)


def is_free(port: int) -> bool:
    try:
        bind(port).close()
    except OSError:
        return False
    return True


def test_reservation_is_extended_past_taken_ports() -> None:
    base = free_ports(1)[0]
    reservation = reserve(HOST, [base])
    try:
        port = reservation.extend(base)

        assert reservation.ports == [base, port]
        assert port > base
        with pytest.raises(OSError, match="in use"):
            bind(port)
    finally:
        reservation.close()


def test_peer_ports_lie_beside_the_clients_and_are_remembered(tmp_path: Path) -> None:
    """A peer port is its client port plus an offset (`OFFSETS`: 1, 8, …). Here, offset 1 would
    give the second client port, so offset 8 is used."""
    path, first = tmp_path / "peers.json", free_run(17)
    clients = reserve(HOST, [first, first + 1])

    peers = choose_peer_ports(path, clients)
    peers.close()
    again = choose_peer_ports(path, clients)
    again.close()
    clients.close()

    assert peers.ports == again.ports == [first + 8, first + 9]


def free_run(length: int) -> int:
    """The first port of a run of free ports."""
    for first in range(20_000, 30_000, length):
        try:
            reserve(HOST, [first + n for n in range(length)]).close()
        except PortHeld:
            continue
        return first
    raise AssertionError("no such ports")


def test_claimed_port_is_left_alone_until_it_is_released():
    (port,) = free_ports(1)
    one, other = PortClaims(), PortClaims()

    assert one.take(port)
    assert not one.take(port)
    assert not other.take(port)
    one.release(port)
    assert other.take(port)
    other.release(port)


def test_cluster_leaves_the_service_port_of_a_stopped_cluster_alone():
    shop, gate = PortClaims("shop"), PortClaims("gate")
    kept = free_port("127.0.0.1", 0, shop)
    shop.release(kept)

    chosen = free_port("127.0.0.1", 0, gate)
    gate.release(chosen)

    assert chosen != kept


def test_services_of_the_default_cluster_begin_at_8100_and_all_may_use_every_port():
    assert PortClaims("default").candidates[0] == 8100
    assert sorted(PortClaims("shop").candidates) == list(range(8100, 9000))
