"""The commands that list and disarm alarms."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Final

from conclave.cluster.members.commands import Commands
from conclave.cluster.methods.data import Alarms, Disarm, ListAlarms
from conclave.cluster.model.document import StatusDocument
from conclave.cluster.model.errors import WaitTimeout
from conclave.cluster.operations.turns import Turns
from conclave.cluster.operations.worker import Worker
from conclave.cluster.stores import jobs

REPORT_MS: Final = 2_000
"""The longest wait until the nodes report that their alarms are gone."""


class AlarmCommands:
    """The commands of one cluster."""

    def __init__(
        self, commands: Commands, worker: Worker, status: Callable[[], StatusDocument]
    ) -> None:
        """Register the commands."""
        self._supervisor = commands.supervisor
        self._worker = worker
        self._status = status
        self._turns = Turns()
        commands.dispatcher.handle(ListAlarms, self._list)
        commands.dispatcher.handle(Disarm, self._disarm)

    async def _list(self, _: ListAlarms) -> Alarms:
        active = partial(self._worker.run, jobs.list_alarms)
        return {"alarms": await self._turns.run("alarm list", active)}

    async def _disarm(self, params: Disarm) -> Alarms:
        disarm = partial(self._worker.run, jobs.disarm_alarms, params)
        alarms = await self._turns.run("alarm disarm", disarm)
        with suppress(WaitTimeout):
            await self._supervisor.until(self._no_node_has_alarm, REPORT_MS, "alarms")
        return {"alarms": alarms}

    def _no_node_has_alarm(self) -> bool:
        nodes = self._status()["nodes"]
        return not any(node["state"] == "running" and "alarm" in node["faults"] for node in nodes)
