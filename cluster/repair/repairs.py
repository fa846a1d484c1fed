"""Registers the repair commands, and runs `--auto-repair`. The modules that do the work load at
their first use, because most clusters are never repaired."""

from __future__ import annotations

import asyncio
import os
from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import cached_property
from typing import TYPE_CHECKING, Final

from conclave.cluster.backups.schedule.schedule import BackupSchedule
from conclave.cluster.client.etcd_access import serving_endpoints
from conclave.cluster.client.permission import LOCK_KEY
from conclave.cluster.directories.known_clusters import holder
from conclave.cluster.host.reports import DRILLS, LOCK
from conclave.cluster.management.diagnosis_commands import DiagnosisCommands
from conclave.cluster.members.commands import Commands
from conclave.cluster.methods.cluster import PauseRepairs, Repair, ResumeRepairs
from conclave.cluster.model.document import Event, HealthWarning
from conclave.cluster.model.errors import ClusterError, Conflict
from conclave.cluster.model.hints import command
from conclave.cluster.model.repair import AutoRepairDocument, RepairDocument
from conclave.cluster.model.summary import SummaryAnswer
from conclave.cluster.operations.access import Access as JobAccess
from conclave.cluster.operations.turns import Turns
from conclave.cluster.repair.stops import Stops
from conclave.cluster.settings.config import ClusterPaths

if TYPE_CHECKING:
    from conclave.cluster.engine.comparer import Comparer
    from conclave.cluster.measurement.access import Access
    from conclave.cluster.repair.performer import Performer
    from conclave.cluster.repair.survey import Survey
    from conclave.cluster.repair.unattended import Unattended

SETTING_POLL_S: Final = 1.0
PRUNE_S: Final = 3_600.0


class Repairs:
    """The repairs of one cluster."""

    def __init__(
        self,
        commands: Commands,
        paths: ClusterPaths,
        turns: Turns,
        diagnosis: DiagnosisCommands,
        backups: BackupSchedule,
        comparer: Comparer | None,
        access: Callable[[], Access],
        job_access: Callable[[], JobAccess],
    ) -> None:
        self._commands = commands
        self._supervisor = commands.supervisor
        self._paths = paths
        self._turns = turns
        self._diagnosis = diagnosis
        self._backups = backups
        self._comparer = comparer
        self._access = access
        self._job_access = job_access
        self._stops = Stops(self._supervisor.events)
        commands.dispatcher.handle(Repair, self._repair)
        commands.dispatcher.handle(PauseRepairs, self._pause)
        commands.dispatcher.handle(ResumeRepairs, self._resume)

    async def run(self) -> None:
        """The work in the background, until cancelled."""
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(self._follow_setting())
            tasks.create_task(self._prune_snapshots())

    async def _prune_snapshots(self) -> None:
        while True:
            await asyncio.sleep(PRUNE_S)
            if os.path.isdir(self._paths.snapshots):
                from conclave.cluster.backups.schedule.before_compaction import prune

                await asyncio.to_thread(prune, self._paths.snapshots)

    async def _follow_setting(self) -> None:
        """`up --rolling` can change it."""
        while True:
            if self._supervisor.config.auto_repair:
                await self._unattended.run()
            await asyncio.sleep(SETTING_POLL_S)

    def warnings(self) -> list[HealthWarning]:
        return self._unattended.warnings() if self._supervisor.config.auto_repair else []

    def answer(self, events: Sequence[Event]) -> SummaryAnswer:
        """The repairs in sentences, with those of these events."""
        from conclave.cluster.summary.repairs import repairs_answer

        automatic = self._unattended.state() if self._supervisor.config.auto_repair else None
        return repairs_answer(automatic, self._performer.running, events)

    def note_transfer(self) -> None:
        if self._supervisor.config.auto_repair:
            self._unattended.note_transfer()

    async def _repair(self, params: Repair) -> RepairDocument:
        from conclave.cluster.repair.commands import repair

        return await repair(self._commands, self._survey, self._performer, params)

    async def _pause(self, params: PauseRepairs) -> AutoRepairDocument:
        self._check_automatic()
        return await self._unattended.pause(params.for_ms)

    async def _resume(self, _: ResumeRepairs) -> AutoRepairDocument:
        self._check_automatic()
        return self._unattended.resume()

    def _check_automatic(self) -> None:
        config = self._supervisor.config
        if config.auto_repair:
            return
        if config.capabilities.runs_members:
            hint = command("up", rolling=True, auto_repair=True)
        else:
            hint = command("connect", allow_maintenance=True, auto_repair=True)
        raise Conflict(f"cluster {config.name!r} has no automatic repairs", hint=hint)

    @cached_property
    def _survey(self) -> Survey:
        from conclave.cluster.repair.survey import Survey

        return Survey(
            self._supervisor,
            self._commands.engine,
            self._commands.gate,
            self._diagnosis,
            self._comparer,
            self._access,
        )

    @cached_property
    def _performer(self) -> Performer:
        from conclave.cluster.repair.performer import Performer

        return Performer(self._commands, self._backups, self._stops, self._turns)

    @cached_property
    def _unattended(self) -> Unattended:
        from conclave.cluster.repair.unattended import Unattended

        return Unattended(
            self._supervisor,
            self._survey,
            self._performer,
            self._paths,
            self._backups,
            self._has_drill,
        )

    async def _has_drill(self) -> bool:
        """A drill locks a file of its cluster. With a target file, it locks a key instead."""
        if holder(self._paths.data / DRILLS / LOCK):
            return True
        await self._commands.engine.await_login("token")
        return await asyncio.to_thread(_has_lock_key, self._job_access())


def _has_lock_key(access: JobAccess) -> bool:
    """The read is serializable, because the drill may have broken the quorum."""
    from conclave.node.client.etcd_client import ClientError
    from conclave.node.proto import rpc

    request = rpc.RangeRequest(key=LOCK_KEY, serializable=True)
    with (
        suppress(ClientError, ClusterError),
        access.as_owner(serving_endpoints(access.running)) as client,
    ):
        return any(each.lease for each in client.range(request).kvs)
    return False
