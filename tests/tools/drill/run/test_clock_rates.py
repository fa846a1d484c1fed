"""Leases may end early by the time that injected clock faults explain, and no more."""

from __future__ import annotations

from typing import Any

import pytest
from msgspec.structs import replace

from conclave.tools.check import Result, check_history, result_of
from conclave.tools.check.history import ClockRate, LeaseGrant, LeaseTimeToLive, Put
from conclave.tools.check.lease_life import Clocks
from conclave.tools.drill.judge.resolve_unknown import with_known_outcomes
from conclave.tools.drill.run.injections import FOR_EVER_NS, clock_rates
from tests.tools.drill.stage import MS, PREFIX, Stage

LEASE = 7
SECOND = 1_000 * MS


def fast(since_ms: int, until_ms: int, rate: float = 1.1, member: str = "n1") -> ClockRate:
    return ClockRate(member, since_ms * MS, until_ms * MS, rate)


@pytest.mark.parametrize(
    ("rates", "ends_ms"),
    [
        ([], 2_000),
        ([fast(0, 650)], 1_935),
        ([fast(500, 700)], 1_980),
        ([fast(0, 5_000)], 1_818),
        ([fast(0, 1_000, 0.9)], 2_000),  # another member may lead, whose clock is right
        ([fast(0, 1_000), fast(0, 1_000)], 1_790),  # two faults of one member
        ([fast(0, 1_000), fast(0, 1_000, member="n2")], 1_900),
        ([fast(0, 1_000), fast(1_000, 2_000, member="n2")], 1_818),
        ([fast(2_000, 9_000)], 2_000),
        ([fast(0, 100, 10)], 1_100),
    ],
)
def test_fast_clock_shortens_a_lease(rates: list[ClockRate], ends_ms: int) -> None:
    assert round(Clocks(rates).after(0, 2 * SECOND) / MS) == ends_ms


@pytest.mark.parametrize(
    ("ended_ms", "rates", "result"),
    [
        (1_950, [fast(0, 650)], Result.OK),
        (1_900, [fast(0, 650)], Result.VIOLATED),  # the clock explains 65 ms, not 100
        (1_950, [fast(2_100, 9_000)], Result.VIOLATED),  # after the end of the lease
        (1_950, [], Result.VIOLATED),
        (2_010, [], Result.OK),
    ],
)
def test_lease_may_end_early_by_what_clocks_gained(
    ended_ms: int, rates: list[ClockRate], result: Result
) -> None:
    stage = Stage()
    stage.do(LeaseGrant(LEASE, 2))
    stage.do(Put(PREFIX + b"held", b"v", LEASE))
    stage.put()
    stage.now_ns = ended_ms * MS
    stage.store.end_lease(LEASE)
    stage.put()
    stage.do(LeaseTimeToLive(LEASE))

    history = replace(stage.history(), clock_rates=tuple(rates))

    assert result_of(check_history(with_known_outcomes(history))) == result


def event(at_ms: float, type_: str, node: str = "n1", **facts: Any) -> dict[str, Any]:
    return {"at_ms": at_ms, "type": type_, "node": node, **facts}


def test_clock_rates_follow_from_events() -> None:
    events = [
        event(-50, "fault.set", fault=1, kind="clock", rate=1.1),
        event(10, "fault.set", fault=2, kind="clock", rate=1),
        event(20, "fault.set", fault=3, kind="disk"),
        event(30, "fault.set", "n2", fault=4, kind="clock", rate=1.2),
        event(900, "fault.cleared", fault=1),
    ]

    rates = clock_rates(events, 5_000 * MS)

    assert rates == (
        ClockRate("n1", 4_950 * MS, 6_000 * MS, 1.1),
        ClockRate("n2", 5_030 * MS, FOR_EVER_NS, 1.2),
    )


def test_paused_member_corrects_its_clock_after_resuming() -> None:
    events = [
        event(0, "fault.set", fault=1, kind="clock", rate=1.1),
        event(100, "node.paused"),
        event(200, "fault.expired", fault=1),
        event(3_000, "node.resumed"),
    ]

    (rate,) = clock_rates(events, 0)

    assert rate.until_ns == 3_100 * MS
