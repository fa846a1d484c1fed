"""The commands for processes: start, stop, restart, kill, pause, resume and logs.

They mean the same for nodes, for services (programs of the user) and for the parts of services. One
command takes all of them: `conclave kill lockd leader fake-2`. Services need the nodes, so they are
started after them, and stopped before.
A *wave* is a group of processes on which a command acts at the same time.
"""

from __future__ import annotations

import signal
import time
from collections.abc import Sequence
from functools import partial
from pathlib import Path
from typing import Protocol

from conclave.cluster.members.commands import Action, Commands, Subject
from conclave.cluster.members.disk_loss import DiskLoss
from conclave.cluster.members.maintenance import Maintenance
from conclave.cluster.members.parts import Part
from conclave.cluster.members.rolling import Rolling, await_catch_up
from conclave.cluster.members.transfers import Transfers
from conclave.cluster.methods.nodes import (
    Kill,
    LogPaths,
    Logs,
    Pause,
    RestartNodes,
    Resume,
    Start,
    Stop,
)
from conclave.cluster.model.document import Affected
from conclave.cluster.model.errors import BadRequest, ClusterError, Conflict
from conclave.cluster.model.external import no_logs
from conclave.cluster.model.hints import again, command
from conclave.cluster.model.request_id import current_request_id
from conclave.cluster.model.state import State
from conclave.cluster.operations.caller import caller_has_left
from conclave.cluster.process.process import (
    HARMLESS,
    KILL_TIMEOUT_MS,
    START_TIMEOUT_MS,
    Process,
    check_restart,
)
from conclave.cluster.services.service import Service
from conclave.cluster.supervisor.table import Node

STOPS = frozenset({signal.SIGSTOP, signal.SIGTSTP, signal.SIGTTIN, signal.SIGTTOU})
SIGNALS = {name: number for number in signal.Signals for name in (number.name, number.name[3:])}


class NodeDisks(Protocol):
    """The files of the nodes. `daemon.core.Core` implements it."""

    def log_path(self, node: str) -> str:
        """The log file of a node."""

    def check_power_loss(self) -> None:
        """Check that `lose_power` is possible, before any node is killed for it.

        Raises:
            BadRequest: it is not.
        """

    def lose_power(self, node: str) -> int | None:
        """Remove unsynced writes from the disk of a killed node; returns their size in bytes, or
        None if the node has not recorded what it synced.

        Raises:
            ClusterError: failed; the disk is unchanged.
        """

    def disk_loss(self) -> DiskLoss:
        """Begin a command that takes disks away."""


