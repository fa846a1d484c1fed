"""The book of faults: what stands on the sheet, what ends, and what is told of it."""

from __future__ import annotations

import asyncio
import time
from collections import Counter
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from conclave.cluster.faults.active import ActiveFaults
from conclave.cluster.faults.fault import BLOCKED, UNNUMBERED, CpuFault, InjectedFault, describe
from conclave.cluster.host.event import EventLog
from conclave.cluster.model.errors import BadRequest, Conflict
from conclave.node.faults.schema import (
    CLIENTS,
    FAULTS_MAX,
    ClockFault,
    DiskFault,
    FaultSet,
    LinkFault,
    PointFault,
    decode_faults,
)
from conclave.transport.mesh.fault import Impairment

PATIENCE_S = 20.0


class Book:
    """A book over a board that keeps the last sheet."""

    def __init__(self, directory: Path) -> None:
        self.clock = time.monotonic
        self.events = EventLog(directory / "events.jsonl", time.time, lambda: self.clock())
        self.sheets: list[FaultSet] = []
        self.counted = Counter[int]()
        self.faults = ActiveFaults(self.events, self.post, lambda: self.counted)

    def post(self, sheet: bytes) -> None:
        self.sheets.append(decode_faults(sheet))

    @property
    def posted(self) -> list[int]:
        """Ids on the newest sheet."""
        return [fault.id for fault in self.sheets[-1]]

    @property
    def reported(self) -> list[tuple[str, int]]:
        """Events so far, with the fault of each."""
        return [(event["type"], event["fault"]) for event in self.events.since(0)]

    async def until(self, kind: str) -> None:
        """Wait for an event of a type."""
        seen = asyncio.Event()
        unfollow = self.events.follow(lambda e: seen.set() if e["type"] == kind else None)
        async with asyncio.timeout(PATIENCE_S):
            await seen.wait()
        unfollow()


@pytest.fixture
def book(tmp_path: Path) -> Iterator[Book]:
    made = Book(tmp_path)
    yield made
    made.events.close()


def link(sender: int, to: int, impairment: Impairment = BLOCKED) -> tuple[str, InjectedFault]:
    """A fault on the way between two members, with its target."""
    fault = LinkFault(id=UNNUMBERED, sender=sender, to=to, impairment=impairment)
    return f"n{sender}:n{to}", fault


def cpu(member: int, share: float) -> tuple[str, InjectedFault]:
    """A share of the processor, with its target."""
    return f"n{member}", CpuFault(id=UNNUMBERED, member=member, share=share)


def test_faults_stand_on_the_sheet_until_cleared(book: Book) -> None:
    made = book.faults.set([link(1, 2), link(2, 1)])
    book.faults.set([link(1, 3)])
    assert book.posted == [1, 2, 3]

    over = book.faults.clear([fault["id"] for fault in made])

    assert book.posted == [3]
    assert [fault["id"] for fault in over] == [1, 2]
    assert [fault["target"] for fault in book.faults.documents()] == ["n1:n3"]
    assert book.reported[3:] == [("fault.cleared", 1), ("fault.cleared", 2)]


def test_faults_of_one_call_expire_together(book: Book) -> None:
    async def live() -> None:
        book.faults.set([link(1, 2), link(2, 1)], for_ms=1)
        await book.until("fault.expired")

    asyncio.run(live())

    assert [len(sheet) for sheet in book.sheets] == [2, 0]
    assert len({fault.ends_ns for fault in book.sheets[0]}) == 1
    assert book.reported[2:] == [("fault.expired", 1), ("fault.expired", 2)]


def test_fault_that_is_healed_does_not_expire_as_well(book: Book) -> None:
    async def live() -> None:
        now = time.monotonic()
        book.clock = lambda: now  # no time passes until the first is healed
        book.faults.set([link(1, 2)], for_ms=5)
        book.faults.set([link(2, 1)], for_ms=5)
        book.faults.clear([1])
        book.clock = time.monotonic
        await book.until("fault.expired")

    asyncio.run(live())

    assert book.reported[2:] == [("fault.cleared", 1), ("fault.expired", 2)]


def test_fault_that_is_over_may_be_healed_again(book: Book) -> None:
    book.faults.set([link(1, 2)])
    book.faults.clear([1])

    assert book.faults.clear([1]) == []
    assert book.reported == [("fault.set", 1), ("fault.cleared", 1)]


