"""Completes a committed replacement of all stores, and restarts the nodes with them.

    STOP ─► MOVE ─► START ─► WAIT ─► FINISH or FAIL

`next_step` chooses each step from the actual state. No progress is stored, so the operation can
continue after an interruption at any point.

A recovery, a restore, a saved state and a first start from a snapshot all end here.
`cluster.stores` describes the protocol. No node can start while a store is moved.
The callers have their turn (`cluster.operations.turns`).
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable
from contextlib import suppress
from dataclasses import dataclass, field, replace
from enum import Enum, auto
from pathlib import Path
from typing import Final, TypeVar

from conclave.cluster.host.deadline import Deadline
from conclave.cluster.members.commands import Commands
from conclave.cluster.methods.cluster import Wait
from conclave.cluster.methods.dispatcher import Dispatcher
from conclave.cluster.methods.nodes import Kill, Start
from conclave.cluster.model.document import Operation
from conclave.cluster.model.errors import BadRequest, ClusterError, StartFailed, WaitTimeout
from conclave.cluster.model.hints import command
from conclave.cluster.model.recovery import Replaced
from conclave.cluster.model.state import State
from conclave.cluster.operations.reconciliation import Unfinished
from conclave.cluster.operations.turns import Turns
from conclave.cluster.resources import scratch
from conclave.cluster.services.service import Service
from conclave.cluster.settings.config import ClusterPaths
from conclave.cluster.stores import intent
from conclave.cluster.stores.intent import Intent
from conclave.cluster.stores.placement import Actual, Placement
from conclave.cluster.supervisor.health import obstacles
from conclave.progress import report

HEALTHY_MS: Final = 5_000
"""Time for the last nodes to connect. The operation has succeeded without them."""
SERVICE_MS: Final = 120_000
"""Time for a restarted service to become ready."""
T = TypeVar("T")


class Step(Enum):
    STOP = auto()
    """Kill all nodes, and prevent their start."""
    MOVE = auto()
    """Set the old stores aside, and move the new ones into their places."""
    START = auto()
    """Record the new IDs, and start the nodes with them."""
    WAIT = auto()
    FINISH = auto()
    FAIL = auto()


def next_step(actual: Actual) -> Step:
    """The step that brings the cluster closer to serving its new data. Pure."""
    if not actual.is_adopted:
        if not actual.is_held:
            return Step.STOP
        return Step.START if actual.is_moved else Step.MOVE
    if actual.is_hopeless:
        return Step.FINISH if actual.is_ready else Step.FAIL
    return Step.FINISH if actual.is_ready and not actual.is_starting else Step.WAIT


@dataclass(slots=True)
class Aftermath:
    """What the restart adds to the result of a replacement."""

    warnings: list[str] = field(default_factory=list)
    restarted: list[str] = field(default_factory=list)


class Replacement:
    """The replacements of one cluster. Implements `Reconciler`."""

    def __init__(
        self, commands: Commands, placement: Placement, paths: ClusterPaths, turns: Turns
    ) -> None:
        self._commands = commands
        self._supervisor = commands.supervisor
        self.placement = placement
        """A `NodePlacement`, unless the cluster is connected."""
        self._turns = turns
        self.paths = paths
        self.intent = intent.pending(paths)
        """Committed, and not finished."""
        self._is_adopted = self.intent is None or placement.installs_at_start
        self._supervisor.stores_in_use = not self._is_adopted
        self.is_preparing = False
        """A recovery has stopped the nodes, and has not committed yet."""
        self.last: Replaced | None = None
        """The result of the latest recovery or restore."""
        scratch.sweep(paths)

    def unfinished(self) -> list[Unfinished]:
        if self.intent is None and not self.is_preparing:
            return []
        name: Operation = "recover"
        if self.intent is not None:
            name = self.intent.result["operation"] if self.intent.result else "restore"
        recover = command("recover").on(self._supervisor.config.name)
        return [
            Unfinished(name, f"'{name}' is unfinished; to wait for its result: {recover}", recover)
        ]

    async def attempt(self) -> None:
        await self.complete()

    async def alone(self, name: str, work: Callable[[], Awaitable[T]]) -> T:
        """Run a command in its turn. It goes on if its client disconnects."""
        try:
            return await self._turns.run(name, work)
        except OSError as error:
            raise scratch.disk_refusal(error, self.paths) from error

    def commit(self, folder: Path) -> None:
        """Commit the stores in a scratch directory. Raises like `intent.commit`."""
        voters = [node.name for node in self._supervisor.nodes.serving if not node.learner]
        self.intent = intent.commit(self.paths, folder, voters)
        self._is_adopted = False

    async def stop_nodes(self) -> None:
        """Stop all nodes, and prevent their start."""
        self._supervisor.stores_in_use = True
        await self.placement.stop()

    async def install_first(self) -> None:
        """Put the committed first stores in place. The caller starts the nodes."""
        assert self.intent is not None
        self._supervisor.stores_in_use = True
        await self.placement.move(self.intent)
        await self._adopt(self.intent)
        self._finish()

    async def complete(self) -> Aftermath:
        """Complete the committed replacement, if there is one."""
        after = Aftermath()
        if (wanted := self.intent) is None:
            return after
        try:
            await self._take_steps(wanted, after)
        except ClusterError as error:
            if self.placement.can_roll_back and not self._supervisor.closing:
                await self._roll_back()
                error.message += "; nothing was replaced, and the members keep their data"
            elif wanted.result:
                self.placement.tell_of_old(error, wanted.result)
            raise
        finally:
            # Nodes that fail with the new stores must not block the next operation.
            if self.intent and self._is_adopted and not self._supervisor.closing:
                self._finish()
        if result := wanted.result:
            warnings = [*result["warnings"], *after.warnings]
            self.last = {**result, "warnings": warnings, "restarted": after.restarted}
        return after

    async def result(self) -> Replaced:
        """Complete the committed replacement, and return the latest result."""
        await self.complete()
        if self.last is None:
            raise BadRequest("no recovery or restore is unfinished", hint=command("status"))
        return self.last

    async def _roll_back(self) -> None:
        """An operation that cannot go on must not keep the members down."""
        self._finish()
        self._is_adopted, self._supervisor.stores_in_use = True, False
        await self.placement.resume()

    def _finish(self) -> None:
        intent.finish(self.paths)
        self.intent = None

    async def _take_steps(self, wanted: Intent, after: Aftermath) -> None:
        supervisor, placement, restarts = self._supervisor, self.placement, not self._is_adopted
        keeps_faults = not wanted.result or (wanted.new == wanted.old and supervisor.health.ready())

        def step() -> Step:
            actual, is_ready = placement.observe(wanted), supervisor.health.ready()
            return next_step(replace(actual, is_adopted=self._is_adopted, is_ready=is_ready))

        while True:
            match step():
                case Step.STOP:
                    await self.stop_nodes()
                case Step.MOVE:
                    await placement.move(wanted)
                case Step.START:
                    if not keeps_faults and supervisor.faults.clear_all():
                        after.warnings.append("the injected faults were removed")
                    await self._start_nodes(wanted)
                case Step.WAIT:
                    after.warnings += await placement.wait(lambda: step() is not Step.WAIT)
                case Step.FINISH:
                    if wanted.result:
                        await self._await_health(after)
                    await self._start_services(after, restart_caching=restarts)
                    return
                case Step.FAIL:
                    logs = command("logs")
                    raise StartFailed("the nodes do not serve with their new data", hint=logs)

    async def _adopt(self, wanted: Intent) -> None:
        await self.placement.adopt(wanted)
        self._supervisor.rewind(wanted.changed_at)
        self._is_adopted, self._supervisor.stores_in_use = True, False

    async def _start_nodes(self, wanted: Intent) -> None:
        await self._adopt(wanted)
        name = wanted.result["operation"] if wanted.result else wanted.state
        self._supervisor.events.append("cluster.restored", name=name)
        report("starting the nodes", 0)
        await self.placement.start()

    async def _await_health(self, after: Aftermath) -> None:
        supervisor, nodes = self._supervisor, self._supervisor.nodes

        def is_healthy() -> bool:
            return not obstacles(supervisor.health.look())

        if not list(supervisor.faults):
            with suppress(WaitTimeout):
                await supervisor.until(is_healthy, Deadline(HEALTHY_MS), "health")
        after.warnings += [f"{node.name} has not started" for node in nodes if not node.live]

    async def _start_services(self, after: Aftermath, *, restart_caching: bool) -> None:
        """Also start the services of a cluster that had no quorum when it was launched."""
        services = self._commands.services
        try:
            if restart_caching:
                after.restarted = await restart_caches(services, self._commands.dispatcher)
        except ClusterError as error:
            error.message = f"the data was replaced, but a service failed: {error.message}"
            raise
        finally:
            await services.resume_all()
        for each in services:
            if each.state is not State.RUNNING and (each.live or each.starts):
                logs = command("logs", each.name).on(self._supervisor.config.name)
                after.warnings.append(f"service {each.name} is {each.state.value}; see {logs}")


async def restart_caches(services: Iterable[Service], dispatcher: Dispatcher) -> list[str]:
    """Kill the services that cache keys, and start them again one by one. Returns their names.

    A restore also takes revisions back. A watch cannot tell such a program what has changed, so it
    would go on with the old keys. kube-apiserver is one.

    Raises:
        ClusterError: one of them did not become ready.
    """
    names = [each.settings.name for each in services if each.settings.caches]
    if names:  # they keep nothing on disk, and would stop slowly
        await dispatcher.send(Kill(nodes=tuple(names)))
    for name in names:
        await dispatcher.send(Start(nodes=(name,)))
        await dispatcher.send(Wait(condition=f"service {name}=running", timeout_ms=SERVICE_MS))
    return names
