"""The commands that save, check and list snapshots, compact the history, and handle alarms.

Each calls the function that the command line calls. Those that read or write much run one at a
time, in a queue of their own: a backup to a disk that hangs must not delay a recovery.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from functools import partial
from typing import cast

from conclave.cluster.client.patience import IDLE_MS
from conclave.cluster.management import params as api
from conclave.cluster.management.commands import Commands, Result
from conclave.cluster.management.members.requests import Requests
from conclave.cluster.model.document import StatusDocument
from conclave.cluster.model.errors import Degraded
from conclave.cluster.operations.turns import Turns
from conclave.cluster.operations.worker import Worker


class MaintenanceCommands:
    """The commands of one cluster."""

    def __init__(
        self,
        commands: Commands,
        requests: Requests,
        worker: Worker,
        status: Callable[[], StatusDocument],
        token: Callable[[], str],
    ) -> None:
        """Register the commands."""
        self._requests = requests
        self._worker = worker
        self._status = status
        self._token = token
        self._turns = Turns()
        self._lists = Turns()
        commands.register(
            snapshot_save=self._save,
            snapshot_status=self._check,
            snapshot_list=self._list,
            compact=self._compact,
            alarm_list=self._list_alarms,
            alarm_disarm=self._disarm,
        )

    async def _save(self, params: api.SaveSnapshot) -> Result:
        order = {"path": params.path, "compress": params.compress, "login": self._requests.login}
        save = partial(self._worker.run, "save", **order)
        saved = cast("Result", await self._turns.run("snapshot save", save))
        if not saved["quorum"]:
            raise Degraded(
                f"{params.path} was saved without a quorum, so it may lack acknowledged writes",
                hint="conclave health",
                data=dict(saved),
            )
        return saved

    async def _check(self, params: api.CheckSnapshot) -> Result:
        check = partial(self._worker.run, "status", path=params.path)
        return cast("Result", await self._turns.run("snapshot status", check))

    async def _list(self, params: api.ListSnapshots) -> Result:
        """In a queue of its own, because it must not wait for a long save."""
        listing = partial(self._worker.run, "list", directory=params.directory)
        return cast("Result", await self._lists.run("snapshot ls", listing))

    async def _compact(self, params: api.Compact) -> Result:
        def compact(status: StatusDocument) -> int:
            from conclave.cluster.client import contents  # loads the messages of etcd's API

            return contents.compact(
                status,
                self._token(),
                params.revision,
                timeout_s=None if params.timeout_ms is None else params.timeout_ms / 1e3,
                idle_s=IDLE_MS["compact"] / 1e3,
                login=self._requests.login,
            )

        work = self._turns.run("compact", lambda: asyncio.to_thread(compact, self._status()))
        return {"revision": await work}

    async def _list_alarms(self, _: api.Params) -> Result:
        def active(status: StatusDocument) -> object:
            from conclave.cluster.client import alarms

            return alarms.active(status, self._token(), self._requests.login)

        return {"alarms": await asyncio.to_thread(active, self._status())}

    async def _disarm(self, params: api.Disarm) -> Result:
        loop = asyncio.get_running_loop()

        async def status() -> StatusDocument:
            return self._status()

        def status_in_thread() -> StatusDocument:
            return asyncio.run_coroutine_threadsafe(status(), loop).result()

        def disarm() -> object:
            from conclave.cluster.client import alarms

            login = self._requests.login
            return alarms.disarm(status_in_thread, self._token(), login, force=params.force)

        return {"alarms": await asyncio.to_thread(disarm)}
