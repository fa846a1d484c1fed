"""The commands that save, check, list and verify snapshots.

They have queues of their own: a backup to a disk that hangs must not delay a recovery.
"""

from __future__ import annotations

from functools import partial

from conclave.cluster.backups import jobs
from conclave.cluster.backups.schedule.schedule import BackupSchedule
from conclave.cluster.members.commands import Commands
from conclave.cluster.methods.data import (
    CheckSnapshot,
    FlushChanges,
    ListSnapshots,
    RenewCredentials,
    Renewed,
    SaveSnapshot,
    VerifySnapshots,
)
from conclave.cluster.model.backup import (
    LATEST,
    SavedSnapshot,
    SnapshotList,
    SnapshotStatus,
    Verification,
    check_quorum,
    check_verified,
)
from conclave.cluster.model.errors import BadRequest
from conclave.cluster.operations.turns import Turns
from conclave.cluster.operations.worker import Worker
from conclave.cluster.process import backup_credentials
from conclave.cluster.settings.bucket_variables import renewed, variables_for


class SnapshotCommands:
    """The commands of one cluster."""

    def __init__(self, commands: Commands, worker: Worker, backups: BackupSchedule) -> None:
        """Register the commands."""
        self._supervisor = commands.supervisor
        self._worker = worker
        self._backups = backups
        self._turns = Turns()
        self._lists = Turns()
        commands.dispatcher.handle(SaveSnapshot, self._save)
        commands.dispatcher.handle(CheckSnapshot, self._check)
        commands.dispatcher.handle(ListSnapshots, self._list)
        commands.dispatcher.handle(VerifySnapshots, self._verify)
        commands.dispatcher.handle(FlushChanges, backups.handle_flush)
        commands.dispatcher.handle(RenewCredentials, self._renew)

    async def _renew(self, params: RenewCredentials) -> Renewed:
        location, given = params.location, variables_for(params.location, params.variables)
        if any("=" in name or "\0" in name + value for name, value in given.items()):
            raise BadRequest("variables must be valid in an environment")
        if location != self._supervisor.config.backup_to:
            backup_credentials.expect(location, given)
            return {"changed": False}
        held = backup_credentials.variables_of(location)
        if not given or (wanted := renewed(held, given)) == renewed(held, {}):
            return {"changed": False}
        await self._worker.run(jobs.try_variables, location, wanted)
        backup_credentials.hold(wanted)
        self._backups.retry_now()
        return {"changed": True}

    async def _verify(self, params: VerifySnapshots) -> Verification:
        await self._backups.flush()
        check_verified(result := await self._backups.verifier.verify(params))
        return result

    async def _save(self, params: SaveSnapshot) -> SavedSnapshot:
        if params.from_backups:
            await self._backups.flush(times=params.at is not None)
        save = partial(self._worker.run, jobs.save_snapshot, params)
        check_quorum(saved := await self._turns.run("snapshot save", save))
        return saved

    async def _check(self, params: CheckSnapshot) -> SnapshotStatus:
        if params.path == LATEST or params.at is not None:
            await self._backups.flush(times=params.at is not None)
        check = partial(self._worker.run, jobs.check_snapshot, params)
        return await self._turns.run("snapshot status", check)

    async def _list(self, params: ListSnapshots) -> SnapshotList:
        """In a queue of its own, because it must not wait for a long save."""
        listing = partial(self._worker.run, jobs.list_backups, params)
        return await self._lists.run("snapshot ls", listing)
