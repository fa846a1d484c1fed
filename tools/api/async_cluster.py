"""The Python API for asyncio: the same methods, as coroutines.

    from conclave import AsyncCluster

    async with AsyncCluster.up(3, ephemeral=True) as c:
        await c.kill("leader")
        await c.wait_leader(timeout=2)
        async with c.paused("n2"):
            …

Methods take node selectors and return node names.

Each method runs the blocking one of `tools.api.cluster` in a thread of its own, because the
command line needs the blocking client and cannot afford to load asyncio. With a thread, an undo
that has begun is also completed when its task is cancelled. A cancelled wait ends by its own
timeout and blocks neither the event loop nor the exit of the interpreter.
"""

from __future__ import annotations

from collections.abc import Callable, Coroutine, Sequence
from functools import partial, wraps
from typing import TYPE_CHECKING, Any, Concatenate, ParamSpec, Self, TypeVar

from conclave.cluster.model.document import TlsDocument
from conclave.tools.api.cluster import Cluster
from conclave.tools.api.handle import Fault, NodeHandle
from conclave.tools.api.service_handle import ServiceHandle
from conclave.tools.api.threads import AsyncResource, in_thread

if TYPE_CHECKING:
    from conclave.tools.api.async_kv import AsyncKeyValues

P = ParamSpec("P")
R = TypeVar("R")


def _answer(
    method: Callable[Concatenate[Cluster, P], R],
) -> Callable[Concatenate[AsyncCluster, P], Coroutine[Any, Any, R]]:
    """A method with the same result."""

    @wraps(method)
    async def act(cluster: AsyncCluster, /, *args: P.args, **kwargs: P.kwargs) -> R:
        return await in_thread(partial(method, cluster.blocking, *args, **kwargs))

    return act


def _step(
    method: Callable[Concatenate[Cluster, P], Cluster],
) -> Callable[Concatenate[AsyncCluster, P], Coroutine[Any, Any, None]]:
    """A method without a result."""

    @wraps(method)
    async def act(cluster: AsyncCluster, /, *args: P.args, **kwargs: P.kwargs) -> None:
        await in_thread(partial(method, cluster.blocking, *args, **kwargs))

    return act


def _named(
    method: Callable[Concatenate[Cluster, P], NodeHandle],
) -> Callable[Concatenate[AsyncCluster, P], Coroutine[Any, Any, str]]:
    """A method that returns the name of a node."""

    @wraps(method)
    async def act(cluster: AsyncCluster, /, *args: P.args, **kwargs: P.kwargs) -> str:
        return (await in_thread(partial(method, cluster.blocking, *args, **kwargs))).name

    return act


def _fault(
    method: Callable[Concatenate[Cluster, P], Fault],
) -> Callable[Concatenate[AsyncCluster, P], AsyncResource[Fault]]:
    """A method that injects a fault and can be entered with `async with`."""

    @wraps(method)
    def act(cluster: AsyncCluster, /, *args: P.args, **kwargs: P.kwargs) -> AsyncResource[Fault]:
        return AsyncResource(partial(method, cluster.blocking, *args, **kwargs), Fault.heal)

    return act


class AsyncCluster:
    """A running cluster."""

    def __init__(self, blocking: Cluster) -> None:
        self.blocking = blocking
        """The same cluster with blocking methods."""

    @classmethod
    def up(cls, nodes: int = 3, **settings: Any) -> AsyncResource[Self]:
        """Start a cluster or use a running one, as `Cluster.up` does."""
        return AsyncResource(lambda: cls(Cluster.up(nodes, **settings)), cls._leave)

    @classmethod
    def attach(cls, name: str | None = None) -> AsyncResource[Self]:
        """Use a running cluster, as `Cluster` does."""
        return AsyncResource(lambda: cls(Cluster(name)), cls._leave)

    def service(
        self, name: str, run: str | Sequence[str] = (), **settings: Any
    ) -> AsyncResource[ServiceHandle]:
        """Start a program beside the nodes, or take a container, as `Cluster.service` does."""
        return AsyncResource(
            lambda: self.blocking.service(name, run, **settings), ServiceHandle.close
        )

    def _leave(self) -> None:
        self.blocking.__exit__(None, None, None)

    start = _step(Cluster.start)
    stop = _step(Cluster.stop)
    restart = _step(Cluster.restart)
    rolling_restart = _step(Cluster.rolling_restart)
    kill = _step(Cluster.kill)
    pause = _step(Cluster.pause)
    paused = _fault(Cluster.paused)
    resume = _step(Cluster.resume)
    partition = _fault(Cluster.partition)
    link = _fault(Cluster.link)
    slow = _fault(Cluster.slow)
    failpoint = _fault(Cluster.failpoint)
    heal = _step(Cluster.heal)
    faults = _answer(Cluster.faults)
    add = _named(Cluster.add)
    defrag = _step(Cluster.defrag)
    promote = _step(Cluster.promote)
    remove = _step(Cluster.remove)
    replace = _step(Cluster.replace)
    transfer = _step(Cluster.transfer)
    save = _step(Cluster.save)
    restore = _step(Cluster.restore)
    reset = _step(Cluster.reset)
    down = _answer(Cluster.down)

    status = _answer(Cluster.status)
    health = _answer(Cluster.health)
    env = _answer(Cluster.env)
    events = _answer(Cluster.events)
    history = _answer(Cluster.history)
    metrics = _answer(Cluster.metrics)
    logs = _answer(Cluster.logs)

    wait = _step(Cluster.wait)
    wait_for = _answer(Cluster.wait_for)
    wait_leader = _named(Cluster.wait_leader)
    expect_no_leader = _step(Cluster.expect_no_leader)
    cross_check_leader = _named(Cluster.cross_check_leader)
    wait_converged = _step(Cluster.wait_converged)
    wait_applied = _step(Cluster.wait_applied)
    check_consistent = _answer(Cluster.check_consistent)
    compact = _answer(Cluster.compact)
    clear = _step(Cluster.clear)

    @property
    def kv(self) -> AsyncKeyValues:
        """The keys: read, write and watch them."""
        from conclave.tools.api.async_kv import AsyncKeyValues  # loads etcd's messages

        return AsyncKeyValues(self.blocking.kv)

    async def select(self, selector: str) -> list[str]:
        """The nodes that match a selector now."""
        return await in_thread(lambda: self.blocking.client.resolve(selector))

    async def endpoints(self) -> list[str]:
        """host:port of every node; with TLS https://host:port."""
        return (await self.status())["endpoints"]

    async def tls(self) -> TlsDocument | None:
        """The certificate files for clients; None = TLS is off."""
        return (await self.status())["tls"]
