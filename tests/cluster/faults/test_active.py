"""`ActiveFaults`: which faults are published to the nodes, when they end, and their events."""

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
    DOWN,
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


class Harness:
    """An `ActiveFaults` that publishes to this object, which keeps the last document."""

    def __init__(self, directory: Path) -> None:
        self.clock = time.monotonic
        self.events = EventLog(directory / "events.jsonl", time.time, lambda: self.clock())
        self.documents: list[FaultSet] = []
        self.counted = Counter[int]()
        self.faults = ActiveFaults(
            self.events, self.post, lambda: self.counted, lambda _: None, lambda _: DOWN
        )

    def post(self, document: bytes) -> None:
        self.documents.append(decode_faults(document))

    @property
    def posted(self) -> list[int]:
        """The IDs of the faults that were published last."""
        return [fault.id for fault in self.documents[-1]]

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
def harness(tmp_path: Path) -> Iterator[Harness]:
    made = Harness(tmp_path)
    yield made
    made.events.close()


def link(sender: int, to: int, impairment: Impairment = BLOCKED) -> tuple[str, InjectedFault]:
    """A fault on the link between two members, with its target."""
    fault = LinkFault(id=UNNUMBERED, sender=sender, to=to, impairment=impairment)
    return f"n{sender}:n{to}", fault


def cpu(member: int, share: float) -> tuple[str, InjectedFault]:
    """A share of the processor, with its target."""
    return f"n{member}", CpuFault(id=UNNUMBERED, member=member, share=share)


def test_faults_are_published_until_they_are_cleared(harness: Harness) -> None:
    made = harness.faults.set([link(1, 2), link(2, 1)])
    harness.faults.set([link(1, 3)])
    assert harness.posted == [1, 2, 3]

    over = harness.faults.clear([fault["id"] for fault in made])

    assert harness.posted == [3]
    assert [fault["id"] for fault in over] == [1, 2]
    assert [fault["target"] for fault in harness.faults.documents()] == ["n1:n3"]
    assert harness.reported[3:] == [("fault.cleared", 1), ("fault.cleared", 2)]


def test_faults_of_one_call_expire_together(harness: Harness) -> None:
    async def live() -> None:
        harness.faults.set([link(1, 2), link(2, 1)], for_ms=1)
        await harness.until("fault.expired")

    asyncio.run(live())

    assert [len(document) for document in harness.documents] == [2, 0]
    assert len({fault.ends_ns for fault in harness.documents[0]}) == 1
    assert harness.reported[2:] == [("fault.expired", 1), ("fault.expired", 2)]


def test_fault_that_is_healed_does_not_expire_as_well(harness: Harness) -> None:
    async def live() -> None:
        now = time.monotonic()
        harness.clock = lambda: now  # no time passes until the first is healed
        harness.faults.set([link(1, 2)], for_ms=5)
        harness.faults.set([link(2, 1)], for_ms=5)
        harness.faults.clear([1])
        harness.clock = time.monotonic
        await harness.until("fault.expired")

    asyncio.run(live())

    assert harness.reported[2:] == [("fault.cleared", 1), ("fault.expired", 2)]


def test_fault_that_is_over_may_be_healed_again(harness: Harness) -> None:
    harness.faults.set([link(1, 2)])
    harness.faults.clear([1])

    assert harness.faults.clear([1]) == []
    assert harness.reported == [("fault.set", 1), ("fault.cleared", 1)]


@pytest.mark.parametrize("number", [0, -1, 2])
def test_unknown_fault_cannot_be_healed(harness: Harness, number: int) -> None:
    harness.faults.set([link(1, 2)])

    with pytest.raises(BadRequest, match=f"fault {number} not found"):
        harness.faults.clear([1, number])
    assert harness.posted == [1]


def test_faults_beyond_the_bound_are_refused_as_a_whole(harness: Harness) -> None:
    harness.faults.set([link(1, 2)] * (FAULTS_MAX - 1))

    with pytest.raises(Conflict, match="too many faults: 2 requested"):
        harness.faults.set([link(1, 2), link(2, 1)])

    assert len(harness.documents[-1]) == FAULTS_MAX - 1
    harness.faults.set([link(2, 1)])
    assert len(harness.documents[-1]) == FAULTS_MAX


def test_faults_of_a_removed_member_end(harness: Harness) -> None:
    harness.faults.set([link(1, 2), link(2, 3), link(3, 1), link(CLIENTS, 2), cpu(2, 0.5)])

    harness.faults.forget(2)

    assert [fault["id"] for fault in harness.faults.documents()] == [3]


def test_pause_is_not_published_to_the_members(harness: Harness) -> None:
    harness.faults.set([link(1, 2)])

    harness.faults.paused("n3", 3, for_ms=None)
    (shown,) = (fault for fault in harness.faults.documents() if fault["kind"] == "pause")
    assert (shown["target"], shown["text"], shown["ends_ms"]) == ("n3", "pause", None)
    assert harness.posted == [1]
    harness.faults.resumed("n3")

    assert [fault["kind"] for fault in harness.faults.documents()] == ["link"]


def test_pause_that_is_prolonged_is_one_fault(harness: Harness) -> None:
    harness.faults.paused("n3", 3, for_ms=None)
    harness.faults.paused("n3", 3, for_ms=60_000)

    (shown,) = harness.faults.documents()

    assert shown["ends_ms"] == pytest.approx(shown["since_ms"] + 60_000, abs=0.01)


def test_cpu_share_is_the_smallest_that_was_asked_for(harness: Harness) -> None:
    harness.faults.set([cpu(1, 0.5), cpu(1, 0.2), cpu(2, 0.9)])

    assert [harness.faults.cpu_share(name) for name in ("n1", "n2", "n3")] == [0.2, 0.9, None]


def test_hits_are_of_the_members_and_outlast_their_fault(harness: Harness) -> None:
    harness.faults.set([link(1, 2), link(2, 1)])
    harness.faults.on_hit(1)
    harness.counted.update({1: 7, 2: 2})
    assert [fault["hits"] for fault in harness.faults.documents()] == [7, 2]

    harness.faults.clear([1])

    assert harness.faults.hits(harness.faults.documents()) == 9
    assert ("fault.hit", 1) in harness.reported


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
def test_fault_is_described_in_the_words_of_its_command(
    make: Callable[[], InjectedFault], text: str
) -> None:
    assert describe(make()) == text
