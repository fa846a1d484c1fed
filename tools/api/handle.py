"""Handles for nodes and faults.

`Nodes` has one method per command, for all nodes that match a selector. `NodeHandle` has the same
methods for one node, and `ServiceHandle` for a service.

    c.kill("leader")          c["n2"].kill()          with c["n2"].paused(): …
"""

from __future__ import annotations

import re
import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import wraps
from pathlib import Path
from typing import Concatenate, ParamSpec, Self, TypeAlias, TypeVar

from conclave.cluster.client.client import ClusterClient
from conclave.cluster.client.patience import Unresponsive
from conclave.cluster.host.log_file import size_of, text_after
from conclave.cluster.model.document import (
    DiskFailure,
    FailpointAction,
    FaultsChanged,
    NodeDocument,
)
from conclave.cluster.model.errors import NoSuchNode, NotRunning, WaitTimeout
from conclave.duration import go_duration
from conclave.tools.api.boundary import hints_on, names_cluster
from conclave.tools.api.diagnostics import with_diagnostics

P = ParamSpec("P")
R = TypeVar("R")
Duration: TypeAlias = float | str
"""Seconds, as in Python's own APIs, or text with a unit: "50ms"."""
POLL_MS = 25
TIMEOUT_S = 30.0


def seconds(duration: Duration) -> float:
    """A duration in seconds.

    Raises:
        ValueError: the text is not a valid duration.
    """
    return go_duration(duration) if isinstance(duration, str) else duration


def milliseconds(duration: Duration) -> int:
    """A duration in milliseconds, as the management API takes it."""
    return round(1e3 * seconds(duration))


def maybe_milliseconds(duration: Duration | None) -> int | None:
    """An optional duration in milliseconds; None stays None."""
    return None if duration is None else milliseconds(duration)


def await_event(client: ClusterClient) -> None:
    """Wait for the cluster's next event, but at most POLL_MS.

    Raises:
        Unresponsive: the supervisor does not respond.
    """
    try:
        client.wait("event *", timeout_ms=POLL_MS)
    except WaitTimeout as error:
        if isinstance(error, Unresponsive):
            raise


class Fault:
    """An injected fault. Exiting its `with` block removes this fault only.

    Without `with`, it lasts until `heal` or for the given time.
    """

    def __init__(self, undo: Callable[[], object], ids: Sequence[int] = ()) -> None:
        self._undo = undo
        self.ids = tuple(ids)
        """IDs as `faults` shows them; a pause has none."""

    def heal(self) -> None:
        """Remove the fault. Succeeds if the fault is already gone or the cluster has stopped."""
        with suppress(NotRunning):
            self._undo()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.heal()


def fault_of(client: ClusterClient, changed: FaultsChanged) -> Fault:
    """A handle for the faults that a command injected."""
    ids = [fault["id"] for fault in changed["faults"]]

    @hints_on(client.name)
    def heal() -> None:
        if ids:
            client.heal(faults=ids)

    return Fault(heal, ids)


H = TypeVar("H", bound="ProcessHandle")


