"""A seed always gives the same steps, and they are possible."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from conclave.tools.drill.plan.chaos import KINDS, chaos_drill, draw
from conclave.tools.scenario.plan.step import Kill, Partition, Sleep
from conclave.tools.scenario.plan.validate import validate_drill

NAMES = st.integers(1, 7).map(lambda size: [f"n{number + 1}" for number in range(size)])
SEEDS = st.integers(0, 1 << 32)
CHOSEN = st.lists(st.sampled_from(sorted(KINDS)), min_size=1, unique=True)


@given(SEEDS, CHOSEN, NAMES)
def test_seed_decides_everything(seed: int, kinds: list[str], names: list[str]) -> None:
    drawn = [chaos_drill(seed, kinds, (500, 3_000), 30_000, names) for _ in range(2)]

    assert drawn[0] == drawn[1]


@given(SEEDS, CHOSEN, NAMES)
def test_steps_are_possible(seed: int, kinds: list[str], names: list[str]) -> None:
    drill = chaos_drill(seed, kinds, (500, 3_000), 30_000, names)

    validate_drill(drill, names)


@given(SEEDS)
def test_lulls_are_as_asked_for(seed: int) -> None:
    steps = draw(seed, ["transfer"], (3_000, 8_000), 60_000, ["n1", "n2", "n3"])
    lulls = [step.for_ms for step in steps[::6] if isinstance(step, Sleep)]

    assert len(lulls) == len(steps) / 6
    assert all(3_000 <= lull <= 8_000 for lull in lulls)


def test_most_rounds_leave_a_majority_and_some_do_not() -> None:
    names = ["n1", "n2", "n3", "n4", "n5"]
    steps = draw(1, ["kill", "partition"], (500, 500), 1_000_000, names)
    sizes = [len(step.nodes) for step in steps if isinstance(step, Kill)]
    cuts = [step.majority_lost for step in steps if isinstance(step, Partition)]

    assert 0.05 < sum(size > 2 for size in sizes) / len(sizes) < 0.3
    assert 0.05 < sum(cuts) / len(cuts) < 0.3


@pytest.mark.parametrize("kind", KINDS)
def test_every_kind_breaks_something(kind: str) -> None:
    steps = draw(3, [kind], (500, 500), 1_000, ["n1", "n2", "n3"])

    assert getattr(steps[1], "harmful", False)
