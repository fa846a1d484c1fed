"""Members with one TCP port each: finding peers, address changes, and asking for the member
list."""

from __future__ import annotations

import socket
import threading
import time
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

from conclave.transport.mesh.mesh import MEMBER_LIST_QUERY, Channel, Mesh, MeshConfig, Unsent
from conclave.transport.mesh.route import TcpRoutes, UnixRoutes, loopback_address, socket_target
from conclave.transport.mesh.zeromq import Bound, CannotListen, ask
from tests.support.etcd_cluster import free_ports

DEADLINE_S = 30.0


class Members:
    """Members and their known addresses."""

    def __init__(self, stack: ExitStack) -> None:
        self._stack = stack
        self.addresses: dict[int, str] = {}
        self.listening: dict[int, str] = {}
        self._lives = 0

    def settle(self, member: int, *, tell: bool = True) -> Mesh:
        """Start a new incarnation of a member at a free address. `tell` announces it to the
        others."""
        address = f"127.0.0.1:{free_ports(1)[0]}"
        self.listening[member] = address
        if tell:
            self.addresses[member] = address
        self._lives += 1
        mesh = Mesh(
            MeshConfig(cluster_id=7, member_id=member, incarnation=self._lives),
            TcpRoutes(
                [Bound(socket.create_server(socket_target(address)[1]))],
                lambda peer: self.addresses.get(peer, ""),
            ),
            introduce=lambda: b"members: 1",
        )
        self._stack.callback(mesh.close)
        return mesh


@pytest.fixture
def members() -> Iterator[Members]:
    with ExitStack() as stack:
        yield Members(stack)


def send_until_received(one: Mesh, two: Mesh, to: int, payload: bytes) -> None:
    """Send until the payload arrives. Payloads for a former incarnation are lost."""
    deadline = time.monotonic() + DEADLINE_S
    while True:
        assert time.monotonic() < deadline
        one.send(to, Channel.CONTROL, payload)
        one.receive(10)
        if any(received.payload == payload for received in two.receive(10)):
            return


def test_peer_that_moves_is_found_at_its_new_address(members: Members) -> None:
    one, two = members.settle(1), members.settle(2)
    one.add_peer(2)
    two.add_peer(1)
    send_until_received(one, two, 2, b"before")
    two.close()

    moved = members.settle(2)
    moved.add_peer(1)
    one.refresh()

    send_until_received(one, moved, 2, b"after")
    send_until_received(moved, one, 1, b"back")


def test_peer_without_an_address_is_heard_and_answered_once_it_has_one(members: Members) -> None:
    one, two = members.settle(1), members.settle(2, tell=False)
    one.add_peer(2)
    two.add_peer(1)
    deadline = time.monotonic() + DEADLINE_S
    while not one.counters.unsent[Unsent.BLOCKED]:
        assert time.monotonic() < deadline
        two.receive(10)
        one.receive(10)
        assert not one.send(2, Channel.CONTROL, b"x")

    members.addresses[2] = members.listening[2]
    one.refresh()

    send_until_received(one, two, 2, b"now")


def test_refresh_keeps_peers_that_have_not_moved(members: Members) -> None:
    one, two = members.settle(1), members.settle(2)
    one.add_peer(2)
    two.add_peer(1)
    send_until_received(one, two, 2, b"before")
    dials = one._dials

    one.refresh()

    assert one._dials == dials


def test_taken_port_is_an_error_at_start() -> None:
    with socket.socket() as late:
        late.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        late.bind(("127.0.0.1", 0))
        config = MeshConfig(cluster_id=7, member_id=2, incarnation=9)

        with socket.create_server(late.getsockname()), pytest.raises(CannotListen, match="in use"):
            Mesh(config, TcpRoutes([Bound(late)], lambda _: ""))


def test_non_member_gets_the_member_list(members: Members) -> None:
    one = members.settle(1)
    answers: list[bytes | None] = []
    address = members.addresses[1]
    asker = threading.Thread(
        target=lambda: answers.append(ask(f"tcp://{address}", MEMBER_LIST_QUERY, DEADLINE_S))
    )
    asker.start()
    while asker.is_alive():
        assert one.receive(10) == []
        asker.join(0.001)

    assert answers == [b"members: 1"]


def test_question_to_a_free_port_has_no_answer() -> None:
    address = f"tcp://127.0.0.1:{free_ports(1)[0]}"

    assert ask(address, MEMBER_LIST_QUERY, 0.05) is None


@pytest.mark.parametrize(
    ("host", "port", "address"),
    [
        ("127.0.0.1", 2380, "127.0.0.1:2380"),
        ("127.4.5.6", 1, "127.4.5.6:1"),
        ("localhost", 2380, "127.0.0.1:2380"),
        ("::1", 2380, "[::1]:2380"),
        ("::1%lo", 2380, ""),
        ("10.0.0.1", 2380, ""),
        ("0.0.0.0", 2380, ""),
        ("::", 2380, ""),
        ("etcd0", 2380, ""),
        ("localhost.example.org", 2380, ""),
        ("", 2380, ""),
        ("127.0.0.1", 0, ""),
        ("127.0.0.1", 65_536, ""),
    ],
)
def test_loopback_address(host: str, port: int, address: str) -> None:
    assert loopback_address(host, port) == address


def test_unix_routes_are_a_socket_per_channel(tmp_path: Path) -> None:
    routes = UnixRoutes(str(tmp_path), 10)

    assert routes.own() == [(channel, routes.to(10, channel)) for channel in Channel]
    assert routes.to(11, Channel.BULK) == f"{tmp_path}/000000000000000b.2"


def test_member_without_a_socket_here_is_dialled_at_its_port(tmp_path: Path) -> None:
    heard: list[tuple[int, str]] = []
    addresses = {11: "127.0.0.1:7", 12: "/elsewhere/c", 13: "127.0.0.1:8"}
    routes = UnixRoutes(
        str(tmp_path),
        10,
        lambda member: addresses.get(member, ""),
        lambda member, address: heard.append((member, address)),
    )
    (tmp_path / "000000000000000d.0").touch()

    routes.heard(11, "127.0.0.1:9")
    routes.heard(12, "/somewhere")

    assert routes.to(11, Channel.BULK) == "tcp://127.0.0.1:7"
    assert routes.to(12, Channel.CONTROL) == f"{tmp_path}/000000000000000c.0"
    assert routes.to(13, Channel.CONTROL) == f"{tmp_path}/000000000000000d.0"
    assert heard == [(11, "127.0.0.1:9")]
    assert routes.announced == f"{tmp_path}/000000000000000a"


@pytest.mark.parametrize(
    ("address", "endpoint"),
    [("/run/c/b", "/run/c/b.2"), ("127.0.0.1:7", "tcp://127.0.0.1:7"), ("/" + "x" * 105, "")],
)
def test_member_with_a_port_dials_sockets_too(address: str, endpoint: str) -> None:
    assert TcpRoutes((), lambda _: address).to(11, Channel.BULK) == endpoint