@names_cluster(lambda self: self.client.name)
class Nodes:
    """Commands for nodes. The supervisor resolves the selector when the command acts."""

    def __init__(self, client: ClusterClient) -> None:
        self.client = client

    def start(self, nodes: str = "down", *, wait: bool = True) -> Self:
        """Start nodes. By default, returns once they serve clients."""
        self.client.start([nodes], wait=wait)
        return self

    def stop(self, nodes: str, *, timeout: Duration = 10.0) -> Self:
        """Stop nodes gracefully, and kill them after `timeout`. A leader transfers leadership
        first."""
        self.client.stop([nodes], timeout_ms=milliseconds(timeout))
        return self

    def restart(
        self, nodes: str, *, rolling: bool = False, timeout: Duration = 10.0, force: bool = False
    ) -> Self:
        """Restart nodes, killing any that do not stop in time. Returns once they serve clients.

        Args:
            rolling: one node at a time, each after the previous has caught up.
            force: continue a rolling restart even if it loses quorum.
        """
        self.client.restart([nodes], timeout_ms=milliseconds(timeout), rolling=rolling, force=force)
        return self

    def kill(
        self,
        nodes: str,
        *,
        signal: str = "SIGKILL",
        restart_after: Duration | None = None,
        power_loss: bool = False,
        lose_disk: bool = False,
        rolling: bool = False,
        gap: Duration = 0.0,
        force: bool = False,
    ) -> Self:
        """Send a signal without a graceful shutdown. With SIGKILL, returns once the processes have
        exited.

        Args:
            power_loss: also remove writes that were not synced.
            lose_disk: also set the nodes' data aside, so that they cannot start again.
            rolling: one node at a time. Each is started again and has caught up before the next.
            gap: pause between two nodes.
            force: continue a rolling kill even if it loses quorum.
        """
        self.client.kill(
            [nodes],
            signal=signal,
            restart_after_ms=maybe_milliseconds(restart_after),
            power_loss=power_loss,
            lose_disk=lose_disk,
            rolling=rolling,
            gap_ms=milliseconds(gap),
            force=force,
        )
        return self

    def pause(self, nodes: str, *, for_: Duration | None = None) -> Self:
        """Pause the nodes' processes."""
        self.client.pause([nodes], for_ms=maybe_milliseconds(for_))
        return self

    def paused(self, nodes: str, *, for_: Duration | None = None) -> Fault:
        """Pause nodes and return a `Fault`. Healing it resumes the nodes that this call paused."""
        done = self.client.pause([nodes], for_ms=maybe_milliseconds(for_))["done"]

        @hints_on(self.client.name)
        def resume() -> None:
            for name in done:
                with suppress(NoSuchNode):  # the node was removed in the meantime
                    self.client.resume([name])

        return Fault(resume)

    def resume(self, nodes: str = "paused") -> Self:
        """Resume paused nodes."""
        self.client.resume([nodes])
        return self

    def slow(
        self,
        nodes: str,
        *,
        cpu: float | None = None,
        fsync: Duration | None = None,
        disk: DiskFailure | None = None,
        clock: Duration | None = None,
        clock_rate: float | None = None,
        for_: Duration | None = None,
    ) -> Fault:
        """Limit the CPU of nodes or services, make the nodes' disks slow or fail, or shift their
        clocks."""
        changed = self.client.slow(
            [nodes],
            cpu=cpu,
            fsync_ms=0.0 if fsync is None else 1e3 * seconds(fsync),
            disk=disk,
            clock_ms=maybe_milliseconds(clock) or 0,
            clock_rate=1.0 if clock_rate is None else clock_rate,
            for_ms=maybe_milliseconds(for_),
        )
        return fault_of(self.client, changed)

    def failpoint(
        self,
        nodes: str,
        point: str,
        action: FailpointAction,
        *,
        sleep: Duration | None = None,
        count: int | None = None,
        for_: Duration | None = None,
    ) -> Fault:
        """Make nodes fail or sleep at a failpoint, a named place in their code."""
        changed = self.client.failpoint(
            point,
            [nodes],
            action,
            sleep_ms=maybe_milliseconds(sleep) or 0,
            count=count or 0,
            for_ms=maybe_milliseconds(for_),
        )
        return fault_of(self.client, changed)

    def defrag(
        self, nodes: str, *, timeout: Duration | None = None, if_free: float | None = None
    ) -> Self:
        """Defragment the nodes' databases to free unused space, one node at a time, the leader
        last. `if_free=0.3` skips the nodes with less than 30 % of unused space."""
        self.client.defrag([nodes], timeout_ms=maybe_milliseconds(timeout), if_free=if_free)
        return self

    def promote(self, nodes: str, *, timeout: Duration | None = None) -> Self:
        """Promote learners to voters once they have caught up."""
        self.client.promote([nodes], timeout_ms=maybe_milliseconds(timeout))
        return self

    def remove(self, nodes: str, *, timeout: Duration | None = None) -> Self:
        """Permanently remove nodes from the cluster."""
        self.client.remove([nodes], timeout_ms=maybe_milliseconds(timeout))
        return self

    def replace(self, nodes: str, *, timeout: Duration | None = None) -> Self:
        """Replace each node with an empty one that has a new member ID."""
        self.client.replace([nodes], timeout_ms=maybe_milliseconds(timeout))
        return self


