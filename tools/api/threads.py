"""Runs blocking calls, each in a thread of its own, and lets asyncio await them."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable, Generator
from concurrent.futures import Future
from functools import partial
from threading import Thread
from typing import Any, Generic, Protocol, Self, TypeVar

from conclave.cluster.client.interruption import REPORT_S, Interrupter, add_report
from conclave.cluster.model.errors import ClusterError

R = TypeVar("R")
Item_co = TypeVar("Item_co", covariant=True)


def start_thread(call: Callable[[], R], *, daemon: bool = True) -> Future[R]:
    """Run a blocking call in a thread of its own. The interpreter does not wait for a daemon
    thread."""
    future: Future[R] = Future()

    def work() -> None:
        try:
            future.set_result(call())
        except BaseException as error:
            future.set_exception(error)

    future.set_running_or_notify_cancel()
    Thread(target=work, daemon=daemon).start()
    return future


async def in_thread(call: Callable[[], R]) -> R:
    """The result of a blocking call, run in a thread.

    A cancellation stops a rolling command, and waits until its current node is back. Other calls go
    on in their thread.
    """
    interrupter = Interrupter()
    result = start_thread(partial(interrupter.run, call))
    try:
        return await asyncio.wrap_future(result)
    except asyncio.CancelledError as cancellation:
        if interrupter.interrupt():
            try:
                await asyncio.wait_for(asyncio.wrap_future(result), REPORT_S)
            except ClusterError as error:
                add_report(cancellation, error.data)
            except TimeoutError:
                cancellation.add_note("the supervisor has not reported which nodes are done")
        raise


class AsyncResource(Generic[R]):
    """A resource to `await`, or to enter with `async with`, which also closes it."""

    def __init__(self, make: Callable[[], R], end: Callable[[R], None]) -> None:
        self._make = make
        self._end = end

    def __await__(self) -> Generator[Any, None, R]:
        return in_thread(self._make).__await__()

    async def __aenter__(self) -> R:
        making = start_thread(self._make, daemon=False)
        try:
            self._made = await asyncio.wrap_future(making)
        except asyncio.CancelledError:
            making.add_done_callback(self._undo)
            raise
        return self._made

    async def __aexit__(self, *_: object) -> None:
        await in_thread(partial(self._end, self._made))

    def _undo(self, making: Future[R]) -> None:
        """Close a resource whose task was cancelled while it was created. Runs in the creating
        thread."""
        if making.exception() is None:
            self._end(making.result())


class Stream(Protocol[Item_co]):
    """A blocking iterator that another thread can close: a `Watcher` or an `EventStream`."""

    def __next__(self) -> Item_co: ...

    def close(self) -> None:
        """End the iteration."""


class AsyncStream(Generic[R]):
    """An asynchronous iterator. It ends after `close`, or with its `async with` block."""

    def __init__(self, blocking: Stream[R]) -> None:
        self.blocking = blocking
        self._next: Future[R | None] | None = None
        """The next item. It stays here if the task that waits for it is cancelled."""

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> R:
        """The next item. Raises the errors of the blocking iterator."""
        self._next = self._next or start_thread(lambda: next(self.blocking, None))
        try:
            item = await asyncio.wrap_future(self._next)
        except Exception:
            self._next = None
            raise
        self._next = None
        if item is None:
            raise StopAsyncIteration
        return item

    async def close(self) -> None:
        """End the iteration."""
        await in_thread(self.blocking.close)


class AsyncStreamResource(AsyncResource[AsyncStream[R]]):
    """A stream that begins when it is awaited, entered with `async with`, or read with
    `async for`."""

    def __init__(self, begin: Callable[[], Stream[R]]) -> None:
        super().__init__(lambda: AsyncStream(begin()), lambda stream: stream.blocking.close())

    async def __aiter__(self) -> AsyncIterator[R]:
        async with self as stream:
            async for item in stream:
                yield item
