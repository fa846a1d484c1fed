"""`FaultMesh`: impaired links between members. The test controls the clock and the random
numbers."""

from __future__ import annotations

import pytest

from conclave.transport.mesh.fault_mesh import HELD_MAX, FaultMesh
from conclave.transport.mesh.frame import Channel, Rejection
from conclave.transport.mesh.link_check import LINK_CHECK
from conclave.transport.mesh.mesh import MeshConfig
from tests.support.impairment import Time, fault, impaired
from tests.support.memory.mesh import MemoryMesh, MemoryNetwork

APPEND, BULK, CONTROL = Channel.APPEND, Channel.BULK, Channel.CONTROL


class Pair:
    """Members 1 and 2. The link from 1 to 2 is impaired."""

    def __init__(self, *draws: float) -> None:
        self.time = Time()
        self.hits: list[int] = []
        self.woken = 0
        self.network = MemoryNetwork()
        self.two = self.join(2, 21)
        inner = self.join(1, 11)
        self.one: FaultMesh = impaired(inner, self.time, draws or (0.5,), self.hits, self._wake)
        self.one.add_peer(2)

    def join(self, member: int, life: int) -> MemoryMesh:
        mesh = self.network.join(MeshConfig(cluster_id=7, member_id=member, incarnation=life))
        if member == 2:
            mesh.add_peer(1)
        return mesh

    def send(self, *payloads: bytes, channel: Channel = APPEND) -> None:
        for payload in payloads:
            assert self.one.send(2, channel, payload)

    def arrived(self) -> list[bytes]:
        return [received.payload for received in self.two.receive(1_000)]

    def after(self, milliseconds: float) -> list[bytes]:
        """Advance the clock and return the payloads that have arrived."""
        self.time.pass_ms(milliseconds)
        return self.arrived()

    def _wake(self) -> None:
        self.woken += 1
        self.one.receive(1)


@pytest.fixture
def pair() -> Pair:
    return Pair()


def test_blocked_link_loses_everything_silently(pair: Pair) -> None:
    pair.one.impair({2: [fault(blocked=True)]})
    pair.send(b"a", b"b")
    pair.one.impair({})
    pair.send(b"c")

    assert pair.arrived() == [b"c"]
    assert pair.hits == [1, 1]


def test_link_check_is_impaired_but_is_not_a_hit(pair: Pair) -> None:
    pair.one.impair({2: [fault(blocked=True)]})

    pair.send(LINK_CHECK, channel=CONTROL)

    assert (pair.arrived(), pair.hits) == ([], [])


def test_link_check_does_not_use_up_the_count_of_a_fault(pair: Pair) -> None:
    pair.one.impair({2: [fault(blocked=True, count=1)]})

    pair.send(LINK_CHECK, b"a", b"b", channel=CONTROL)

    assert pair.arrived() == [LINK_CHECK, b"b"]


def test_fault_of_one_link_leaves_the_others_alone(pair: Pair) -> None:
    pair.one.impair({3: [fault(blocked=True)]})
    pair.send(b"a")

    assert pair.arrived() == [b"a"]
    assert pair.hits == []


def test_delayed_payload_leaves_when_it_is_due_and_wakes_the_loop(pair: Pair) -> None:
    pair.one.impair({2: [fault(delay_ms=30)]})
    pair.send(b"a")
    pair.time.pass_ms(10)
    pair.send(b"b")

    assert pair.after(19) == []
    assert pair.after(1) == [b"a"]
    assert pair.after(10) == [b"b"]
    assert pair.woken == 2


def test_jitter_does_not_change_the_order_of_a_channel() -> None:
    pair = Pair(0.9, 0.1)
    pair.one.impair({2: [fault(jitter_ms=100)]})
    pair.send(b"slow", b"fast")

    assert pair.after(89) == []
    assert pair.after(1) == [b"slow", b"fast"]


def test_delay_of_one_channel_does_not_hold_another_up() -> None:
    pair = Pair(0.9, 0.1)
    pair.one.impair({2: [fault(jitter_ms=100)]})
    pair.send(b"entries")
    pair.send(b"heartbeat", channel=CONTROL)

    assert pair.after(10) == [b"heartbeat"]
    assert pair.after(80) == [b"entries"]


