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
timeout and blocks neither the event loop nor the exit of the interpreter. A cancelled rolling
command stops after its current node.
"""

from __future__ import annotations

from collections.abc import Callable, Coroutine, Sequence
from functools import partial, wraps
from typing import TYPE_CHECKING, Any, Concatenate, ParamSpec, Self, TypeVar

from conclave.cluster.model.document import Event, TlsDocument
from conclave.tools.api.cluster import Cluster
from conclave.tools.api.handle import TIMEOUT_S, Duration, Fault, NodeHandle
from conclave.tools.api.service_handle import ServiceHandle
from conclave.tools.api.threads import AsyncResource, AsyncStreamResource, in_thread

if TYPE_CHECKING:
    from conclave.tools.api.async_kv import AsyncKeyValues

P = ParamSpec("P")
R = TypeVar("R")


def _async_method(
    method: Callable[Concatenate[Cluster, P], R],
) -> Callable[Concatenate[AsyncCluster, P], Coroutine[Any, Any, R]]:
    """Wrap a blocking method of `Cluster` as a coroutine with the same result."""

    @wraps(method)
    async def act(cluster: AsyncCluster, /, *args: P.args, **kwargs: P.kwargs) -> R:
        return await in_thread(partial(method, cluster.blocking, *args, **kwargs))

    return act


def _async_method_without_result(
    method: Callable[Concatenate[Cluster, P], Cluster],
) -> Callable[Concatenate[AsyncCluster, P], Coroutine[Any, Any, None]]:
    """Wrap a chainable method of `Cluster` as a coroutine that returns None."""

    @wraps(method)
    async def act(cluster: AsyncCluster, /, *args: P.args, **kwargs: P.kwargs) -> None:
        await in_thread(partial(method, cluster.blocking, *args, **kwargs))

    return act


def _async_method_returning_name(
    method: Callable[Concatenate[Cluster, P], NodeHandle],
) -> Callable[Concatenate[AsyncCluster, P], Coroutine[Any, Any, str]]:
    """Wrap a method that returns a node handle as a coroutine that returns the node's name."""

    @wraps(method)
    async def act(cluster: AsyncCluster, /, *args: P.args, **kwargs: P.kwargs) -> str:
        return (await in_thread(partial(method, cluster.blocking, *args, **kwargs))).name

    return act


