"""A service (a program of the user) as it was declared, with its replicas and its checks.

    declared   replicas      setting
    db         db-1, db-2    replicas: 2
    db         pg1, pg2      group: [pg1, pg2], which are services of their own
    lockd      lockd         neither

A *probe* is a repeated check that measures outages. The three *promises* are checks too:
- `leads`: which replica regards itself as the leader.
- `writes`: whether the service keeps the writes that it has acknowledged.
- `fresh`: how soon the service answers with a new value of a key in etcd.

Probes and `leads` run all the time. `writes` and `fresh` change the user's data, so they run only
during a *recording*, which a drill starts.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, cast

from conclave.cluster.host.event import EventLog
from conclave.cluster.model.document import ProbeAnswer, PromisesDocument, ServiceDocument
from conclave.cluster.model.errors import ClusterError, NoSuchNode
from conclave.cluster.model.hints import Hint, command, then
from conclave.cluster.model.service_settings.settings import (
    NO_PLACES,
    REPLICA,
    Check,
    ServiceSettings,
)
from conclave.cluster.model.state import State
from conclave.cluster.probes.check import CheckFailed, ask
from conclave.cluster.probes.leads import LeadsProbe
from conclave.cluster.probes.own_pause import OwnPauses
from conclave.cluster.probes.prober import Ask, Prober
from conclave.cluster.probes.replicas import ask_all
from conclave.cluster.probes.tasks import Tasks
from conclave.cluster.probes.writes import WritesProbe
from conclave.cluster.services.service import Service

if TYPE_CHECKING:
    from conclave.cluster.probes.fresh import Connect, FreshProbe


@dataclass(frozen=True, slots=True)
class Surroundings:
    """The parts of the cluster that a `Group` uses."""

    services: Mapping[str, Service]
    events: EventLog
    environment: Callable[[Service, Mapping[str, str]], Mapping[str, str]]
    """Returns the variables of a service, with these in addition."""
    log_size: Callable[[str], int]
    connect: Connect


class Group:
    """One declared service. It implements `cluster.probes.replicas.Replicas`."""

    def __init__(self, settings: ServiceSettings, around: Surroundings) -> None:
        self.settings = settings
        self.name = settings.name
        self.caller: Mapping[str, str] = {}
        """The environment of the command that added it. It may have secrets, so it is not
        stored."""
        self._around = around
        self._tasks = Tasks()
        self.prober = self._prober(settings.all_probes, self._ask_any)
        self._leads: LeadsProbe | None = None
        self._writes: WritesProbe | None = None
        self._fresh: FreshProbe | None = None
        self._recorders: list[Prober] = []
        """The probers of `writes` and `fresh` in the current or the last recording."""
        self._timer: asyncio.TimerHandle | None = None
        """Ends the recording; None = there is none."""
        self._changing = asyncio.Lock()

    # Replicas.

    @property
    def plural(self) -> bool:
        """Whether its replicas have other names than the service."""
        return self.settings.replica_names != (self.name,)

    @property
    def names(self) -> list[str]:
        """Its replicas. Services of a `group` may have been removed."""
        return [name for name in self.settings.replica_names if name in self._around.services]

    @property
    def replicas(self) -> list[Service]:
        """The services with these names."""
        return [self._around.services[name] for name in self.names]

    @property
    def own_replicas(self) -> list[Service]:
        """The replicas that are added and removed with it. A `group` has none."""
        return [] if self.settings.group else self.replicas

    @property
    def running(self) -> list[str]:
        """The replicas that are neither down nor paused."""
        return [each.name for each in self.replicas if each.state is State.RUNNING]

    @property
    def leaders(self) -> list[str]:
        """The running replicas that think they lead."""
        leads = self._leads
        return [name for name in self.running if leads is not None and leads.leads(name)]

    def select(self, role: str) -> list[str]:
        """The replicas of a role; "" = all.

        Raises:
            NoSuchNode: the service has no `leads`, or no replica leads.
        """
        if role and self.settings.leads is None:
            raise NoSuchNode(
                f"service {self.name} has no 'leads' check, so its leader is unknown",
                hint=then(
                    f"find the command that added {self.name}",
                    command("service.rm", self.name),
                    Hint(
                        command("service.add", self.name, leads="CHECK"), " with its other options"
                    ),
                ),
            )
        leaders = self.leaders
        if role == "leader" and not leaders:
            raise NoSuchNode(
                f"{self.name} currently has no leader",
                hint=command("wait", "service", f"{self.name}.leader=running"),
            )
        if role == "followers":
            return [name for name in self.names if name not in leaders]
        return leaders if role else self.names

    # Checks.

    async def ask(
        self,
        replica: str,
        check: Check,
        pauses: OwnPauses | None,
        places: Mapping[str, int] = NO_PLACES,
    ) -> bytes:
        """Run a check on one replica, in the directory and with the variables of the group.

        Raises:
            CheckFailed: the answer is wrong, late or missing.
        """
        service, settings = self._around.services.get(replica), self.settings
        if service is None:
            raise CheckFailed("the service was removed")
        own = {**self.caller, **settings.environment} if settings.group else {}
        places = {**service.places, REPLICA: settings.replica_names.index(replica) + 1, **places}

        def environment() -> Mapping[str, str]:
            return self._around.environment(service, own)

        return await ask(check, service.port, settings.directory, environment, pauses, places)

    async def _ask_any(self, check: Check, pauses: OwnPauses) -> None:
        await ask_all(self.names, lambda name: self.ask(name, check, pauses), self._tasks)

    def _prober(self, checks: Mapping[str, Check], ask: Ask) -> Prober:
        around = self._around
        return Prober(self.name, checks, ask, around.events, lambda: around.log_size(self.name))

    def begin(self) -> None:
        """Start the probes and the check `leads`. Further calls do nothing."""
        self.prober.begin()
        if self.settings.leads is not None and self._leads is None:
            self._leads = LeadsProbe(self.settings.leads, self, self._around.events.now_ms)
            self._leads.begin()

    async def find_leader(self) -> None:
        """Wait until each replica was asked whether it leads."""
        if self._leads is not None:
            await self._leads.ask_all()

    async def end(self) -> None:
        """Stop all checks."""
        await self.stop_recording()
        self.prober.end()
        self._tasks.cancel()
        if self._leads is not None:
            self._leads.end()

    # Recordings.

    async def record(self, for_ms: int, hold_fresh_ms: int = 0) -> None:
        """Run the checks `writes` and `fresh` for this time at most. Forgets the earlier recording.

        Args:
            hold_fresh_ms: as `hold_ms` of `FreshProbe`.

        Raises:
            ClusterError: the key of `fresh` cannot be read.
        """
        await self.stop_recording()
        writes, fresh = self.settings.writes, self.settings.fresh
        async with self._changing:
            self._recorders = []
            if fresh is not None:
                # Imported here: it loads the etcd client, which most services do not need.
                from conclave.cluster.probes.fresh import FreshProbe

                connect, now_ms = self._around.connect, self._around.events.now_ms
                self._fresh = FreshProbe(fresh, self, connect, now_ms, hold_fresh_ms)
                await self._fresh.begin()
                self._recorders.append(self._prober({"fresh": fresh.check}, self._fresh.read))
            if writes is not None:
                self._writes = WritesProbe(writes, self, self._around.events.now_ms)
                self._recorders.append(self._prober({"writes": writes.put}, self._writes.put))
            for prober in self._recorders:
                prober.begin()
            self._timer = asyncio.get_running_loop().call_later(
                for_ms / 1e3, lambda: self._tasks.spawn(self._stop_recording())
            )

    async def stop_recording(self) -> None:
        """Wait for the last writes, and put the key of `fresh` back. An error is an event."""
        await asyncio.shield(self._tasks.spawn(self._stop_recording()))  # also if the caller leaves

    async def _stop_recording(self) -> None:
        async with self._changing:
            if self._timer is None:
                return
            self._timer.cancel()
            self._timer = None
            await asyncio.gather(*(prober.finish() for prober in self._recorders))
            try:
                if self._fresh is not None:
                    await self._fresh.end()
            except ClusterError as error:
                self._around.events.append("service.failed", self.name, reason=error.message)

    def answers(self, since_ms: float) -> list[ProbeAnswer]:
        """The results of all probes, and those of the checks "writes" and "fresh"."""
        probers = (self.prober, *self._recorders)
        return [answer for prober in probers for answer in prober.answers(since_ms)]

    async def promises(self, since_ms: float, *, final: bool) -> PromisesDocument:
        """Return the results of the promises since `since_ms`.

        `final` ends the recording, and checks which of its writes the service still has.
        """
        leads, fresh = self._leads, self._fresh
        found: PromisesDocument = {
            "leads": [each for each in (leads.answers if leads else ()) if each[1] >= since_ms],
            "timeouts": [each for each in (leads.timeouts if leads else ()) if each[1] >= since_ms],
            "commits": [each for each in (fresh.commits if fresh else ()) if each[1] >= since_ms],
            "fresh": [each for each in (fresh.answers if fresh else ()) if each[1] >= since_ms],
            "writes": None,
            "write_times": [],
            "errors": {
                outage["probe"]: outage["error"]
                for prober in self._recorders
                for outage in prober.figures(0.0)["outages"]
            },
        }
        if final:
            await self.stop_recording()
            try:
                found["writes"] = await self._writes.results() if self._writes else None
            except CheckFailed as failure:
                found["errors"]["list"] = str(failure)
            times = self._writes.times if self._writes else {}
            missing = (n for n, _, listed in found["writes"] or () if n in times and not listed)
            found["write_times"] = [(number, *times[number]) for number in missing]
        return found

    # Documents.

    def figures(self, now_ms: float) -> dict[str, Any]:
        """The keys of `ServiceDocument` that show its probes and promises."""
        settings, found = self.settings, self.prober.figures(now_ms)
        if settings.promises:
            found["promises"] = list(settings.promises)
        if settings.leads is not None:
            found["leaders"] = self.leaders
        if settings.budget.limits:
            found["budget"] = settings.budget.limits
        return found

    def document(self, now_ms: float, more: Mapping[str, Any]) -> ServiceDocument:
        """A group of replicas in the status document. It runs while any of them does."""
        replicas = self.replicas
        states = [each.state for each in replicas] or [State.STOPPED]
        live = [each.state for each in replicas if each.live]
        own = dict.fromkeys(("pid", "uptime_ms", "cpu_percent", "rss_bytes", "exit")) | {
            "name": self.name,
            "state": (State.RUNNING if State.RUNNING in states else (live or states)[0]).value,
            "port": 0,
            "restarts": sum(each.restarts for each in replicas),
            "replicas": self.names,
        }
        return cast(ServiceDocument, own | self.figures(now_ms) | dict(more))
