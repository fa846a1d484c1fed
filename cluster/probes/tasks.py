"""Runs the checks of a probe as tasks, at irregular intervals. A check starts even if earlier ones
have not ended."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine
from itertools import count
from random import uniform
from typing import Any, Final, TypeVar

IRREGULAR: Final = (0.5, 1.5)
"""The time until the next check, as a share of its interval."""
T = TypeVar("T")


class Tasks:
    """A group of tasks that end together. It is truthy while it has any."""

    def __init__(self) -> None:
        self._tasks: set[asyncio.Task[Any]] = set()
        self._loops: list[asyncio.Task[None]] = []

    def __bool__(self) -> bool:
        return bool(self._tasks)

    def spawn(self, work: Coroutine[Any, Any, T]) -> asyncio.Task[T]:
        """Start a task."""
        task = asyncio.create_task(work)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        return task

    def repeat(self, every_ms: float, work: Callable[[int], Coroutine[Any, Any, None]]) -> None:
        """Start `work` again and again, with its number from 0."""
        self._loops.append(self.spawn(self._repeat(every_ms, work)))

    def cancel(self) -> None:
        """End all tasks."""
        for task in self._tasks:
            task.cancel()

    async def finish(self) -> None:
        """Repeat nothing any more, and wait for the other tasks."""
        for task in self._loops:
            task.cancel()
        if self._tasks:
            await asyncio.wait(self._tasks)

    async def _repeat(
        self, every_ms: float, work: Callable[[int], Coroutine[Any, Any, None]]
    ) -> None:
        loop = asyncio.get_running_loop()
        due = loop.time()
        for number in count():
            self.spawn(work(number))
            due = max(due + every_ms / 1e3 * uniform(*IRREGULAR), loop.time())  # noqa: S311
            await asyncio.sleep(due - loop.time())
