"""Creates the stores of a cluster of conclave's own nodes from a snapshot, for its first start.

A worker process converts the file once, in a scratch directory. One rename commits the stores as
the restore of a saved state (`saved_states`). After an interruption, the next
start therefore either begins again or completes that restore.
"""

from __future__ import annotations

import asyncio
import os
from pathlib import Path

from conclave.cluster.host.ownership import inner_folder
from conclave.cluster.host.refusal import usable
from conclave.cluster.management.data.saved_states import COMMITTED, finish_restore
from conclave.cluster.operations import worker
from conclave.cluster.operations.stores.scratch import Scratch
from conclave.cluster.operations.turns import Turns
from conclave.cluster.process.forker import Fork
from conclave.cluster.resources.served_nodes import read_served
from conclave.cluster.settings.config import ClusterConfig, ClusterPaths
from conclave.progress import report
from conclave.store.directory import DataDirectory, sync_path


class Seeding:
    """The first stores of one cluster."""

    def __init__(
        self, config: ClusterConfig, paths: ClusterPaths, turns: Turns, fork: Fork
    ) -> None:
        self._paths = paths
        self._turns = turns
        self._fork = fork
        self._names = config.names
        self.is_due = bool(config.seed_path) and config.engine != "etcd" and self._is_new()

    async def complete(self) -> None:
        """Create the stores if they are due, or wait for the caller that does.

        Raises:
            ClusterError: the snapshot cannot be used, or the stores cannot be written.
        """
        if self.is_due:
            await self._turns.run("up", self._seed)

    def _is_new(self) -> bool:
        """Whether no node has run. Data that was lost must not become the snapshot's again."""
        stores = map(self._paths.database, self._names)
        return not read_served(self._paths.started) and not any(
            os.path.lexists(path) for db in stores for path in (db, DataDirectory(db).mark_path)
        )

    async def _seed(self) -> None:
        if not self.is_due:
            return
        try:
            with usable(self._paths.data), Scratch(self._paths) as scratch:
                report("reading the snapshot", 0)
                await worker.seed(self._fork, self._paths, scratch.path)
                await asyncio.to_thread(self._commit, scratch.path)
        finally:
            self.is_due = False  # after a failure, a node that is started reads the file itself

    def _commit(self, scratch: Path) -> None:
        paths = self._paths
        folders = [paths.folder(each.name) for each in scratch.iterdir()]
        for folder in folders:
            inner_folder(folder)
        sync_path(paths.data)
        os.rename(scratch, paths.saved / COMMITTED)
        sync_path(paths.saved)
        finish_restore(paths)
        for folder in (*folders, paths.saved):
            sync_path(folder)
