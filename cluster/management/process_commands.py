"""The commands for processes: start, stop, restart, kill, pause, resume and logs.

They mean the same for nodes and for services (programs of the user), and one command takes both:
`conclave kill lockd leader`. Services need the nodes, so they are started after them, and stopped
before. A *wave* is a group of processes on which a command acts at the same time.
"""

from __future__ import annotations

import asyncio
import signal
import time
from collections.abc import Sequence
from typing import Protocol

from conclave.cluster.management.commands import Commands, Result, one_by_one
from conclave.cluster.management.params import (
    Kill,
    OnNodes,
    Pause,
    RestartNodes,
    Start,
    Stop,
)
from conclave.cluster.management.rolling import Rolling
from conclave.cluster.model.errors import BadRequest, ClusterError
from conclave.cluster.process.process import KILL_TIMEOUT_MS, START_TIMEOUT_MS, Process, Waves
from conclave.cluster.services.service import Service
from conclave.cluster.supervisor.table import Node

STOPS = frozenset({signal.SIGSTOP, signal.SIGTSTP, signal.SIGTTIN, signal.SIGTTOU})
SIGNALS = {name: number for number in signal.Signals for name in (number.name, number.name[3:])}


class NodeDisks(Protocol):
    """The files of the nodes. `daemon.Daemon` implements it."""

    def log_path(self, node: str) -> str:
        """The log file of a node."""

    def check_power_loss(self) -> None:
        """Check that `lose_power` is possible, before any node is killed for it.

        Raises:
            BadRequest: it is not.
        """

    def lose_power(self, node: str) -> int:
        """Remove unsynced writes from the disk of a killed node; returns their size in bytes.

        Raises:
            ClusterError: failed; the disk is unchanged.
        """


