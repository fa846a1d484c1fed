"""The command `diagnose`."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import TYPE_CHECKING, Final

from conclave.cluster.management.commands import Commands, Result
from conclave.cluster.management.params import Diagnose
from conclave.cluster.model.document import StatusDocument
from conclave.cluster.model.errors import BadRequest, Conflict
from conclave.cluster.settings.config import ClusterPaths

if TYPE_CHECKING:
    from conclave.cluster.measurement.access import Access

FOR_MS: Final = 10_000
AT_ONCE_MAX: Final = 4
"""Each diagnosis sends its own probes to the members, or reads all records."""


class DiagnosisCommands:
    """Registers the command. Its modules load at the first call."""

    def __init__(
        self,
        commands: Commands,
        paths: ClusterPaths,
        status: Callable[[], StatusDocument],
        access: Callable[[], Access],
    ) -> None:
        self._supervisor = commands.supervisor
        self._paths = paths
        self._status = status
        self._access = access
        self._running = 0
        commands.register(diagnose=self._diagnose)

    async def _diagnose(self, params: Diagnose) -> Result:
        if params.for_ms is not None and params.since_ms is not None:
            raise BadRequest("diagnose: give either for_ms or since_ms, not both")
        if self._running >= AT_ONCE_MAX:
            raise Conflict(
                f"{AT_ONCE_MAX} diagnoses of this cluster are already running",
                hint="try again when one has ended",
            )
        self._running += 1
        try:
            if params.since_ms is not None:
                return await self._recorded(params.since_ms / 1e3)
            return await self._live((params.for_ms or FOR_MS) / 1e3)
        finally:
            self._running -= 1

    async def _live(self, seconds: float) -> Result:
        from conclave.cluster.measurement.live import diagnose_live

        settings = self._status()["settings"]
        return await diagnose_live(self._supervisor, self._access(), seconds, settings)

    async def _recorded(self, since_s: float) -> Result:
        from conclave.cluster.measurement.incidents import recorded_diagnosis

        name = self._supervisor.config.name
        document = await asyncio.to_thread(recorded_diagnosis, self._paths, name, since_s)
        status = self._status()
        document["settings"] = status["settings"]
        document["members"] = [
            {"name": node["name"], "role": node["role"], "version": ""} for node in status["nodes"]
        ]
        return document
