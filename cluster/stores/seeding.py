"""Creates the stores of a cluster from the snapshot of `--from-snapshot`, for its first start.

It is a `replacement` without old stores. After an interruption, the next start either begins again
or completes it.
"""

from __future__ import annotations

import os

from conclave.cluster.host.event import EventLog
from conclave.cluster.host.refusal import usable
from conclave.cluster.operations.worker import Worker
from conclave.cluster.resources.scratch import Scratch
from conclave.cluster.resources.served_nodes import read_served
from conclave.cluster.settings.config import ClusterConfig
from conclave.cluster.stores import jobs
from conclave.cluster.stores.replacement import Replacement
from conclave.progress import report
from conclave.store.directory import DataDirectory


class Seeding:
    """The first stores of one cluster."""

    def __init__(
        self, config: ClusterConfig, replacement: Replacement, worker: Worker, events: EventLog
    ) -> None:
        self._events = events
        self._replacement = replacement
        self._worker = worker
        self._names = config.names if config.seed_path else ()

    @property
    def is_due(self) -> bool:
        """Whether no node has had a store. Data that was lost must not become the snapshot's."""
        paths = self._replacement.paths
        stores = map(paths.database, self._names)
        files = (path for db in stores for path in (db, DataDirectory(db).mark_path))
        if self._names and (read_served(paths.started) or any(map(os.path.lexists, files))):
            self._names = ()
        return bool(self._names)

    async def complete(self) -> None:
        """Create the stores if they are due, or wait for the caller that does. No node starts
        without them, because a real etcd would begin with an empty store.

        Raises:
            ClusterError: the snapshot cannot be used, or the stores cannot be written.
        """
        if self.is_due:
            await self._replacement.alone("up", self._seed)

    async def _seed(self) -> None:
        replacement = self._replacement
        if not self.is_due:
            return
        with usable(replacement.paths.data):
            if replacement.intent is None:
                with Scratch(replacement.paths) as scratch:
                    report("reading the snapshot", 0)
                    seeded = await self._worker.run(jobs.build_first_stores, scratch.path)
                    replacement.commit(scratch.path)
                if backup := seeded["backup"]:
                    warning = "\n".join(seeded["warnings"])
                    self._events.append("backup.loaded", backup=backup, warning=warning)
            await replacement.install_first()
