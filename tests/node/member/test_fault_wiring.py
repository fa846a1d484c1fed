"""Faults act on real member processes."""

from __future__ import annotations

import signal
import socket
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from time import monotonic
from urllib.request import urlopen

import pytest

from conclave.node.client.etcd_client import ClientError
from conclave.node.faults.schema import CLIENTS, ClockFault, DiskFault, LinkFault, PointFault
from conclave.node.proto import rpc
from conclave.store.fatal import EXIT_STORAGE
from conclave.transport.mesh.fault import Impairment
from tests.support.real_members import DEADLINE_SECONDS, RealMembers, until


@pytest.fixture(scope="module")
def running(tmp_path_factory: pytest.TempPathFactory) -> Iterator[RealMembers]:
    with RealMembers(tmp_path_factory.mktemp("members")) as members:
        members.start()
        yield members


@pytest.fixture
def members(running: RealMembers) -> Iterator[RealMembers]:
    """Three members with a leader and without faults. Faults are removed afterwards."""
    running.leader()
    yield running
    running.post()


def ways(first: int, *pairs: tuple[int, int], **impairment: object) -> list[LinkFault]:
    """One fault for each link, with IDs from `first` on."""
    return [
        LinkFault(
            id=first + place,
            sender=sender,
            to=to,
            impairment=Impairment(**impairment),  # type: ignore[arg-type]
        )
        for place, (sender, to) in enumerate(pairs)
    ]


def put(members: RealMembers, member: int, value: bytes) -> None:
    with members.client(member) as client:
        client.put(rpc.PutRequest(key=b"k", value=value))


def get(members: RealMembers, member: int) -> bytes:
    with members.client(member) as client:
        return bytes(client.range(rpc.RangeRequest(key=b"k")).kvs[0].value)


@contextmanager
def healed(members: RealMembers) -> Iterator[None]:
    """End all faults on exit, so that blocked threads can finish."""
    try:
        yield
    finally:
        members.post()


def idle_client(members: RealMembers, member: int) -> socket.socket:
    """An idle connection. The fault counts a hit when it pauses one."""
    return socket.create_connection(("127.0.0.1", members.ports[member]))


def write_on(members: RealMembers, member: int) -> None:
    """Write through one member until it ends."""
    with members.client(member) as client:
        while True:
            client.put(rpc.PutRequest(key=b"other"))


def hits(members: RealMembers, member: int, fault: int) -> int:
    return members.pages[member].hits().get(fault, 0)


def test_isolated_leader_is_replaced_and_returns(members: RealMembers) -> None:
    old = members.leader()
    others = [member for member in members.configs if member != old]
    cut = [way for other in others for way in ((old, other), (other, old))]
    members.post(*ways(10, *cut, blocked=True))

    put(members, members.leader(*others), b"written by the majority")
    members.post()

    assert get(members, old) == b"written by the majority"


def test_delay_in_both_directions_adds_to_the_round_trip(members: RealMembers) -> None:
    """The delay may lead to an election."""
    pairs = [(one, other) for one in (1, 2, 3) for other in (1, 2, 3) if one != other]
    members.post(*ways(20, *pairs, delay_ms=250.0))

    def longest_ms() -> float:
        return max(link.max_ms or 0.0 for page in members.pages.values() for link in page.links(0))

    until(lambda: longest_ms() >= 500.0, "a round trip with both delays")


def test_fault_ends_by_itself(members: RealMembers) -> None:
    leader = members.leader()
    soon = int((monotonic() + 0.3) * 1e9)
    (cut,) = ways(25, (CLIENTS, leader), blocked=True)
    members.post(
        LinkFault(id=25, sender=CLIENTS, to=leader, impairment=cut.impairment, ends_ns=soon)
    )

    put(members, leader, b"after all")

    assert get(members, leader) == b"after all"


def test_hits_are_counted_and_the_first_is_reported(members: RealMembers) -> None:
    leader = members.leader()
    members.post(*ways(30, (leader, leader % 3 + 1), blocked=True, count=2))

    while members.children[leader].wait_for("fault.hit")["fault"] != 30:
        """Skip the events of other tests."""
    until(lambda: hits(members, leader, 30) == 2, "two hits")


