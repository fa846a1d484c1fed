"""Measures common prefixes. Python 3.15 deprecates `os.path.commonprefix`."""

from collections.abc import Sequence
from typing import TypeVar

Items = TypeVar("Items", bytes, str, list[str])


def common_length(sequences: Sequence[Items]) -> int:
    """The number of items with which all sequences begin; 0 if there is no sequence."""
    if not sequences:
        return 0
    # All others sort between these two, so they share at least as much.
    first, last = min(sequences), max(sequences)
    for index, item in enumerate(first):
        if item != last[index]:
            return index
    return len(first)
