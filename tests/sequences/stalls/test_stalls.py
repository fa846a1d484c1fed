"""No load makes a pass of a member's event loop long. `make stalls` tries more and larger ones."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.sequences.stalls.run import run_seed

SEEDS = {104: 1, 1: 10, 2: 1, 3: 1, 4: 1, 5: 1, 54: 10, 7: 10}
"""One seed of each load, with its scale. 104 sends 100 puts to a key with 10,000 watchers."""


@pytest.mark.usefixtures("clusters")
@pytest.mark.parametrize(
    ("seed", "scale"),
    [pytest.param(*row, marks=[pytest.mark.long] if row[1] > 1 else []) for row in SEEDS.items()],
)
def test_load_does_not_stall_the_loop(seed: int, scale: float, tmp_path: Path) -> None:
    result = run_seed(seed, scale, tmp_path)

    assert not result.stalled, f"{result}; see where with: make stalls SEED={seed} SCALE={scale}"