def _async_fault_method(
    method: Callable[Concatenate[Cluster, P], Fault],
) -> Callable[Concatenate[AsyncCluster, P], AsyncResource[Fault]]:
    """Wrap a method that injects a fault. Leaving `async with` on its result heals the fault."""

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
    def up(cls, nodes: int | None = None, **settings: Any) -> AsyncResource[Self]:
        """Start a cluster or connect to a running one, like `Cluster.up`."""
        return AsyncResource(lambda: cls(Cluster.up(nodes, **settings)), cls._leave)

    @classmethod
    def attach(cls, name: str | None = None) -> AsyncResource[Self]:
        """Connect to a running cluster, like `Cluster()`."""
        return AsyncResource(lambda: cls(Cluster(name)), cls._leave)

    def service(
        self, name: str, run: str | Sequence[str] = (), **settings: Any
    ) -> AsyncResource[ServiceHandle]:
        """Start a program alongside the nodes, or attach a container, like `Cluster.service`."""
        return AsyncResource(
            lambda: self.blocking.service(name, run, **settings), ServiceHandle.close
        )

    def follow_events(
        self, since: int | None = None, *, timeout: Duration | None = TIMEOUT_S
    ) -> AsyncStreamResource[Event]:
        """Follow the events, like `Cluster.follow_events`, from the moment when the result is
        entered, awaited or iterated."""
        return AsyncStreamResource(partial(self.blocking.follow_events, since, timeout=timeout))

    def _leave(self) -> None:
        self.blocking.__exit__(None, None, None)

    start = _async_method_without_result(Cluster.start)
    stop = _async_method_without_result(Cluster.stop)
    restart = _async_method_without_result(Cluster.restart)
    rolling_restart = _async_method_without_result(Cluster.rolling_restart)
    kill = _async_method_without_result(Cluster.kill)
    pause = _async_method_without_result(Cluster.pause)
    paused = _async_fault_method(Cluster.paused)
    resume = _async_method_without_result(Cluster.resume)
    partition = _async_fault_method(Cluster.partition)
    link = _async_fault_method(Cluster.link)
    slow = _async_fault_method(Cluster.slow)
    failpoint = _async_fault_method(Cluster.failpoint)
    heal = _async_method_without_result(Cluster.heal)
    faults = _async_method(Cluster.faults)
    add = _async_method_returning_name(Cluster.add)
    defrag = _async_method_without_result(Cluster.defrag)
    promote = _async_method_without_result(Cluster.promote)
    remove = _async_method_without_result(Cluster.remove)
    replace = _async_method_without_result(Cluster.replace)
    log_in_supervisor = _async_method_without_result(Cluster.log_in_supervisor)
    transfer = _async_method_without_result(Cluster.transfer)
    save = _async_method_without_result(Cluster.save)
    restore = _async_method_without_result(Cluster.restore)
    save_snapshot = _async_method(Cluster.save_snapshot)
    snapshot_status = _async_method(Cluster.snapshot_status)
    restore_snapshot = _async_method(Cluster.restore_snapshot)
    snapshots = _async_method(Cluster.snapshots)
    backup_periods = _async_method(Cluster.backup_periods)
    verify_snapshots = _async_method(Cluster.verify_snapshots)
    past_keys = _async_method(Cluster.past_keys)
    restore_keys = _async_method(Cluster.restore_keys)
    reconfigure = _async_method(Cluster.reconfigure)
    recover = _async_method(Cluster.recover)
    repair = _async_method(Cluster.repair)
    pause_repairs = _async_method(Cluster.pause_repairs)
    resume_repairs = _async_method(Cluster.resume_repairs)
    reset = _async_method_without_result(Cluster.reset)
    down = _async_method(Cluster.down)

    status = _async_method(Cluster.status)
    health = _async_method(Cluster.health)
    diagnose = _async_method(Cluster.diagnose)
    env = _async_method(Cluster.env)
    events = _async_method(Cluster.events)
    leadership = _async_method(Cluster.leadership)
    history = _async_method(Cluster.history)
    metrics = _async_method(Cluster.metrics)
    logs = _async_method(Cluster.logs)

    wait = _async_method_without_result(Cluster.wait)
    wait_for = _async_method(Cluster.wait_for)
    wait_leader = _async_method_returning_name(Cluster.wait_leader)
    expect_no_leader = _async_method_without_result(Cluster.expect_no_leader)
    cross_check_leader = _async_method_returning_name(Cluster.cross_check_leader)
    wait_converged = _async_method_without_result(Cluster.wait_converged)
    wait_applied = _async_method_without_result(Cluster.wait_applied)
    check_consistent = _async_method(Cluster.check_consistent)
    compact = _async_method(Cluster.compact)
    alarms = _async_method(Cluster.alarms)
    disarm = _async_method_without_result(Cluster.disarm)
    clear = _async_method_without_result(Cluster.clear)

    @property
    def kv(self) -> AsyncKeyValues:
        """The key-value client, to read, write and watch keys."""
        from conclave.tools.api.async_kv import AsyncKeyValues  # loads etcd's messages

        return AsyncKeyValues(self.blocking.kv)

    async def select(self, selector: str) -> list[str]:
        """The nodes that currently match a selector."""
        return await in_thread(lambda: self.blocking.client.resolve(selector)["resolved"])

    async def endpoints(self) -> list[str]:
        """The client endpoint of each node: host:port, or https://host:port with TLS."""
        return await in_thread(lambda: self.blocking.endpoints)

    async def tls(self) -> TlsDocument | None:
        """The certificate files for clients, or None if TLS is disabled."""
        return (await self.status())["tls"]
