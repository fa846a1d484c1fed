"""The keys of a cluster for asyncio: the methods of `tools.api.kv`, as coroutines.

    async with cluster.kv.watch(prefix="jobs/") as changes:
        await cluster.kv.put("jobs/1", "new")
        async for change in changes:
            …

A module of its own, because loading the messages of etcd's API takes time.
"""

from __future__ import annotations

from collections.abc import Callable, Coroutine
from functools import partial, wraps
from typing import Any, Concatenate, ParamSpec, TypeVar

from conclave.tools.api.kv import KeyValues
from conclave.tools.api.threads import AsyncStreamResource, in_thread
from conclave.tools.api.watcher import Change, Watcher

P = ParamSpec("P")
R = TypeVar("R")


def _coroutine(
    method: Callable[Concatenate[KeyValues, P], R],
) -> Callable[Concatenate[AsyncKeyValues, P], Coroutine[Any, Any, R]]:
    @wraps(method)
    async def act(kv: AsyncKeyValues, /, *args: P.args, **kwargs: P.kwargs) -> R:
        return await in_thread(partial(method, kv.blocking, *args, **kwargs))

    return act


def _watch(
    method: Callable[Concatenate[KeyValues, P], Watcher],
) -> Callable[Concatenate[AsyncKeyValues, P], AsyncStreamResource[Change]]:
    """Changes are seen from the moment when the result is entered or awaited."""

    @wraps(method)
    def act(
        kv: AsyncKeyValues, /, *args: P.args, **kwargs: P.kwargs
    ) -> AsyncStreamResource[Change]:
        return AsyncStreamResource(partial(method, kv.blocking, *args, **kwargs))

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