class ProcessCommands:
    """Registers the commands."""

    def __init__(
        self, commands: Commands, disks: NodeDisks, transfers: Transfers, maintenance: Maintenance
    ) -> None:
        self._commands = commands
        self._supervisor = commands.supervisor
        self._services = commands.services
        self._gate = commands.gate
        self._disks = disks
        self._transfers = transfers
        self._maintenance = maintenance
        commands.dispatcher.handle(Start, self._start)
        commands.dispatcher.handle(RestartNodes, self._restart)
        commands.dispatcher.handle(Stop, self._stop)
        commands.dispatcher.handle(Kill, self._kill)
        commands.dispatcher.handle(Pause, self._pause)
        commands.dispatcher.handle(Resume, self._resume)
        commands.dispatcher.handle(Logs, self._logs)

    async def _start(self, params: Start) -> Affected:
        """It does not wait for its turn, because a running operation may need these members."""
        if self._maintenance.is_strict:
            await self._gate.refresh()
        subjects, nodes = self._commands.subjects(params, params.nodes), self._supervisor.nodes
        coming = {each.name for each in subjects}

        def lacks_quorum() -> bool:
            voters = (node.name for node in nodes if not node.learner)
            present = sum(name in coming or not self._gate.why_down(name) for name in voters)
            return present < nodes.quorum_needed

        async def start_node(name: str) -> bool:
            try:
                if was_down := self._gate.why_down(name) is not None:
                    await self._gate.start(name)
                if params.wait and (was_down or nodes[name].state is State.STARTING):
                    await self._gate.await_service(name, lacks_quorum)
                return was_down
            finally:
                coming.discard(name)

        async def act(subject: Subject) -> bool:
            if isinstance(subject, Part):
                return await self._start_service_of(subject) | await subject.send("start")
            if isinstance(subject, Service):
                return await self._start_service(subject, params)
            return await start_node(subject.name)

        return await self._commands.on_each(params, act, self._start_waves, subjects=subjects)

    async def _start_service(self, service: Service, params: Start) -> bool:
        was_down = not service.live
        for needed in self._services.needed_by(service) if was_down else ():
            if not needed.live:
                await self._start_service(needed, params)
        await self._services.start(service)
        if params.wait:
            await self._services.ready(service)
        return was_down

    async def _start_service_of(self, part: Part) -> bool:
        """Start the service that runs a part, and wait until it is ready; False = it was up."""
        if part.service.state in (State.RUNNING, State.PAUSED):
            return False
        return bool((await self._start(Start(nodes=(part.service.name,))))["done"])

    async def _stop(self, params: Stop) -> Affected:
        deadline = time.monotonic() + params.timeout_ms / 1e3

        async def act(process: Subject) -> bool:
            if isinstance(process, Part):
                return await process.send("stop")
            left_ms = max(0.0, (deadline - time.monotonic()) * 1e3)
            if isinstance(process, Service):
                return await self._services.end(process, left_ms)
            return await self._gate.stop(process.name, left_ms, is_fault=True)

        # Each wave gets a share of the timeout, so that the last waves have time too.
        patience_s = params.timeout_ms / 1e3 / (len(self._services.names) + 1)
        return await self._commands.on_each(params, act, self._stop_waves, patience_s, harmful=True)

    async def _restart(self, params: RestartNodes) -> Affected:
        return await self._maintenance.run("restart", partial(self._restart_now, params))

    async def _restart_now(self, params: RestartNodes) -> Affected:
        self._maintenance.check_restart(params)

        async def act(process: Subject) -> bool:
            if isinstance(process, Part):
                await self._start_service_of(process)
                return await process.send("restart")
            if isinstance(process, Service):
                await self._services.restart(process, params.timeout_ms)
            else:
                await self._gate.restart(process.name, params.timeout_ms, is_fault=True)
            return True

        if not params.rolling:
            return await self._commands.on_each(params, act, self._start_waves, harmful=True)
        rolling = Rolling(self._commands, self._transfers, params, "restarted")
        await rolling.check_returns()

        async def roll(node: Node | Part) -> bool:
            if isinstance(node, Part):
                return await act(node)
            await rolling.prepare(node)
            await rolling.restart(node, params.timeout_ms)
            return True

        return await rolling.run(roll)

    async def _kill(self, params: Kill) -> Affected:
        number = signal_of(params)
        if params.power_loss and self._commands.parts.split(params.nodes)[1]:
            self._disks.check_power_loss()  # parts have no disks
        if params.lose_disk:
            return await self._kill_with_disks(params)

        async def act(process: Subject) -> bool:
            if isinstance(process, Part):
                return await signal_part(process, number, restart_delay_ms(params))
            keeper = self._commands.keeper_of(process)
            if isinstance(process, Node) and number not in HARMLESS:
                await self._gate.check_fault(process.name)
            await process.prepare(number)
            if number is not signal.SIGKILL:
                sent = keeper.kill(process, number, params.restart_after_ms)
                await process.obeyed()
                return sent
            return await self._end_at_once(process, params)

        return await self._kill_each(params, act)

    async def _kill_with_disks(self, params: Kill) -> Affected:
        disks = self._disks.disk_loss()
        disks.check(())

        async def act(process: Subject) -> bool:
            if isinstance(process, Part):
                return await signal_part(process, signal.SIGKILL, None)
            disks.check([process.name])
            if await self._end_at_once(process, params, disks):
                return True
            if process.live:
                raise Conflict(f"{process.name} is starting", hint=again())
            return disks.lose(process.name)

        try:
            answer = await self._kill_each(params, act)
        except ClusterError as error:
            if lost := disks.result():
                error.data = {**error.data, "lost_disks": lost}
            raise
        return {**answer, "lost_disks": lost} if (lost := disks.result()) else answer

    async def _kill_each(self, params: Kill, act: Action) -> Affected:
        if not (params.rolling or params.gap_ms):
            return await self._commands.on_each(params, act, harmful=True)
        rolling = Rolling(self._commands, self._transfers, params, "killed")
        if params.rolling:
            return await rolling.run(partial(self._kill_and_await, rolling, params, act))
        # The nodes stay down, so they are all hit in the end.
        self._commands.check_hit("kill", (e.name for e in rolling.subjects if isinstance(e, Node)))
        return await rolling.run(act)

    async def _kill_and_await(
        self, rolling: Rolling, params: Kill, kill: Action, node: Node | Part
    ) -> bool:
        """One step of a rolling kill. An interruption waits for the node's return, unless the user
        has delayed it."""
        after_ms = params.restart_after_ms or 0
        if isinstance(node, Part):
            if killed := await kill(node):
                await rolling.sleep(after_ms)
                if not (after_ms and caller_has_left()):
                    await node.send("start")  # the service's own timer may be late
            return killed
        await rolling.check(node)
        life = node.starts
        if not await kill(node):
            return False
        until = rolling.until if after_ms else self._supervisor.until
        timeout_ms = START_TIMEOUT_MS + after_ms
        await until(
            lambda: node.starts > life or node.removed,
            timeout_ms,
            f"waiting for {node.name} to restart",
        )
        if node.starts > life:
            await self._supervisor.ready(node)
            await await_catch_up(self._supervisor, node)
        return True

    async def _end_at_once(
        self, process: Process, params: Kill, disks: DiskLoss | None = None
    ) -> bool:
        """Kill a process, with its loss of data and its restart; False = there is none."""
        keeper = self._commands.keeper_of(process)
        child, life, failures = process.child, process.starts, list[ClusterError]()
        request = current_request_id()  # the exit is handled outside of this call

        def lose_data() -> None:
            try:
                if params.power_loss:
                    size, events = self._disks.lose_power(process.name), self._supervisor.events
                    events.append("node.power_lost", process.name, bytes=size, request=request)
                if disks is not None:
                    disks.lose(process.name)
            except ClusterError as error:
                failures.append(error)

        # The supervisor restarts it, even if the client has disconnected.
        if not keeper.kill(process, signal.SIGKILL, restart_delay_ms(params)):
            return False
        if params.power_loss or params.lose_disk:
            process.after_exit = lose_data
        await process.obeyed()
        # Wait for the exit, so that the next command finds no dying process.
        await keeper.until(
            lambda: process.child is not child or process.starts != life,
            # An outside process that was restarted at once may show that only when it serves.
            START_TIMEOUT_MS if process.outside else KILL_TIMEOUT_MS,
            f"waiting for {process.name} to exit",
        )
        for failure in failures:
            raise failure
        return True

    def _start_waves(self, subjects: Sequence[Subject]) -> list[Sequence[Subject]]:
        """All nodes, then one service after the other with all of its replicas, then all parts."""
        names = {subject.name for subject in subjects}
        waves = [
            [each for each in wave if each.name in names] for wave in self._services.in_waves()
        ]
        nodes = [each for each in subjects if isinstance(each, Node)]
        parts = [each for each in subjects if isinstance(each, Part)]
        return [nodes, *waves, parts]

    def _stop_waves(self, subjects: Sequence[Subject]) -> list[Sequence[Subject]]:
        """The waves of `_start_waves` in reverse order."""
        return self._start_waves(subjects)[::-1]

    async def _pause(self, params: Pause) -> Affected:
        async def act(process: Subject) -> bool:
            if isinstance(process, Part):
                return await process.send("pause", params.for_ms)
            await process.prepare(signal.SIGSTOP)
            paused = self._commands.keeper_of(process).pause(process, params.for_ms)
            await process.obeyed()
            return paused

        return await self._commands.on_each(params, act, harmful=True)

    async def _resume(self, params: Resume) -> Affected:
        async def act(process: Subject) -> bool:
            if isinstance(process, Part):
                return process.service.live and await process.send("resume")
            resumed = self._commands.keeper_of(process).resume(process)
            await process.obeyed()
            return resumed

        return await self._commands.on_each(params, act)

    async def _logs(self, params: Logs) -> LogPaths:
        parts = [part.strip() for selector in params.nodes for part in selector.split(",")]
        # A service that was removed has a log too.
        logs = {name: self._services.log(name) for name in parts if self._services.has_log(name)}
        rest = [part for part in parts if part not in logs] if logs else params.nodes
        found = self._commands.select(rest) if rest else []
        paths = {
            each.name: self._services.log(each.name)
            if isinstance(each, Service)
            else self._disks.log_path(each.name)
            for each in found
        }
        if self._supervisor.config.capabilities.follows_members and not any(
            map(_has_lines, paths.values())
        ):
            raise no_logs(list(paths))
        return {"paths": {name: str(path) for name, path in (paths | logs).items()}}


