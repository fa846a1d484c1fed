"""Lists in the sentences of a search."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

LISTED_MAX: Final = 5
"""Items of one kind that a sentence or the summary names. The JSON and HTML reports have all."""


def first_few(texts: Sequence[str], most: int = LISTED_MAX) -> list[str]:
    """Return the first texts, and the number of the others."""
    return [*texts[:most], f"and {len(texts) - most} more"] if len(texts) > most else list(texts)
