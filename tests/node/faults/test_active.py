"""How a member applies the faults that its supervisor publishes.

A hit is one time that a fault acts. The member counts hits by fault ID, and publishes the counts.
"""

from __future__ import annotations

from conclave.node.faults.active import ActiveFaults
from conclave.node.faults.effects import LinkFaults
from conclave.node.faults.schema import (
    CLIENTS,
    FAULTS_MAX,
    AnyFault,
    ClockFault,
    FaultSet,
    LinkFault,
    PointFault,
    encode_faults,
)
from conclave.transport.mesh.fault import Impairment
from conclave.transport.mesh.fault_mesh import ActiveImpairments

ME, OTHER = 1, 2
BLOCKED = Impairment(blocked=True)


class PublishedFaults:
    """Published faults, written by the test."""

    def __init__(self) -> None:
        self.document: bytes | None = None
        self.new = False

    def post(self, *faults: AnyFault) -> None:
        self.document, self.new = encode_faults(faults), True

    def changed(self) -> bool:
        return self.new

    def read(self) -> bytes | None:
        self.new = self.document is None
        return self.document


class Member:
    """The active faults of a member, and everything that they publish and report."""

    def __init__(self, hits: dict[int, int] | None = None) -> None:
        self.published = PublishedFaults()
        self.now_ns = 1_000
        self.published_hits: list[dict[int, int]] = []
        self.reported: list[object] = []
        self.notified: list[FaultSet] = []
        self.faults = ActiveFaults(
            self.published,
            hits or {},
            lambda hits: self.published_hits.append(dict(hits)),
            lambda event, **facts: self.reported.append((event, facts)),
            lambda: self.now_ns,
        )
        self.faults.subscribe(self.notified.append)


def link(number: int, sender: int, to: int, ends_ns: int = 0) -> LinkFault:
    return LinkFault(id=number, sender=sender, to=to, impairment=BLOCKED, ends_ns=ends_ns)


def test_subscribers_are_called_when_faults_change() -> None:
    member = Member()
    member.faults.check()
    assert member.notified == []
    clock, point = (
        ClockFault(id=1, member=ME),
        PointFault(id=2, member=ME, point="p", action="error"),
    )
    member.published.post(clock, point)
    member.faults.check()
    member.faults.check()

    assert member.notified == [(clock, point)]


def test_unfinished_publication_is_read_again() -> None:
    member = Member()
    member.published.new = True
    member.faults.check()
    assert member.notified == []
    member.published.post()
    member.faults.check()

    assert member.notified == [()]


def test_fault_ends_at_its_own_time() -> None:
    member = Member()
    short, long, lasting = link(1, ME, OTHER, 2_000), link(2, ME, OTHER, 3_000), link(3, ME, OTHER)
    member.published.post(short, long, lasting)
    for now_ns in (1_000, 1_999, 2_000, 2_500, 3_000, 9_000):
        member.now_ns = now_ns
        member.faults.check()

    assert member.notified == [(short, long, lasting), (long, lasting), (lasting,)]


def test_expired_fault_is_ignored_at_the_start() -> None:
    """The member started, or was paused, while the fault was published."""
    member = Member()
    member.published.post(link(1, ME, OTHER, ends_ns=999))
    member.faults.check()

    assert member.notified == [()]


def test_first_hit_is_reported_and_all_are_published() -> None:
    member = Member({7: 3})
    for fault in (7, 8, 8):
        member.faults.hit(fault)
    assert member.reported == [("fault.hit", {"fault": 8})]
    member.faults.tick()
    member.faults.tick()

    assert member.published_hits == [{7: 4, 8: 1}, {7: 4, 8: 2}]


def test_hits_of_ended_faults_are_dropped_when_there_are_too_many() -> None:
    member = Member(dict.fromkeys(range(1, FAULTS_MAX + 11), 1))
    member.published.post(link(3, ME, OTHER))
    member.faults.check()

    assert set(member.faults.hits) == {3, *range(12, FAULTS_MAX + 11)}


def test_link_faults_of_this_member_keep_their_state() -> None:
    impairments: list[ActiveImpairments] = []
    links = LinkFaults(ME, {}, impairments.append)
    links.update(
        (link(1, ME, OTHER), link(2, OTHER, ME), link(3, ME, CLIENTS), link(4, CLIENTS, ME))
    )
    links.update((link(1, ME, OTHER), link(5, ME, OTHER)))

    first, second = impairments
    assert {to: [fault.number for fault in faults] for to, faults in first.items()} == {OTHER: [1]}
    assert [fault.number for fault in second[OTHER]] == [1, 5]
    assert second[OTHER][0] is first[OTHER][0]
