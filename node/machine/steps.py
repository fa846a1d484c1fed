"""Long work in short steps, so that a member can send heartbeats in between.

    def counted(view) -> Steps[int]:        a generator: each `yield` ends a step
        ...
        yield
        return total

A step handles about `STEP_BYTES` or `STEP_KEYS`, which takes less than a millisecond.
"""

from __future__ import annotations

from collections.abc import Generator
from typing import TypeVar

T = TypeVar("T")
Steps = Generator[None, None, T]

STEP_KEYS = 256
STEP_BYTES = 256 << 10


class Pace:
    """Counts the work of a recursive function, so that its steps have the same size at any
    depth."""

    __slots__ = ("_left",)

    def __init__(self) -> None:
        self._left = STEP_BYTES

    def due(self, size: int = 0) -> bool:
        """Count one key, and `size` bytes. Returns True if the step has to end."""
        self._left -= size + STEP_BYTES // STEP_KEYS
        if self._left > 0:
            return False
        self._left = STEP_BYTES
        return True


def finish(steps: Steps[T]) -> T:
    """Do all steps at once and return the result."""
    while True:
        try:
            next(steps)
        except StopIteration as end:
            result: T = end.value
            return result