def test_reordered_payload_is_overtaken() -> None:
    pair = Pair(0.1, 0.5, 0.9)
    pair.one.impair({2: [fault(reorder=0.2)]})
    pair.send(b"late", b"early")

    assert pair.arrived() == [b"early"]
    assert pair.after(20) == [b"late"]


def test_repeated_payload_arrives_twice(pair: Pair) -> None:
    pair.one.impair({2: [fault(duplicate=1.0)]})
    pair.send(b"a")

    assert pair.arrived() == [b"a"]
    assert pair.after(20) == [b"a"]


@pytest.mark.parametrize(("channel", "payload"), [(BULK, b"chunk"), (CONTROL, b"!call")])
def test_unrepeatable_payload_is_neither_repeated_nor_reordered(
    channel: Channel, payload: bytes
) -> None:
    pair = Pair(0.9, 0.1, 0.5)
    pair.one.impair({2: [fault(duplicate=1.0, reorder=1.0, jitter_ms=50)]})
    wanted = [payload + b"%d" % number for number in range(20)]
    pair.send(*wanted, channel=channel)

    assert pair.after(100) == wanted


def test_several_faults_of_a_link_all_apply(pair: Pair) -> None:
    pair.one.impair({2: [fault(1, delay_ms=10), fault(2, delay_ms=20), fault(3, loss=0.1)]})
    pair.send(b"a")

    assert pair.after(29) == []
    assert pair.after(1) == [b"a"]
    assert pair.hits == [1, 2]


def test_rate_limited_link_delays_payloads_and_drops_the_excess(pair: Pair) -> None:
    frame = 80 + 920  # header and payload: a tenth of a second each
    pair.one.impair({2: [fault(rate_bytes=10 * frame)]})
    pair.send(*(b"%02d" % number + bytes(918) for number in range(20)))

    assert len(pair.after(100)) == 1
    assert len(pair.after(400)) == 4
    assert len(pair.after(5_000)) == 6
    pair.send(b"free again")
    assert pair.after(100) == [b"free again"]


def test_counted_fault_is_over_after_so_many_payloads(pair: Pair) -> None:
    pair.one.impair({2: [fault(blocked=True, count=2)]})
    pair.send(b"a", b"b", b"c")

    assert pair.arrived() == [b"c"]
    assert pair.hits == [1, 1]


def test_damaged_payload_is_refused_by_its_receiver(pair: Pair) -> None:
    pair.one.impair({2: [fault(corrupt=1.0)]})
    pair.send(b"a")

    assert pair.arrived() == []
    assert pair.two.counters.rejected[Rejection.CHECKSUM] == 1


def test_healed_link_delivers_held_payloads_at_once_and_in_order() -> None:
    pair = Pair(0.9, 0.1)
    pair.one.impair({2: [fault(delay_ms=5_000, jitter_ms=50)]})
    pair.send(b"a", b"b", b"c")
    pair.one.impair({})
    pair.send(b"d")

    assert pair.arrived() == [b"a", b"b", b"c", b"d"]


def test_payload_for_an_ended_incarnation_does_not_reach_the_next(pair: Pair) -> None:
    pair.one.impair({2: [fault(delay_ms=30)]})
    pair.send(b"to the former life")
    pair.two = pair.join(2, 22)
    pair.send(b"to the present one")

    assert pair.after(30) == [b"to the present one"]


def test_held_payloads_are_limited(pair: Pair) -> None:
    pair.one.impair({2: [fault(delay_ms=1_000)]})
    for _ in range(HELD_MAX):
        assert pair.one.send(2, APPEND, b"")

    assert not pair.one.send(2, APPEND, b"")


def test_removed_peer_gets_no_held_payloads(pair: Pair) -> None:
    pair.one.impair({2: [fault(delay_ms=10)]})
    pair.send(b"a")
    pair.one.remove_peer(2)

    assert pair.after(10) == []