def _single_node_method(
    method: Callable[Concatenate[Nodes, str, P], R],
) -> Callable[Concatenate[ProcessHandle, P], R]:
    """A method of `Nodes` for one node or service, with the same result."""

    @wraps(method)
    def act(node: ProcessHandle, /, *args: P.args, **kwargs: P.kwargs) -> R:
        return method(Nodes(node.client), node.name, *args, **kwargs)

    return act


def _chainable_method(
    method: Callable[Concatenate[Nodes, str, P], object],
) -> Callable[Concatenate[H, P], H]:
    """Like `_single_node_method`, but it returns the handle: `c["n2"].kill().start()`."""

    @wraps(method)
    def act(node: H, /, *args: P.args, **kwargs: P.kwargs) -> H:
        method(Nodes(node.client), node.name, *args, **kwargs)
        return node

    return act


class ProcessHandle:
    """One node or service by name."""

    def __init__(self, client: ClusterClient, name: str) -> None:
        self.client = client
        self.name = name

    def __repr__(self) -> str:
        return f"{type(self).__name__}({self.client.name!r}, {self.name!r})"

    start = _chainable_method(Nodes.start)
    stop = _chainable_method(Nodes.stop)
    restart = _chainable_method(Nodes.restart)
    kill = _chainable_method(Nodes.kill)
    pause = _chainable_method(Nodes.pause)
    paused = _single_node_method(Nodes.paused)
    resume = _chainable_method(Nodes.resume)
    slow = _single_node_method(Nodes.slow)


@names_cluster(lambda self: self.client.name)
class NodeHandle(ProcessHandle):
    """A reference to one node by name. It holds no state."""

    failpoint = _single_node_method(Nodes.failpoint)
    defrag = _chainable_method(Nodes.defrag)
    promote = _chainable_method(Nodes.promote)
    remove = _chainable_method(Nodes.remove)
    replace = _chainable_method(Nodes.replace)

    @property
    def status(self) -> NodeDocument:
        """The node's entry in the status."""
        return self.client.node(self.name)

    @property
    def endpoint(self) -> str:
        """The node's client endpoint: host:port, or https://host:port with TLS."""
        return self.status["client"]

    @property
    def log(self) -> Path:
        """The path to the node's log file."""
        return Path(self.client.logs([self.name])["paths"][self.name])

    def mark_log(self) -> int:
        """The current end position of the log, for `wait_log`."""
        return size_of(self.log)

    def wait_log(self, pattern: str, *, since: int = 0, timeout: Duration = TIMEOUT_S) -> str:
        """Wait for a log line that matches a regular expression, and return the line.

        Args:
            since: result of `mark_log`; 0 = search the whole log.

        Raises:
            WaitTimeout: with the status and the last lines of all logs.
        """
        client, wanted = self.client.within(seconds(timeout)), re.compile(f".*(?:{pattern}).*")
        deadline = time.monotonic() + seconds(timeout)
        with with_diagnostics(self.client):
            path = NodeHandle(client, self.name).log
            while (found := wanted.search(text_after(path, since))) is None:
                if time.monotonic() > deadline:
                    raise WaitTimeout(f"timed out waiting for {self.name} to log {pattern!r}")
                await_event(client)
        return found[0]