@pytest.mark.parametrize("number", [0, -1, 2])
def test_fault_that_never_was_cannot_be_healed(book: Book, number: int) -> None:
    book.faults.set([link(1, 2)])

    with pytest.raises(BadRequest, match=f"no fault has the ID {number}"):
        book.faults.clear([1, number])
    assert book.posted == [1]


def test_faults_beyond_the_bound_are_refused_as_a_whole(book: Book) -> None:
    book.faults.set([link(1, 2)] * (FAULTS_MAX - 1))

    with pytest.raises(Conflict, match="2 more faults are too many"):
        book.faults.set([link(1, 2), link(2, 1)])

    assert len(book.sheets[-1]) == FAULTS_MAX - 1
    book.faults.set([link(2, 1)])
    assert len(book.sheets[-1]) == FAULTS_MAX


def test_member_that_leaves_takes_its_faults_along(book: Book) -> None:
    book.faults.set([link(1, 2), link(2, 3), link(3, 1), link(CLIENTS, 2), cpu(2, 0.5)])

    book.faults.forget(2)

    assert [fault["id"] for fault in book.faults.documents()] == [3]


def test_pause_is_a_fault_that_members_need_not_know(book: Book) -> None:
    book.faults.set([link(1, 2)])

    book.faults.paused("n3", 3, for_ms=None)
    (shown,) = (fault for fault in book.faults.documents() if fault["kind"] == "pause")
    assert (shown["target"], shown["text"], shown["ends_ms"]) == ("n3", "pause", None)
    assert book.posted == [1]
    book.faults.resumed("n3")

    assert [fault["kind"] for fault in book.faults.documents()] == ["link"]


def test_pause_that_is_prolonged_is_one_fault(book: Book) -> None:
    book.faults.paused("n3", 3, for_ms=None)
    book.faults.paused("n3", 3, for_ms=60_000)

    (shown,) = book.faults.documents()

    assert shown["ends_ms"] == pytest.approx(shown["since_ms"] + 60_000, abs=0.01)


def test_cpu_share_is_the_smallest_that_was_asked_for(book: Book) -> None:
    book.faults.set([cpu(1, 0.5), cpu(1, 0.2), cpu(2, 0.9)])

    assert [book.faults.cpu_share(name) for name in ("n1", "n2", "n3")] == [0.2, 0.9, None]


def test_hits_are_of_the_members_and_outlast_their_fault(book: Book) -> None:
    book.faults.set([link(1, 2), link(2, 1)])
    book.faults.on_hit(1)
    book.counted.update({1: 7, 2: 2})
    assert [fault["hits"] for fault in book.faults.documents()] == [7, 2]

    book.faults.clear([1])

    assert book.faults.hits(book.faults.documents()) == 9
    assert ("fault.hit", 1) in book.reported


@pytest.mark.parametrize(
    ("make", "text"),
    [
        (lambda: link(1, 2)[1], "blocked"),
        (
            lambda: link(1, 2, Impairment(delay_ms=20, jitter_ms=0.5, loss=0.05, count=10))[1],
            "delay 20ms jitter 0.5ms loss 5% first 10",
        ),
        (
            lambda: link(1, 2, Impairment(rate_bytes=64_000, duplicate=0.01, corrupt=0.001))[1],
            "dup 1% corrupt 0.1% rate 64kB/s",
        ),
        (lambda: DiskFault(id=1, member=1, delay_ms=50, trouble="full"), "fsync 50ms disk full"),
        (lambda: ClockFault(id=1, member=1, offset_ms=-5000), "clock -5s"),
        (lambda: ClockFault(id=1, member=1, offset_ms=500, rate=1.1), "clock +0.5s clock rate 1.1"),
        (lambda: cpu(1, 0.2)[1], "cpu 20%"),
        (
            lambda: PointFault(id=1, member=1, point="raft.save", action="sleep", sleep_ms=200),
            "raft.save=sleep(200ms)",
        ),
        (
            lambda: PointFault(id=1, member=1, point="raft.save", action="panic", count=1),
            "raft.save=panic first 1",
        ),
    ],
)
def test_fault_is_told_in_the_words_of_the_command(
    make: Callable[[], InjectedFault], text: str
) -> None:
    assert describe(make()) == text
