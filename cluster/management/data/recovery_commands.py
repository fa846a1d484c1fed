"""The commands `recover` and `install`, which restart all nodes with new stores.

`cluster.operations` describes the steps. One operation runs at a time, and goes on if its client
disconnects. No node can start while its store is read or moved.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress
from pathlib import Path
from typing import Final, TypeVar

from conclave.cluster.host.deadline import Deadline
from conclave.cluster.management.commands import Commands
from conclave.cluster.management.data.caches import restart_caches
from conclave.cluster.management.params import Install, Recover
from conclave.cluster.management.registry import NodeRegistry
from conclave.cluster.model.document import Operation, StatusDocument
from conclave.cluster.model.errors import BadRequest, ClusterError, StartFailed, WaitTimeout
from conclave.cluster.model.recovery import (
    RECOVER_SCHEMA,
    Recovery,
    RecoveryPlan,
    Replaced,
    command_for,
)
from conclave.cluster.model.state import State
from conclave.cluster.operations import worker
from conclave.cluster.operations.stores import intent, scratch
from conclave.cluster.operations.stores.intent import Intent
from conclave.cluster.operations.stores.next_step import Actual, Step, next_step
from conclave.cluster.operations.stores.rescue import rescue
from conclave.cluster.operations.turns import Turns, Unfinished
from conclave.cluster.process.forker import Fork
from conclave.cluster.settings.config import ClusterPaths
from conclave.progress import report

START_MS: Final = 300_000
HEALTHY_MS: Final = 5_000
"""Time for the last nodes to connect. The operation has succeeded without them."""
T = TypeVar("T")


class RecoveryCommands:
    """The operations of one cluster."""

    def __init__(
        self,
        commands: Commands,
        registry: NodeRegistry,
        paths: ClusterPaths,
        turns: Turns,
        fork: Fork,
        status: Callable[[], StatusDocument],
        token: str,
    ) -> None:
        """Register the commands."""
        self._commands = commands
        self._supervisor = commands.supervisor
        self._registry = registry
        self._paths = paths
        self._turns = turns
        self._fork = fork
        self._status = status
        self._token = token
        self._intent = intent.pending(paths)
        """Committed, and not finished. One of an earlier run was installed at the start."""
        self._is_adopted = True
        self._is_preparing = False
        self._last: Replaced | None = None
        scratch.sweep(paths)
        commands.register(recover=self._recover, install=self._install)

    def unfinished(self) -> list[Unfinished]:
        if self._intent is None and not self._is_preparing:
            return []
        name: Operation = self._intent.result["operation"] if self._intent else "recover"
        command = command_for(self._supervisor.config.name, "recover")
        return [Unfinished(name, f"'{name}' is unfinished; to wait for its result: {command}")]

    async def attempt(self) -> None:
        if self._intent is not None:
            await self._complete()

    async def _recover(self, params: Recover) -> Recovery:
        made: RecoveryPlan | None = None
        result, before = None, self._last

        async def recover() -> Replaced | None:
            nonlocal made
            if self._intent is None and self._last is before:  # else another command was first
                made = await self._work("before-stop")
                if not made["needed"]:
                    return None
                await self._prepare()
            return await self._complete()

        if not params.dry_run:
            result = await self._alone("recover", recover)
        elif not self.unfinished():
            made = await self._work("plan")
            if self._is_preparing or self._intent is not None or self._last is not before:
                made = None  # another command has changed the stores meanwhile
        name = self._supervisor.config.name
        return {"schema": RECOVER_SCHEMA, "cluster": name, "plan": made, "result": result}

    async def _install(self, params: Install) -> Replaced:
        if params.name and (not params.name.startswith(scratch.PREFIX) or "/" in params.name):
            raise BadRequest(f"{params.name!r} is not a directory of conclave snapshot restore")

        async def install() -> Replaced:
            if params.name:
                self._commit(self._paths.saved / params.name)
            return await self._complete()

        return await self._alone("snapshot restore", install)

    async def _alone(self, name: str, work: Callable[[], Awaitable[T]]) -> T:
        try:
            return await self._turns.run(name, work)
        except OSError as error:
            raise scratch.disk_refusal(error, self._paths) from error

    async def _work(self, job: worker.Job, folder: Path | None = None) -> RecoveryPlan:
        return await worker.run(self._fork, job, self._status(), self._token, folder)

    # Steps.

    async def _prepare(self) -> None:
        """Stop the nodes, so that their logs are final, and commit stores from the survivor."""
        supervisor = self._supervisor
        were_live = [node for node in supervisor.nodes if node.live]
        self._is_preparing = True
        try:
            await self._stop_nodes()
            with scratch.Scratch(self._paths) as folder:
                await self._work("prepare", folder.path)
                self._commit(folder.path)
        except (ClusterError, OSError):
            if self._intent is None:
                supervisor.stores_in_use = False
                await asyncio.gather(*map(supervisor.start_quietly, were_live))
            raise
        finally:
            self._is_preparing = False

    def _commit(self, folder: Path) -> None:
        voters = [node.name for node in self._supervisor.nodes.serving if not node.learner]
        self._intent = intent.commit(self._paths, folder, voters)
        self._is_adopted = False

    async def _stop_nodes(self) -> None:
        supervisor = self._supervisor
        supervisor.stores_in_use = True
        async with supervisor.all_paused():
            for node in supervisor.nodes:
                if node.pid is not None:
                    await asyncio.to_thread(rescue, self._paths, node.name, node.pid)
            await supervisor.kill_all()

    async def _complete(self) -> Replaced:
        """Complete the committed operation. Returns the last result."""
        if (wanted := self._intent) is not None:
            try:
                await self._take_steps(wanted)
            finally:
                # Nodes that fail with the new stores must not block the next operation.
                if self._is_adopted and not self._supervisor.closing:
                    intent.finish(self._paths)
                    self._intent = None
            self._last = wanted.result
        if self._last is None:
            raise BadRequest("no recovery or restore is unfinished", hint="conclave status")
        return self._last

    async def _take_steps(self, wanted: Intent) -> None:
        supervisor, restarts, is_late = self._supervisor, not self._is_adopted, False
        keeps_faults = wanted.new == wanted.old and supervisor.health.ready()

        def step() -> Step:
            return next_step(self._observe(wanted, is_late=is_late))

        while True:
            match step():
                case Step.STOP:
                    await self._stop_nodes()
                case Step.MOVE:
                    await asyncio.to_thread(intent.move_stores, self._paths, wanted)
                case Step.START:
                    await self._start_nodes(wanted, keeps_faults=keeps_faults)
                case Step.WAIT:
                    try:
                        await supervisor.await_work(
                            supervisor.nodes,
                            lambda: step() is not Step.WAIT,
                            Deadline(START_MS),
                            "start",
                        )
                    except WaitTimeout:
                        is_late = True
                case Step.FINISH:
                    await self._await_health(wanted.result)
                    await self._start_services(wanted.result, restart_caching=restarts)
                    return
                case Step.FAIL:
                    raise self._start_error(wanted.result)

    def _observe(self, wanted: Intent, *, is_late: bool) -> Actual:
        supervisor, nodes = self._supervisor, self._supervisor.nodes
        return Actual(
            is_held=supervisor.stores_in_use and not any(node.live for node in nodes),
            is_moved=not intent.unmoved(self._paths, wanted),
            is_adopted=self._is_adopted,
            is_ready=supervisor.health.ready(),
            is_starting=any(node.state is State.STARTING for node in nodes),
            is_hopeless=is_late or (nodes.lacks_quorum and all(node.starts for node in nodes)),
        )

    async def _start_nodes(self, wanted: Intent, *, keeps_faults: bool) -> None:
        supervisor, result = self._supervisor, wanted.result
        await asyncio.to_thread(intent.record_ids, self._paths, wanted)
        if not keeps_faults and supervisor.faults.clear_all():
            result["warnings"].append("the injected faults were removed")
        self._registry.adopt(wanted.new, wanted.seed_digest)
        supervisor.nodes.renumber(dict(wanted.new.members), wanted.learners)
        supervisor.rewind(0)
        supervisor.events.append("cluster.restored", name=result["operation"])
        self._is_adopted, supervisor.stores_in_use = True, False
        report("starting the nodes", 0)
        with self._registry.equal_stores():
            await asyncio.gather(*map(supervisor.start_quietly, supervisor.nodes))

    def _start_error(self, result: Replaced) -> StartFailed:
        logs = command_for(self._supervisor.config.name, "logs")
        return StartFailed(
            f"the nodes do not serve with their new data; the old is in {result['set_aside']}",
            hint=f"{logs}; to go back: {result['undo']}" if result["undo"] else logs,
        )

    async def _await_health(self, result: Replaced) -> None:
        supervisor, nodes = self._supervisor, self._supervisor.nodes

        def is_healthy() -> bool:
            return all(each["code"] == "unfinished" for each in supervisor.health.look()["reasons"])

        if not list(supervisor.faults):
            with suppress(WaitTimeout):
                await supervisor.until(is_healthy, Deadline(HEALTHY_MS), "health")
        result["warnings"] += [f"{node.name} has not started" for node in nodes if not node.live]

    async def _start_services(self, result: Replaced, *, restart_caching: bool) -> None:
        """Also start the services of a cluster that had no quorum when it was launched."""
        services = self._commands.services
        try:
            if restart_caching:
                result["restarted"] = await restart_caches(services, self._commands.call)
        except ClusterError as error:
            error.message = f"the data was replaced, but a service failed: {error.message}"
            raise
        finally:
            await services.resume_all()
        result["warnings"] += [
            f"service {each.name} is {each.state.value}; see conclave logs {each.name}"
            for each in services
            if each.state is not State.RUNNING and (each.live or each.starts)
        ]