def _has_lines(log: str | Path) -> bool:
    """The log of a connected member has only the output of its commands in a target file."""
    return Path(log).is_file() and Path(log).stat().st_size > 0


async def signal_part(part: Part, number: signal.Signals, restart_after_ms: int | None) -> bool:
    """Give a signal the effect on a part that it has on a process.

    Raises:
        ClusterError: as `check_restart` and `Part.send`.
    """
    check_restart(number, restart_after_ms)
    if number is signal.SIGCONT:
        return await part.send("resume")
    return await part.send("signal" if number in HARMLESS else "kill", restart_after_ms)


def restart_delay_ms(params: Kill) -> int | None:
    """The time after which a killed node starts again; None = it stays down."""
    return (params.restart_after_ms or 0) if params.rolling else params.restart_after_ms


def signal_of(params: Kill) -> signal.Signals:
    """The signal of a `kill` command.

    Raises:
        BadRequest: as `ending_signal`, or the other parameters need SIGKILL.
    """
    number = ending_signal(params.signal)
    if (params.power_loss or params.rolling) and number is not signal.SIGKILL:
        raise BadRequest(
            f"--power-loss and --rolling require SIGKILL, not {number.name}",
            hint="remove --signal",
        )
    if params.lose_disk and number is not signal.SIGKILL:
        raise BadRequest(f"--lose-disk requires SIGKILL, not {number.name}", hint="remove --signal")
    if params.lose_disk and restart_delay_ms(params) is not None:
        raise BadRequest(
            "a node cannot restart without its disk",
            hint="remove --restart-after and --rolling, and replace the node afterwards",
        )
    return number


def ending_signal(name: str) -> signal.Signals:
    """The signal of a `kill` command, named with or without SIG.

    Raises:
        BadRequest: there is none, or it only pauses a process.
    """
    number = SIGNALS.get(name.upper())
    if number is None:
        raise BadRequest(f"unknown signal {name!r}", hint="for example SIGTERM")
    if number in STOPS:
        raise BadRequest(
            f"cannot kill with {number.name}: this signal only pauses a process",
            hint=command("pause", "NODE"),
        )
    return number
