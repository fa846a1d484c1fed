"""The *parts* of services, as subjects of the usual commands.

A service is a program of the user, and a part is something that it runs itself: `fake-2` is a
simulated Kubernetes node of the service `fake-nodes`. A service names its parts by the pattern
`parts` of its settings, and takes requests for them:

    POST http://127.0.0.1:PORT/VERB/NAME?undo_ms=N

VERB is start, stop, restart, kill, pause, resume, partition, heal, or signal for a signal without
effect. NAME may be `all`. The service undoes the request after N ms, unless N is 0. `heal` with
`only=partition` leaves a pause. The response is 200 if something has changed, 204 if there was
nothing to do, and 404 if there is no such part. A service that starts again has no broken parts.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from fnmatch import fnmatchcase
from typing import Final, Literal
from urllib.parse import quote

from conclave.cluster.faults.active import ActiveFault, ActiveFaults
from conclave.cluster.faults.fault import UNNUMBERED, PartFault
from conclave.cluster.model.document import Event, FaultDocument
from conclave.cluster.model.errors import ClusterError, NoSuchNode, PartlyDone
from conclave.cluster.model.hints import command
from conclave.cluster.model.state import State
from conclave.cluster.services.service import Service
from conclave.cluster.services.services import Services

Verb = Literal["start", "stop", "restart", "kill", "signal", "pause", "resume", "partition", "heal"]
DONE: Final = 200
UNCHANGED: Final = 204
RESPONSE_S: Final = 10.0
PEER: Final = "apiserver"
"""The other end of a part's link, in the target of its fault."""
CUT_EVENTS: Final = frozenset({"fault.cleared", "fault.expired", "service.resumed"})
ENDS: Final = frozenset({"service.exited", "service.removed"})


@dataclass(frozen=True, slots=True)
class Part:
    """One part of a service."""

    name: str
    service: Service

    @property
    def is_all(self) -> bool:
        """Whether the name is the service's pattern, which stands for all of its parts."""
        return self.name == self.service.settings.parts

    async def send(self, verb: Verb, undo_ms: int | None = None, *, query: str = "") -> bool:
        """Send a request to the service; returns whether it has changed something.

        Raises:
            NoSuchNode: the service has no such part.
            PartlyDone: the service does not respond.
        """
        from conclave.transport.http1_client import fetch  # most clusters have no parts

        service, undo_ms = self.service, 0 if undo_ms is None else max(1, undo_ms)
        if service.state is State.PAUSED or not service.live:
            remedy = "resume" if service.live else "start"
            raise PartlyDone(
                f"service {service.name}, which runs {self.name}, is {service.state.value}",
                hint=command(remedy, service.name),
            )
        name = "all" if self.is_all else quote(self.name, safe="")
        path = f"/{verb}/{name}?undo_ms={undo_ms}{query}"
        try:
            async with asyncio.timeout(RESPONSE_S):
                status = (await fetch("127.0.0.1", service.port, "POST", path)).status
        except OSError as error:
            raise PartlyDone(
                f"service {service.name} is not responding: {str(error) or 'timed out'}",
                hint=command("restart", service.name),
            ) from error
        if status not in {DONE, UNCHANGED}:
            text = f"service {service.name} has no {self.name!r}"
            raise NoSuchNode(text, hint=command("status"), data={"selector": self.name})
        return status == DONE


class Parts:
    """Finds parts by name, and keeps their partitions equal to the active faults."""

    def __init__(self, services: Services, faults: ActiveFaults) -> None:
        self._services = services
        self._faults = faults
        self._cut: dict[str, Part] = {}
        """The parts that their service has cut off, by name."""
        self._turn = asyncio.Lock()
        self._tasks: set[asyncio.Task[None]] = set()
        services.events.follow(self._on_event)

    def find(self, name: str) -> Part | None:
        """The part of this name. Only its service knows whether it exists."""
        for each in self.all():
            if name == each.name or fnmatchcase(name, each.name):
                return Part(name, each.service)
        return None

    def split(self, selectors: Sequence[str]) -> tuple[list[Part], Sequence[str]]:
        """The parts that selectors name, and the other selectors."""
        words = [word.strip() for selector in selectors for word in selector.split(",")]
        found = {word: part for word in words if (part := self.find(word))}
        rest = [word for word in words if word not in found] if found else selectors
        return list(found.values()), rest

    async def cut(self, parts: Sequence[Part], for_ms: int | None) -> list[FaultDocument]:
        """Cut parts off until their faults end: all of them or none.

        Raises:
            ClusterError: as `Part.send` and `ActiveFaults.set`.
        """
        try:
            async with self._turn:
                for part in parts:
                    await part.send("partition")
                    self._cut[part.name] = part
                wanted = [(f"{each.name}:{PEER}", PartFault(id=UNNUMBERED)) for each in parts]
                made = self._faults.set(wanted, for_ms)
        finally:
            self._reconnect_soon()
        for fault in made:
            self._faults.hit(fault["id"])
        return made

    def fault_ids(self, parts: Iterable[Part]) -> list[int]:
        """The IDs of the partitions of these parts."""
        targets = {f"{part.name}:{PEER}" for part in parts}
        return [entry.fault.id for entry in self._cuts() if entry.target in targets]

    async def heal(self, parts: Iterable[Part]) -> None:
        """Resume and reconnect parts. Those of a service that is down need nothing.

        Raises:
            ClusterError: as `Part.send`.
        """
        for part in parts:
            try:
                await part.send("heal")
            except PartlyDone:
                if part.service.state in (State.RUNNING, State.PAUSED):
                    raise

    def all(self) -> list[Part]:
        """One `Part` for all parts of each service."""
        return [Part(each.settings.parts, each) for each in self._services if each.settings.parts]

    async def reconnect(self) -> None:
        """End the partitions whose faults have ended. After a failure, the next event of a fault
        or of a resumed service tries again."""
        async with self._turn:
            wanted = {entry.target.partition(":")[0] for entry in self._cuts()}
            for part in [each for each in self._cut.values() if each.name not in wanted]:
                with suppress(ClusterError):
                    await part.send("heal", query="&only=partition")
                    self._cut.pop(part.name, None)

    def _reconnect_soon(self) -> None:
        task = asyncio.create_task(self.reconnect())
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    def _on_event(self, event: Event) -> None:
        if not self._cut:
            return
        if event["type"] in CUT_EVENTS:
            self._reconnect_soon()
        elif event["type"] in ENDS:
            gone = [each for each in self._cut.values() if each.service.name == event["node"]]
            for part in gone:
                del self._cut[part.name]
            # Deferred: `clear` appends events, which an event handler must not do.
            asyncio.get_running_loop().call_soon(self._faults.clear, self.fault_ids(gone))

    def _cuts(self) -> list[ActiveFault]:
        return [entry for entry in self._faults if isinstance(entry.fault, PartFault)]