def test_write_waits_for_a_slow_disk(members: RealMembers) -> None:
    members.post(*(DiskFault(id=40 + each, member=each, delay_ms=300.0) for each in (1, 2, 3)))
    put(members, 1, b"until all of them know of it")
    until(lambda: all(hits(members, each, 40 + each) for each in (1, 2, 3)), "slow writes")

    began = monotonic()
    put(members, 1, b"slow")

    assert monotonic() - began >= 0.3


@pytest.mark.parametrize("trouble", ["full", "error"])
def test_member_with_a_failing_disk_ends(members: RealMembers, trouble: str) -> None:
    member = members.leader()
    put(members, member, b"before")
    members.post(DiskFault(id=50, member=member, trouble=trouble))  # type: ignore[arg-type]

    with pytest.raises(ClientError):
        write_on(members, member)
    event = members.children[member].wait_for("storage_failed")
    assert "failed to write to disk" in str(event["reason"])
    assert members.children[member].ended() == EXIT_STORAGE
    members.post()
    members.start(member)

    assert get(members, member) == b"before"


def test_shifted_wall_clock_changes_neither_terms_nor_leases(members: RealMembers) -> None:
    members.leader()
    terms = {members.status(member).term for member in (1, 2, 3)}
    with members.client(1) as client:
        lease = client.lease_grant(1_000)
        members.post(
            *(
                ClockFault(id=60 + each, member=each, offset_ms=3_600_000.0 * (each - 2))
                for each in (1, 2, 3)
            )
        )
        until(lambda: all(hits(members, each, 60 + each) for each in (1, 2, 3)), "three clocks")
        put(members, 1, b"an hour away")

        assert client.lease_time_to_live(lease).TTL > 1_000 - DEADLINE_SECONDS
    assert {members.status(member).term for member in (1, 2, 3)} == terms


def test_fast_clock_ends_leases_early(members: RealMembers) -> None:
    with members.client(1) as client:
        lease = client.lease_grant(10_000)
        members.post(*(ClockFault(id=70 + each, member=each, rate=3.0) for each in (1, 2, 3)))
        until(lambda: all(hits(members, each, 70 + each) for each in (1, 2, 3)), "three clocks")
        began, left = monotonic(), client.lease_time_to_live(lease).TTL
        until(lambda: left - client.lease_time_to_live(lease).TTL > 6, "six of its seconds")

        spent = left - client.lease_time_to_live(lease).TTL
    assert monotonic() - began < spent


def test_blocked_requests_arrive_when_the_fault_ends(members: RealMembers) -> None:
    put(members, 1, b"old")
    with idle_client(members, 1), ThreadPoolExecutor(2) as threads, healed(members):
        members.post(*ways(80, (CLIENTS, 1), blocked=True))
        until(lambda: hits(members, 1, 80), "a connection that stands still")
        waiting = threads.submit(put, members, 1, b"new")
        page = f"http://127.0.0.1:{members.ports[1]}/health"
        health = threads.submit(urlopen, page, timeout=DEADLINE_SECONDS)
        until(lambda: hits(members, 1, 80) >= 3, "two more connections")
        assert get(members, 2) == b"old"
        assert not waiting.done()
        assert not health.done()
        members.post()

        waiting.result(DEADLINE_SECONDS)
        with health.result(DEADLINE_SECONDS) as answer:
            assert answer.status == 200
    assert get(members, 2) == b"new"


def test_blocked_answers_arrive_when_the_fault_ends(members: RealMembers) -> None:
    put(members, 1, b"old")
    with idle_client(members, 1), ThreadPoolExecutor(1) as threads, healed(members):
        members.post(*ways(90, (1, CLIENTS), blocked=True))
        until(lambda: hits(members, 1, 90), "a connection that stands still")
        waiting = threads.submit(put, members, 1, b"new")
        until(lambda: get(members, 2) == b"new", "the effect of an unanswered write")
        assert not waiting.done()
        members.post()

        waiting.result(DEADLINE_SECONDS)


def test_panic_with_a_count_spares_the_restarted_member(members: RealMembers) -> None:
    """The fault is still published when the member restarts."""
    member = members.leader()
    members.post(
        PointFault(id=100, member=member, point="store.before-sync", action="panic", count=1)
    )
    with pytest.raises(ClientError):
        write_on(members, member)
    assert members.children[member].ended() == -signal.SIGKILL
    members.start(member)

    put(members, member, b"once is enough")
    assert hits(members, member, 100) == 1
