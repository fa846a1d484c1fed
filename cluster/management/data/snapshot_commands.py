"""The commands that save, check and list snapshots.

They have queues of their own: a backup to a disk that hangs must not delay a recovery.
"""

from __future__ import annotations

from functools import partial
from pathlib import Path

from conclave.cluster.management.commands import Commands, Result
from conclave.cluster.model.errors import Degraded
from conclave.cluster.operations import jobs
from conclave.cluster.operations.params import CheckSnapshot, ListSnapshots, SaveSnapshot
from conclave.cluster.operations.turns import Turns
from conclave.cluster.operations.worker import Worker


class SnapshotCommands:
    """The commands of one cluster."""

    def __init__(self, commands: Commands, worker: Worker) -> None:
        """Register the commands."""
        self._worker = worker
        self._turns = Turns()
        self._lists = Turns()
        commands.register(
            snapshot_save=self._save, snapshot_status=self._check, snapshot_list=self._list
        )

    async def _save(self, params: SaveSnapshot) -> Result:
        path, compress = Path(params.path), params.compress
        save = partial(self._worker.run, jobs.save_snapshot, path, compress=compress)
        saved = await self._turns.run("snapshot save", save)
        if not saved["quorum"]:
            raise Degraded(
                f"{params.path} was saved without a quorum, so it may lack acknowledged writes",
                hint="conclave health",
                data=dict(saved),
            )
        return saved

    async def _check(self, params: CheckSnapshot) -> Result:
        check = partial(self._worker.run, jobs.check_snapshot, Path(params.path))
        return await self._turns.run("snapshot status", check)

    async def _list(self, params: ListSnapshots) -> Result:
        """In a queue of its own, because it must not wait for a long save."""
        listing = partial(self._worker.run, jobs.list_backups, params)
        return await self._lists.run("snapshot ls", listing)
