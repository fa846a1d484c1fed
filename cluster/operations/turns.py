"""Runs the operations of a supervisor one at a time, in the order of their arrival.

An operation whose client disconnects while it waits never runs. Once its turn has come, it goes on
without the client.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import nullcontext
from typing import TypeVar

from conclave.cluster.host.deadline import Deadline
from conclave.cluster.model.errors import ClusterError, WaitTimeout
from conclave.cluster.model.hints import again
from conclave.progress import Step, also_listening, current_listener

T = TypeVar("T")


class Turns:
    """The queue of one cluster."""

    def __init__(self) -> None:
        self._lock = asyncio.Lock()
        self._running: asyncio.Task[object] | None = None
        self._has_ended = asyncio.Event()
        self._waiting: list[Callable[[Step], object]] = []
        """The listeners of the operations that wait."""

    @property
    def is_idle(self) -> bool:
        """Whether no operation runs."""
        return not self._lock.locked()

    async def next_end(self) -> None:
        """Wait until an operation ends."""
        self._has_ended.clear()
        await self._has_ended.wait()

    async def run(
        self, name: str, work: Callable[[], Awaitable[T]], deadline: Deadline | None = None
    ) -> T:
        """Wait for the earlier operations, then run this one. Their progress counts as its own.

        Raises:
            WaitTimeout: its turn has not come by `deadline`.
        """
        try:
            async with deadline.enforced() if deadline else nullcontext():
                await self._await_turn()
        except TimeoutError:
            assert self._running is not None
            raise WaitTimeout(
                f"{name} has changed nothing, because '{self._running.get_name()}' still runs",
                hint=again(),
            ) from None
        self._running = task = asyncio.create_task(self._outcome(work), name=name)
        outcome = await asyncio.shield(task)
        if isinstance(outcome, ClusterError | OSError):
            raise outcome
        return outcome

    async def _await_turn(self) -> None:
        self._waiting.append(listener := current_listener())
        try:
            await self._lock.acquire()
        finally:
            self._waiting.remove(listener)

    def _share(self, step: Step) -> None:
        for listener in tuple(self._waiting):
            listener(step)

    async def _outcome(self, work: Callable[[], Awaitable[T]]) -> T | ClusterError | OSError:
        try:
            with also_listening(self._share):
                return await work()
        except (ClusterError, OSError) as error:
            return error  # an exception would end the supervisor if the client has left
        finally:
            self._lock.release()
            self._has_ended.set()