class ProcessCommands:
    """Registers the commands."""

    def __init__(self, commands: Commands, disks: NodeDisks) -> None:
        self._commands = commands
        self._supervisor = commands.supervisor
        self._services = commands.services
        self._disks = disks
        commands.register(
            start=self._start,
            stop=self._stop,
            restart=self._restart,
            kill=self._kill,
            pause=self._pause,
            resume=self._resume,
            logs=self._logs,
        )

    async def _start(self, params: Start) -> Result:
        async def act(process: Process) -> bool:
            keeper, was_down = self._commands.keeper_of(process), not process.live
            if was_down and isinstance(process, Service):
                for needed in self._services.needed_by(process):
                    if not needed.live:
                        await act(needed)
            await keeper.start(process)
            if params.wait:
                await keeper.ready(process)
            return was_down

        return await self._commands.on_each(params, act, self._start_waves)

    async def _stop(self, params: Stop) -> Result:
        deadline = time.monotonic() + params.timeout_ms / 1e3

        async def act(process: Process) -> bool:
            left_ms = max(0.0, (deadline - time.monotonic()) * 1e3)
            return await self._commands.keeper_of(process).end(process, left_ms)

        # Each wave gets a share of the timeout, so that the last waves have time too.
        patience_s = params.timeout_ms / 1e3 / (len(self._services.names) + 1)
        return await self._commands.on_each(params, act, self._stop_waves, patience_s, harmful=True)

    async def _restart(self, params: RestartNodes) -> Result:
        nodes = self._supervisor.nodes
        rolling = Rolling(self._commands, "restarted", force=params.force)

        async def act(process: Process) -> bool:
            await self._commands.keeper_of(process).restart(process, params.timeout_ms)
            return True

        async def roll(node: Node) -> bool:
            await rolling.check(node)
            await rolling.hand_over(node)
            was_down = not node.live
            await act(node)
            more_needed = was_down and nodes.voters_up < nodes.quorum_needed
            if not more_needed:
                await rolling.caught_up(node)
            return True

        if params.rolling:
            each = rolling.in_turn(roll)
            return await self._commands.on_each(params, each, one_by_one, harmful=True)
        return await self._commands.on_each(params, act, self._start_waves, harmful=True)

    async def _kill(self, params: Kill) -> Result:
        number = signal_of(params)
        if params.power_loss:
            self._disks.check_power_loss()

        async def act(process: Process) -> bool:
            keeper = self._commands.keeper_of(process)
            await process.prepare(number)
            if number is not signal.SIGKILL:
                sent = keeper.kill(process, number, params.restart_after_ms)
                await process.obeyed()
                return sent
            return await self._end_at_once(process, params)

        rolling = Rolling(self._commands, "killed", force=params.force)

        async def roll(node: Node) -> bool:
            await rolling.check(node)
            life = node.starts
            if not await act(node):
                return False
            await self._supervisor.until(
                lambda: node.starts > life,
                START_TIMEOUT_MS + (params.restart_after_ms or 0),
                f"restart of {node.name}",
            )
            await self._supervisor.ready(node)
            await rolling.caught_up(node)
            await asyncio.sleep(params.gap_ms / 1e3)
            return True

        if params.rolling:
            each = rolling.in_turn(roll)
            return await self._commands.on_each(params, each, one_by_one, harmful=True)
        return await self._commands.on_each(params, act, harmful=True)

    async def _end_at_once(self, process: Process, params: Kill) -> bool:
        """Kill a process, with its power loss and restart; False = there is none."""
        keeper = self._commands.keeper_of(process)
        child, life, failures = process.child, process.starts, list[ClusterError]()

        def lose_power() -> None:
            try:
                lost_bytes = self._disks.lose_power(process.name)
            except ClusterError as error:
                failures.append(error)
            else:
                self._supervisor.events.append("node.power_lost", process.name, bytes=lost_bytes)

        # The supervisor restarts it, even if the client has disconnected.
        after_ms = params.restart_after_ms
        if params.rolling and after_ms is None:
            after_ms = 0
        if not keeper.kill(process, signal.SIGKILL, after_ms):
            return False
        if params.power_loss:
            process.after_exit = lose_power
        await process.obeyed()
        # Wait for the exit, so that the next command finds no dying process.
        await keeper.until(
            lambda: process.child is not child or process.starts != life,
            # An outside process that was restarted at once may show that only when it serves.
            START_TIMEOUT_MS if process.outside else KILL_TIMEOUT_MS,
            f"end of {process.name}",
        )
        for failure in failures:
            raise failure
        return True

    def _start_waves(self, processes: Sequence[Process]) -> Waves[Process]:
        """All nodes, then one service after the other, each with all of its replicas."""
        names = {process.name for process in processes}
        waves: Waves[Process] = [
            [each for each in wave if each.name in names] for wave in self._services.in_waves()
        ]
        nodes: list[Process] = [each for each in processes if isinstance(each, Node)]
        return [nodes, *filter(None, waves)]

    def _stop_waves(self, processes: Sequence[Process]) -> Waves[Process]:
        """The waves of `_start_waves` in reverse order."""
        return self._start_waves(processes)[::-1]

    async def _pause(self, params: Pause) -> Result:
        async def act(process: Process) -> bool:
            await process.prepare(signal.SIGSTOP)
            paused = self._commands.keeper_of(process).pause(process, params.for_ms)
            await process.obeyed()
            return paused

        return await self._commands.on_each(params, act, harmful=True)

    async def _resume(self, params: OnNodes) -> Result:
        async def act(process: Process) -> bool:
            resumed = self._commands.keeper_of(process).resume(process)
            await process.obeyed()
            return resumed

        return await self._commands.on_each(params, act)

    async def _logs(self, params: OnNodes) -> Result:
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
        return {"paths": {name: str(path) for name, path in (paths | logs).items()}}


def signal_of(params: Kill) -> signal.Signals:
    """The signal of a `kill` command.

    Raises:
        BadRequest: as `ending_signal`, or the other parameters need SIGKILL.
    """
    number = ending_signal(params.signal)
    if (params.power_loss or params.rolling) and number is not signal.SIGKILL:
        raise BadRequest(
            f"--power-loss and --rolling need SIGKILL, not {number.name}",
            hint="leave out --signal",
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
        raise BadRequest(f"{number.name} only pauses a process", hint="conclave pause")
    return number
