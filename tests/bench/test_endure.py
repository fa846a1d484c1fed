"""The soak and its verdict."""

from collections.abc import Callable
from pathlib import Path

import pytest

from tests.bench.endure import Look, Soaked, quarters_of, soak
from tests.support.home import at_home


@pytest.mark.parametrize(
    ("mib_at", "growing"),
    [
        (lambda second: 30 + second / 600, ["n1"]),
        (lambda second: 30 + min(second, 900) / 60, []),
        (lambda second: 30 + second % 180 / 10, []),
        (lambda second: 30 + 1.3 * (second > 2_700), []),
    ],
    ids=["slow leak", "buffer that fills", "sawtooth", "one more arena"],
)
def test_only_lasting_growth_fails(mib_at: Callable[[int], float], growing: list[str]) -> None:
    looks = [
        Look(second=second, late_p99_ms=0.0, memory_mib=0.0, processes_mib={"n1": mib_at(second)})
        for second in range(3_600)
    ]

    assert Soaked(rounds=1, quarters_mib=quarters_of(looks), looks=looks).growing == growing


@pytest.mark.e2e
@pytest.mark.long
def test_soak_measures_each_process(clusters: None, tmp_path: Path) -> None:
    with at_home(tmp_path):
        soaked = soak(rate=1_000, seconds=15)

    assert soaked.quarters_mib.keys() == {"n1", "n2", "n3", "supervisor"}
