"""Draws the sizes and options of a load from a seed, and records them for the report."""

from __future__ import annotations

from collections.abc import Sequence
from math import log, prod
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

        Stalls are found at the limits. Half of the draws reduce all factors alike until the product
        fits. In the others, most factors are as large as the earlier ones allow.
        """
        left = total * self._scale
        sizes = {name: max(1, int(size * self._scale)) for name, size in usual.items()}
        if self._rng.random() < 0.5:
            exponent = min(1.0, log(max(left, 1)) / log(max(prod(sizes.values()), 2)))
            sizes = {name: round(size**exponent) for name, size in sizes.items()}
        else:
            for name in self._rng.sample(list(sizes), len(sizes)):
                exponent = 1.0 if self._rng.random() < 0.6 else self._rng.random()
                sizes[name] = int(max(1, min(sizes[name], left)) ** exponent)
                left /= sizes[name]
        self.drawn.update(sizes)
        return list(sizes.values())
