"""The clock changes its rate and never jumps."""

from __future__ import annotations

import time

import pytest
from hypothesis import given
from hypothesis import strategies as st

from conclave.node.faults.effects import set_wall_clock
from conclave.node.faults.skewed_clock import SkewedClock

STEPS = st.lists(st.tuples(st.floats(0.0, 100.0), st.floats(0.0, 10.0)), max_size=20)


class Host:
    """The true clock."""

    def __init__(self) -> None:
        self.now = 100.0

    def __call__(self) -> float:
        return self.now


def test_clock_is_exact_without_a_fault() -> None:
    host = Host()
    clock = SkewedClock(host)
    host.now = 107.5

    assert clock() == 107.5


def test_new_rate_applies_from_now_on() -> None:
    host = Host()
    clock = SkewedClock(host)
    host.now += 10
    clock.set_rate(2.0)
    host.now += 10
    clock.set_rate(1.0)
    host.now += 10

    assert clock() == 140.0


@given(steps=STEPS)
def test_clock_never_jumps(steps: list[tuple[float, float]]) -> None:
    host = Host()
    clock = SkewedClock(host)
    shown = clock()
    for passed, rate in steps:
        clock.set_rate(rate)
        assert clock() == pytest.approx(shown)
        host.now += passed
        assert clock() >= shown - 1e-9
        assert clock() == pytest.approx(shown + passed * rate)
        shown = clock()


def test_wall_clock_is_shifted_until_it_is_reset() -> None:
    right = time.time
    set_wall_clock(-3_600 * 10**9)
    try:
        assert right() - time.time() == pytest.approx(3_600, abs=60)
        assert right() - time.time_ns() / 1e9 == pytest.approx(3_600, abs=60)
    finally:
        set_wall_clock(0)

    assert time.time is right
