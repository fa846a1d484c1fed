"""Link checks between the members 1 and 2, in memory."""

from __future__ import annotations

import pytest

from conclave.transport.mesh.link_check import INTERVAL_NS, LINK_CHECK, LinkChecks
from conclave.transport.mesh.mesh import MeshConfig
from tests.support.memory.mesh import MemoryNetwork

SECOND = 1_000_000_000


class Pair:
    def __init__(self) -> None:
        self.now_ns = SECOND
        self.network = MemoryNetwork()
        self.reached: list[tuple[int, int]] = []
        """The peer and the time of each response."""
        self.meshes = {
            member: self.network.join(MeshConfig(cluster_id=7, member_id=member, incarnation=1))
            for member in (1, 2)
        }
        self.checks = {}
        for member, mesh in self.meshes.items():
            mesh.add_peer(3 - member)
            self.checks[member] = LinkChecks(
                member, mesh, lambda: self.now_ns, lambda *seen: self.reached.append(seen), SECOND
            )

    def deliver(self) -> None:
        for member in (2, 1, 2):
            for received in self.meshes[member].receive(10):
                self.checks[member].take(received.sender, received.payload)

    def run(self, seconds: int) -> None:
        for _ in range(10 * seconds):
            for checks in self.checks.values():
                checks.request()
                self.deliver()
            self.now_ns += SECOND // 10


def test_one_member_of_a_pair_checks_the_link_once_per_interval() -> None:
    pair = Pair()

    pair.run(2)

    assert pair.reached == [(2, SECOND + step * INTERVAL_NS) for step in range(3)]


@pytest.mark.parametrize("way", [(1, 2), (2, 1)])
def test_check_needs_both_directions_and_is_repeated_until_it_succeeds(
    way: tuple[int, int],
) -> None:
    pair = Pair()
    pair.network.cut(*way)
    pair.run(2)

    pair.network.heal()
    pair.run(1)

    assert pair.reached[0] == (2, 3 * SECOND)


def test_late_response_does_not_count() -> None:
    pair = Pair()
    pair.checks[1].request()
    pair.now_ns += 2 * SECOND

    pair.deliver()

    assert pair.reached == []


def test_skipped_peer_gets_no_request() -> None:
    pair = Pair()

    pair.checks[1].request(leader=2)

    assert pair.meshes[2].receive(10) == []


@pytest.mark.parametrize("rest", [b"", b"!", b"x" + bytes(8), b"!" + b"\xff" * 8])
def test_malformed_check_is_dropped(rest: bytes) -> None:
    pair = Pair()

    pair.checks[1].take(2, LINK_CHECK + rest)

    assert (pair.reached, pair.meshes[2].receive(10)) == ([], [])


def test_leader_measures_round_trips_only_if_it_is_asked_to() -> None:
    pair, measured = Pair(), list[tuple[int, int, int]]()
    pair.checks[1].request(leader=1)
    pair.deliver()
    assert pair.reached == []

    pair.checks[1] = LinkChecks(
        1,
        pair.meshes[1],
        lambda: pair.now_ns,
        lambda *_: None,
        SECOND,
        lambda *seen: measured.append(seen),
    )
    pair.checks[1].request(leader=1)
    pair.checks[1].request(leader=1)  # too soon for another one
    pair.now_ns += 160
    pair.deliver()

    assert measured == [(2, SECOND + 160, 160)]
