"""The time limit of work that grows with the data.

A default limit starts again at each report of `conclave.progress`. A limit that the user has given
is *fixed*: it is for the whole work.
"""

from __future__ import annotations

import time
from collections.abc import AsyncIterator
from contextlib import AbstractContextManager, asynccontextmanager
from typing import Self

from conclave.progress import Step, also_listening


class Deadline:
    """One limit, which runs from its creation. Any thread may use it."""

    def __init__(self, limit_ms: float, *, fixed: bool = False, ignores: str | None = None) -> None:
        """The reports of the activity `ignores` do not restart it."""
        self._ignores = ignores
        self.limit_ms = limit_ms
        self.fixed = fixed
        self._began = time.monotonic()

    @classmethod
    def of(cls, given_ms: float | None, default_ms: float) -> Self:
        """The user's limit, or else the default one."""
        return cls(default_ms) if given_ms is None else cls(given_ms, fixed=True)

    @property
    def left_s(self) -> float:
        """The time until it expires, unless there is progress; 0 = it has expired."""
        return max(0.0, self._began + self.limit_ms / 1e3 - time.monotonic())

    @property
    def expiry(self) -> str:
        """The words for an error."""
        return f"timed out after {self.limit_ms:.0f} ms{'' if self.fixed else ' without progress'}"

    def following(self) -> AbstractContextManager[None]:
        """Count the reports of a block as progress."""
        return also_listening(self._renew)

    @asynccontextmanager
    async def enforced(self) -> AsyncIterator[None]:
        """Follow the reports of a block, and cancel it at the deadline.

        Raises:
            TimeoutError: it was cancelled.
        """
        import asyncio  # too slow to load for the command line

        loop = asyncio.get_running_loop()
        timer: asyncio.TimerHandle

        def check() -> None:
            nonlocal timer
            if left_s := self.left_s:
                timer = loop.call_later(left_s, check)
            else:
                timeout.reschedule(loop.time())

        async with asyncio.timeout(None) as timeout:
            timer = loop.call_later(self.left_s, check)
            try:
                with self.following():
                    yield
            finally:
                timer.cancel()

    def _renew(self, step: Step) -> None:
        if not self.fixed and step.activity != self._ignores:
            self._began = time.monotonic()
