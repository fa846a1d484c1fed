"""The seed that found each planted bug last time. A search tries it first.

A change of the product or of the simulator can change the run of a seed. The search then goes on
with the other seeds, and `make sim-mutants SIM=--remember` stores what it has found.
"""

from __future__ import annotations

import json
from pathlib import Path

PATH = Path(__file__).with_suffix(".json")


def name_of(number: int, *, blind: bool) -> str:
    return f"{number} without own checks" if blind else str(number)


def load() -> dict[str, int]:
    """Seeds by `name_of`."""
    return json.loads(PATH.read_text())


def remember(name: str, seed: int) -> None:
    seeds = {**load(), name: seed}
    ordered = sorted(seeds.items(), key=lambda row: (int(row[0].split()[0]), row[0]))
    PATH.write_text(json.dumps(dict(ordered), indent=1) + "\n")
