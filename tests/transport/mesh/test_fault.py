"""The effect of an impairment on one payload, for given random numbers and times."""

from __future__ import annotations

from itertools import repeat

import pytest

from conclave.transport.mesh.fault import (
    BACKLOG_NS_MAX,
    LOST,
    NOTHING,
    OVERTAKEN_MS,
    Effect,
    Impairment,
)
from conclave.transport.mesh.fault import effect_of as effect

MS = 1_000_000
LATER = 1 + int(0.25 * OVERTAKEN_MS * MS)
"""How much later it is by a draw of 0.25."""


@pytest.mark.parametrize(
    ("impairment", "draw", "expected"),
    [
        (Impairment(), 0.0, NOTHING),
        (Impairment(blocked=True), 0.99, LOST),
        (Impairment(loss=0.3), 0.25, LOST),
        (Impairment(loss=0.2), 0.25, NOTHING),
        (Impairment(loss=1.0), 0.999, LOST),
        (Impairment(delay_ms=40), 0.25, Effect(delay_ns=40 * MS)),
        (Impairment(jitter_ms=40), 0.25, Effect(delay_ns=10 * MS)),
        (Impairment(delay_ms=5, jitter_ms=40), 0.25, Effect(delay_ns=15 * MS)),
        (Impairment(corrupt=0.3), 0.25, Effect(corrupt=True)),
        (Impairment(duplicate=0.3), 0.25, Effect(again_ns=LATER)),
        (Impairment(reorder=0.3), 0.25, Effect(overtaken_ns=LATER)),
        (Impairment(reorder=0.2, duplicate=0.2, corrupt=0.2), 0.25, NOTHING),
    ],
)
def test_effect_follows_from_impairment_and_chance(
    impairment: Impairment, draw: float, expected: Effect
) -> None:
    assert effect(impairment, repeat(draw).__next__) == expected


def test_effect_keeps_the_order_of_payloads_that_rely_on_it() -> None:
    worst = Impairment(reorder=1.0, duplicate=1.0, delay_ms=1)

    assert effect(worst, repeat(0.5).__next__, repeatable=False) == Effect(delay_ns=MS)


@pytest.mark.parametrize(
    ("transmission_ns", "backlog_ns", "expected"),
    [
        (3, 0, Effect(delay_ns=3)),
        (3, 4, Effect(delay_ns=7)),
        (3, BACKLOG_NS_MAX, Effect(delay_ns=BACKLOG_NS_MAX + 3)),
        (3, BACKLOG_NS_MAX + 1, LOST),
    ],
)
def test_rate_limit_delays_a_payload_by_a_second_at_most(
    transmission_ns: int, backlog_ns: int, expected: Effect
) -> None:
    slow = Impairment(rate_bytes=1)
    never = repeat(0.5).__next__

    assert effect(slow, never, transmission_ns=transmission_ns, backlog_ns=backlog_ns) == expected


def test_effects_of_several_faults_add_up() -> None:
    both = Effect(delay_ns=3, again_ns=5).and_then(Effect(delay_ns=4, overtaken_ns=2, again_ns=1))

    assert both == Effect(delay_ns=7, overtaken_ns=2, again_ns=5)
    assert both.and_then(LOST).lost
    assert LOST.and_then(both).lost
    assert NOTHING.and_then(Effect(corrupt=True)).corrupt
