"""Decodes and validates requests that may have long lists, within the time of the `Intake`.

A decoded request can take thirty times the memory of its bytes. So each check gets a few steps at
once, which is enough for nearly all of them. The others continue one after the other.
"""

from __future__ import annotations

from collections import deque

from conclave.node.api.call import Call
from conclave.node.api.dispatch import guarded
from conclave.node.api.intake import SMALL_INPUT_BYTES
from conclave.node.machine.errors import TooManyRequests
from conclave.node.machine.steps import Steps, finish

FIRST_STEPS = 32


class RequestChecks:
    """The unfinished checks of one member."""

    def __init__(self, bytes_max: int) -> None:
        """`bytes_max` limits the size of their requests together."""
        self._bytes_left = bytes_max
        self._long: deque[Steps[None]] = deque()
        """The first one is running."""

    def start(self, call: Call, size: int, check: Steps[None]) -> None:
        """Run the check of a request with `size` bytes, or refuse the call if too many wait."""
        if size <= SMALL_INPUT_BYTES:
            finish(check)
        elif size > self._bytes_left:
            call.refuse(TooManyRequests())
        else:
            self._bytes_left -= size
            call.connection.intake.run(self._in_turn(self._counted(guarded(call, check), size)))

    def _counted(self, check: Steps[None], size: int) -> Steps[None]:
        yield from check
        self._bytes_left += size

    def _in_turn(self, check: Steps[None]) -> Steps[None]:
        for _ in range(FIRST_STEPS):
            if next(check, True):
                return
            yield
        self._long.append(check)
        if len(self._long) == 1:
            while self._long:
                yield from self._long[0]
                self._long.popleft()
                yield
