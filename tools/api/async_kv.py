"""The keys of a cluster for asyncio: the methods of `tools.api.kv`, as coroutines.

    async with cluster.kv.watch(prefix="jobs/") as changes:
        await cluster.kv.put("jobs/1", "new")
        async for change in changes:
            …

A module of its own, because loading the messages of etcd's API takes time.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine
from concurrent.futures import Future
from functools import partial, wraps
from typing import Any, Concatenate, ParamSpec, Self, TypeVar

from conclave.tools.api.kv import KeyValues
from conclave.tools.api.threads import AsyncResource, in_thread, start_thread
from conclave.tools.api.watcher import Change, Watcher

P = ParamSpec("P")
R = TypeVar("R")


class AsyncWatcher:
    """An asynchronous iterator of changes. It ends after `close`, or with its `async with`
    block."""

    def __init__(self, blocking: Watcher) -> None:
        self.blocking = blocking
        self._next: Future[Change | None] | None = None
        """The next change. It stays here if the task that waits for it is cancelled."""

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> Change:
        """The next change.

        Raises:
            StopAsyncIteration: the watcher is closed.
            WaitTimeout, Conflict: as `Watcher`.
        """
        coming = self._next = self._next or start_thread(lambda: next(self.blocking, None))
        await asyncio.wait([asyncio.wrap_future(coming)])
        self._next = None
        change = coming.result()
        if change is None:
            raise StopAsyncIteration
        return change

    async def close(self) -> None:
        """End the iteration."""
        await in_thread(self.blocking.close)


def _coroutine(
    method: Callable[Concatenate[KeyValues, P], R],
) -> Callable[Concatenate[AsyncKeyValues, P], Coroutine[Any, Any, R]]:
    @wraps(method)
    async def act(kv: AsyncKeyValues, /, *args: P.args, **kwargs: P.kwargs) -> R:
        return await in_thread(partial(method, kv.blocking, *args, **kwargs))

    return act


def _watch(
    method: Callable[Concatenate[KeyValues, P], Watcher],
) -> Callable[Concatenate[AsyncKeyValues, P], AsyncResource[AsyncWatcher]]:
    """Changes are seen from the moment when the result is entered or awaited."""

    @wraps(method)
    def act(
        kv: AsyncKeyValues, /, *args: P.args, **kwargs: P.kwargs
    ) -> AsyncResource[AsyncWatcher]:
        return AsyncResource(
            lambda: AsyncWatcher(method(kv.blocking, *args, **kwargs)),
            lambda watcher: watcher.blocking.close(),
        )

    return act


class AsyncKeyValues:
    """Reads, writes and watches keys."""

    def __init__(self, blocking: KeyValues) -> None:
        self.blocking = blocking

    get = _coroutine(KeyValues.get)
    get_prefix = _coroutine(KeyValues.get_prefix)
    revision = _coroutine(KeyValues.revision)
    put = _coroutine(KeyValues.put)
    update = _coroutine(KeyValues.update)
    delete = _coroutine(KeyValues.delete)
    txn = _coroutine(KeyValues.txn)
    grant = _coroutine(KeyValues.grant)
    revoke = _coroutine(KeyValues.revoke)
    watch = _watch(KeyValues.watch)
    wait = _coroutine(KeyValues.wait)
