"""The commands that save, check, list and verify snapshots.

They have queues of their own: a backup to a disk that hangs must not delay a recovery.
"""

from __future__ import annotations

from functools import partial

from conclave.cluster.management.commands import Commands, Result
from conclave.cluster.management.data.backup_schedule import BackupSchedule
from conclave.cluster.model.backup import LATEST, check_verified
from conclave.cluster.model.errors import Degraded
from conclave.cluster.operations import jobs
from conclave.cluster.operations.params import (
    CheckSnapshot,
    FlushChanges,
    ListSnapshots,
    SaveSnapshot,
    VerifySnapshots,
)
from conclave.cluster.operations.turns import Turns
from conclave.cluster.operations.worker import Worker


class SnapshotCommands:
    """The commands of one cluster."""

    def __init__(self, commands: Commands, worker: Worker, backups: BackupSchedule) -> None:
        """Register the commands."""
        self._worker = worker
        self._backups = backups
        self._turns = Turns()
        self._lists = Turns()
        commands.register(
            snapshot_save=self._save,
            snapshot_status=self._check,
            snapshot_list=self._list,
            snapshot_verify=self._verify,
            snapshot_flush=self._flush,
        )

    async def _flush(self, params: FlushChanges) -> Result:
        return {"saved": await self._backups.flush(times=params.times)}

    async def _verify(self, params: VerifySnapshots) -> Result:
        await self._backups.flush()
        check_verified(result := await self._backups.verifier.verify(params))
        return result

    async def _save(self, params: SaveSnapshot) -> Result:
        if params.from_backups:
            await self._backups.flush(times=params.at is not None)
        save = partial(self._worker.run, jobs.save_snapshot, params)
        saved = await self._turns.run("snapshot save", save)
        if not saved["quorum"]:
            raise Degraded(
                f"{params.path} was saved without a quorum, so it may lack acknowledged writes",
                hint="conclave health",
                data=dict(saved),
            )
        return saved

    async def _check(self, params: CheckSnapshot) -> Result:
        if params.path == LATEST or params.at is not None:
            await self._backups.flush(times=params.at is not None)
        check = partial(self._worker.run, jobs.check_snapshot, params)
        return await self._turns.run("snapshot status", check)

    async def _list(self, params: ListSnapshots) -> Result:
        """In a queue of its own, because it must not wait for a long save."""
        listing = partial(self._worker.run, jobs.list_backups, params)
        return await self._lists.run("snapshot ls", listing)
