"""Draws the sizes and options of a load from a seed, and records them for the report."""

from __future__ import annotations

from collections.abc import Sequence
from random import Random
from typing import TypeVar

T = TypeVar("T")


class Sizes:
    """The choices of one run."""

    def __init__(self, seed: int, scale: float) -> None:
        """`scale` multiplies the sizes that users bring."""
        self._rng = Random(seed)
        self._scale = scale
        self.drawn: dict[str, object] = {}

    def choice(self, name: str, options: Sequence[T]) -> T:
        chosen = self.drawn[name] = self._rng.choice(options)
        return chosen

    def product(self, total: int, **usual: int) -> list[int]:
        """One size for each factor, in order. `usual` has the largest ones that users bring, and
        `total` limits their product, and so the time of a run.

        Stalls are found at the limits, so most sizes are as large as the earlier ones allow.
        """
        left = total * self._scale
        sizes = dict.fromkeys(usual, 1)
        for name in self._rng.sample(list(usual), len(usual)):
            largest = max(1.0, min(usual[name] * self._scale, left))
            exponent = 1.0 if self._rng.random() < 0.6 else self._rng.random()
            sizes[name] = int(largest**exponent)
            left /= sizes[name]
        self.drawn.update(sizes)
        return list(sizes.values())
