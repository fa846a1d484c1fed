"""The command `diagnose`, and the supervisor's own diagnosis.

The modules that do the work load after the start.
"""

from __future__ import annotations

import asyncio
import time
import traceback
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from functools import cached_property
from typing import TYPE_CHECKING, Final

from conclave.cluster.members.commands import Commands
from conclave.cluster.methods.cluster import Diagnose
from conclave.cluster.model.diagnosis import Cause, DiagnosisDocument
from conclave.cluster.model.document import HealthDocument, Reign, StatusDocument
from conclave.cluster.model.errors import BadRequest, Conflict
from conclave.cluster.settings.config import ClusterPaths
from conclave.cluster.supervisor.health import of_members

if TYPE_CHECKING:
    from conclave.cluster.engine.comparer import Comparer
    from conclave.cluster.measurement.access import Access
    from conclave.cluster.measurement.records.recorder import Recorder
    from conclave.cluster.repair.plan.situation import SlowLeader

FOR_MS: Final = 10_000
AT_ONCE_MAX: Final = 4
"""Each diagnosis sends its own probes to the members, or reads all records."""


class DiagnosisCommands:
    """Registers the command, and adds causes to the responses of others."""

    def __init__(
        self,
        commands: Commands,
        paths: ClusterPaths,
        status: Callable[[], StatusDocument],
        access: Callable[[], Access],
        comparer: Comparer | None,
    ) -> None:
        self._comparer = comparer
        self._supervisor = commands.supervisor
        self._paths = paths
        self._status = status
        self._access = access
        self._running = 0
        self._is_recording = False
        commands.dispatcher.handle(Diagnose, self._diagnose)

    @cached_property
    def _recorder(self) -> Recorder:
        from conclave.cluster.measurement.records.recorder import Recorder

        recorder, self._is_recording = Recorder(self._supervisor, self._paths), True
        return recorder

    def record(self, health: HealthDocument, late_s: float) -> None:
        """As `Recorder.tick`."""
        with _only_logged():
            self._recorder.tick(health, late_s)

    def flush(self) -> None:
        """As `Recorder.flush`. A cluster in its first second has nothing to write."""
        if self._is_recording:
            with _only_logged():
                self._recorder.flush()

    def causes(self, health: HealthDocument) -> list[Cause]:
        """`StatusDocument.causes`."""
        causes: list[Cause] = []
        if self._is_recording:
            with _only_logged():
                causes += self._recorder.causes(health)
        return causes

    def late_leader(self) -> SlowLeader | None:
        """As `Recorder.late_leader`."""
        return self._recorder.late_leader() if self._is_recording else None

    def explained(self, health: HealthDocument) -> HealthDocument:
        """Add `HealthDocument.causes`."""
        with _only_logged():
            if of_members(health) and (causes := self._recorder.explain(health)):
                health["causes"] = causes
        return health

    def with_causes(self, reigns: list[Reign]) -> list[Reign]:
        """Add `Reign.cause`."""
        from conclave.cluster.measurement.records.incidents import with_causes

        with _only_logged():
            self._recorder.flush()
        return with_causes(reigns, self._paths, self._supervisor.config.name, is_running=True)

    def note_transfer(self) -> None:
        """Record that the latest election was a transfer, and so needs no cause."""
        with _only_logged():
            self._recorder.timeline.take_transfer(time.time())

    async def _diagnose(self, params: Diagnose) -> DiagnosisDocument:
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
            return await self.live((params.for_ms or FOR_MS) / 1e3)
        finally:
            self._running -= 1

    async def live(self, seconds: float) -> DiagnosisDocument:
        """Probe the members for some seconds."""
        from conclave.cluster.measurement.live import diagnose_live

        await self._supervisor.health.measure_disks()
        settings = self._status()["settings"]
        return await diagnose_live(
            self._supervisor, self._access(), seconds, settings, self._comparer
        )

    async def _recorded(self, since_s: float) -> DiagnosisDocument:
        from conclave.cluster.measurement.observed import ObservedMembers
        from conclave.cluster.measurement.records.incidents import recorded_diagnosis

        self._recorder.flush()
        name = self._supervisor.config.name
        document = await asyncio.to_thread(
            recorded_diagnosis,
            self._paths,
            name,
            since_s,
            is_running=True,
            now=self._supervisor.health.situation(),
            idle=self._recorder.idle_members(time.time() - since_s),
        )
        members = ObservedMembers(self._supervisor, self._access())
        with closing(members):
            await members.read_metrics()
        document["members"] = members.documents()
        document["settings"] = members.settings(self._status()["settings"])
        return document


@contextmanager
def _only_logged() -> Iterator[None]:
    """The records change no state, so an error in them must not end the cluster or a command."""
    try:
        yield
    except Exception:
        traceback.print_exc()
