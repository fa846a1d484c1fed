"""The services of one cluster: programs or containers of the user that run beside the nodes.

A `Group` is a service as the user has declared it. A `Service` is one of its replicas, or the only
one. conclave starts and ends programs. A container is *outside*: conclave finds it running, and
leaves it running.

A service counts as running once its `ready` check has succeeded or, without one, its program has
run for a moment.
"""

from __future__ import annotations

import asyncio
import os
import time
from collections.abc import Callable, Iterable, Iterator, Mapping, Set
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any

import msgspec

from conclave.cluster.faults.active import ActiveFaults
from conclave.cluster.host.event import EventLog
from conclave.cluster.host.installation import OWN
from conclave.cluster.host.log_file import TAIL_BYTES_MAX, failure_lines, size_of
from conclave.cluster.host.ownership import inner_folder
from conclave.cluster.model.document import Exit, ServiceDocument, exit_reason
from conclave.cluster.model.errors import (
    BadRequest,
    ClusterError,
    Conflict,
    PortHeld,
    StartFailed,
    WaitTimeout,
)
from conclave.cluster.model.hints import Hint, command, then
from conclave.cluster.model.names import NAME
from conclave.cluster.model.service_settings.settings import (
    ROLES,
    Check,
    ServiceSettings,
    filled,
    start_order,
)
from conclave.cluster.model.service_settings.validation import SERVICES_MAX, validate
from conclave.cluster.model.state import State, Trigger
from conclave.cluster.probes.check import CheckFailed, ask
from conclave.cluster.process import backup_credentials
from conclave.cluster.process.attendant import OutsideOrder
from conclave.cluster.process.attendant import enter as attend
from conclave.cluster.process.forker import Fork
from conclave.cluster.process.process import Processes, exit_document, in_waves
from conclave.cluster.process.restart_policy import Decision, decide
from conclave.cluster.process.runner import ServiceOrder, enter
from conclave.cluster.process.throttle import Throttle
from conclave.cluster.process.usage import Usage
from conclave.cluster.process.zygote import ForkedChild
from conclave.cluster.resources.ports import PortClaims, reserve_port
from conclave.cluster.services.container import commands_of, find_container, present_port
from conclave.cluster.services.group import Group, Surroundings
from conclave.cluster.services.replicas import make_replicas, ports_of, release_ports
from conclave.cluster.services.service import Service
from conclave.cluster.services.stored import STORED, StoredService, read_services, write_services
from conclave.cluster.settings.variables import TLS_VARIABLES, port_variables, with_cluster
from conclave.cluster.traffic.taps import Taps
from conclave.node.faults.schema import CLIENTS
from conclave.node.faults.schema import DOWN as NO_PROCESS
from conclave.node.kernel import given_open_files

if TYPE_CHECKING:
    from conclave.cluster.probes.fresh import Connect

READY_EVERY_S = 0.02
READY_EVERY_MAX_S = 0.1
"""The pause between two checks grows with the start, and leaves the CPU to the program."""
SETTLE_S = 0.3
"""A service without a `ready` check counts as ready after this time."""
REMOVE_MS = 2_000
"""Time to stop for a service that is removed."""
FLUSH_S = 2.0
"""Time to write the traces when the cluster stops."""
LOG_LINES = 8
CRASHED = 1
"""Replaces every exit code except 0, so that a service's codes are not read as those of nodes."""
NOT_PROBED: Mapping[str, Any] = {
    "probes": 0,
    "failed": 0,
    "available": None,
    "unavailable_total_ms": 0.0,
    "unavailable_max_ms": 0.0,
    "outages": [],
}
RUNNER_KILLED = "its runner was killed"
Variables = Callable[[], Mapping[str, str]]


class Services(Processes[Service]):
    """All services of a cluster.

    Args:
        folder: the data directory, for logs and `services.json`.
        fork: forks a process through the zygote.
        variables: returns the environment variables with which programs find the cluster.
        connect: returns an etcd client, for the key of `fresh`.
        taps: the ports of the proxy, for traced services.
    """

    kind = "service"
    ready_word = "ready"

    def __init__(
        self,
        folder: Path,
        host: str,
        events: EventLog,
        faults: ActiveFaults,
        fork: Fork,
        variables: Variables,
        connect: Connect,
        taps: Taps,
    ) -> None:
        super().__init__(events)
        self.config = taps.config
        self._folder = folder
        self._host = host
        self._faults = faults
        self._fork_runner = fork
        self._variables = variables
        self.taps = taps
        self._rows: dict[str, Service] = {}
        self.groups: dict[str, Group] = {}
        """All services as they were declared, in the order of their addition."""
        self._around = Surroundings(
            self._rows, events, self.environment, lambda name: size_of(self.log(name)), connect
        )
        self._ports = PortClaims(folder.name)
        events.follow(faults.on_event)
        events.follow(Throttle(self._rows.get, faults.cpu_share).on_event)

    def __iter__(self) -> Iterator[Service]:
        return iter(list(self._rows.values()))

    def __contains__(self, name: str) -> bool:
        return name in self._rows

    @property
    def names(self) -> Set[str]:
        """The names of all services."""
        return self._rows.keys()

    def __getitem__(self, name: str) -> Service:
        return self._rows[name]

    @property
    def selectors(self) -> set[str]:
        """The words that name services: `lockd`, `db`, `db-1`, `db.leader`, `db.followers`."""
        roles = (f"{name}.{role}" for name in self.groups for role in ROLES)
        return {*self._rows, *self.groups, *roles}

    def select(self, word: str) -> list[str]:
        """The services that a word names; any other word stands for itself.

        Raises:
            NoSuchNode: as `Group.select`.
        """
        name, _, role = word.partition(".")
        group = self.groups.get(name)
        return group.select(role) if group is not None and role in ("", *ROLES) else [word]

    def documents(self, usage: Callable[[Service], Usage]) -> list[ServiceDocument]:
        """The services in the status document. Replicas have no probes of their own."""
        now_ms, leaders = self.events.now_ms(), set[str]()
        for group in self.groups.values():
            leaders |= {*group.leaders} if group.plural else set()
        rows = []
        for service in self:
            own = self.groups.get(service.name)
            figures = NOT_PROBED if own is None else own.figures(now_ms)
            leads = {"leaders": [service.name]} if service.name in leaders else {}
            rows.append(
                service.document(
                    now_ms, usage(service), {**leads, **self._tracing([service.name]), **figures}
                )
            )
        return rows

    def group_documents(self) -> list[ServiceDocument]:
        """The groups of replicas in the status document."""
        now_ms = self.events.now_ms()
        groups = (group for group in self.groups.values() if group.plural)
        return [group.document(now_ms, self._tracing(group.names)) for group in groups]

    def is_traced(self, name: str) -> bool:
        """Whether a service has a tap. That of a container may be older than the service."""
        service = self._rows.get(name)
        if service is None:
            return False
        return service.settings.trace or (service.outside and name in self.taps)

    async def set_trace(self, service: Service, trace: bool) -> None:
        """Choose the endpoints of a program's next start. Its open connections go on."""
        service.settings = msgspec.structs.replace(service.settings, trace=trace)
        if not trace:
            await self.taps.close(service.name, also_for_containers=False)

    def source_of(self, name: str) -> str:
        """The value of `LinkFault.source` for a service."""
        return self.taps.source_of(name) if self.is_traced(name) else ""

    def _tracing(self, names: Iterable[str]) -> dict[str, bool]:
        return {"trace": True} if any(map(self.is_traced, names)) else {}

    def process_of(self, name: str) -> int:
        """The pid by which nodes attribute connections to a service: that of an ancestor of all its
        processes, or of a container's first process."""
        service = self._rows.get(name)
        if service is None or service.child is None:
            return NO_PROCESS
        return (service.program or NO_PROCESS) if service.outside else service.child.pid

    # Adding and removing.

    def recall(self) -> None:
        """Load the services of an earlier run, before others are added. An error is an event."""
        path = self._folder / STORED
        try:
            for stored in read_services(path):
                self._admit(stored, known=True)
        except (OSError, ValueError, KeyError, ClusterError) as error:
            self.events.append("service.failed", reason=f"cannot read {path}: {error}")

    def held_ports(self) -> Iterator[tuple[str, str]]:
        """Services of an earlier run whose port another program uses, and which program it is."""
        for service in self:
            if service.outside:
                continue
            try:
                reserve_port(self._host, service.port)
            except PortHeld as error:
                yield service.name, error.message

    async def resume_all(self) -> None:
        """Start the services of an earlier run, each when the one before is ready. An error is an
        event, and does not end the cluster."""
        for wave in self.in_waves():
            needed = (each for service in wave for each in self.needed_by(service))
            if all(each.state is State.RUNNING for each in needed):
                due = (each for each in wave if each.recalled and not each.starts)
                await asyncio.gather(*map(self._resume, due))

    async def _resume(self, service: Service) -> None:
        await self.start_quietly(service)
        with suppress(ClusterError):
            await self.ready(service)

    def in_waves(self) -> list[list[Service]]:
        """All services in the order of their start. Replicas start together, because they may wait
        for each other."""
        owners = {
            each.name: name for name, group in self.groups.items() for each in group.own_replicas
        }
        needs = {
            name: [
                owners.get(each, each)
                for each in (*group.settings.depends_on, *group.settings.group)
            ]
            for name, group in self.groups.items()
        }
        return [wave for name in start_order(needs) if (wave := self.groups[name].own_replicas)]

    def needed_by(self, service: Service) -> list[Service]:
        """The services that this one needs. They may have been removed."""
        names = (name for word in service.settings.depends_on for name in self.select(word))
        return [self[name] for name in names if name in self]

    async def add(
        self,
        settings: ServiceSettings,
        environment: Mapping[str, str] | None = None,
        *,
        start: bool = True,
    ) -> Group:
        """Start a new service; returns when all replicas are ready. If one fails, all are removed.

        Args:
            environment: that of the caller, which is not stored.
            start: False = only declare it.

        Raises:
            BadRequest: a setting is invalid.
            Conflict: there is a service of this name, or no free port, or there are too many.
            ClusterError: it did not become ready; data: `log`, its last lines.
        """
        validate(settings)
        self._check_names(settings)
        group = self._admit(StoredService(settings, 0), known=False)
        group.caller = backup_credentials.of_caller(environment or {})
        for service in group.own_replicas:
            service.caller = group.caller
        if start:
            await self._start_new(group)
        self._save()
        return group

    async def _start_new(self, group: Group) -> None:
        async def start(service: Service) -> None:
            await self.start(service)
            await self.ready(service)

        starts = [asyncio.create_task(start(service)) for service in group.own_replicas]
        try:
            await asyncio.gather(*starts)
            group.begin()
            await group.find_leader()
        except BaseException:
            for task in starts:
                task.cancel()
            await self.remove(group)
            raise

    def _check_names(self, settings: ServiceSettings) -> None:
        name, known = settings.name, {*self._rows, *self.groups}
        own = () if settings.group else settings.replica_names
        for taken in sorted(known & {name, *own}):
            hint = Hint(
                "choose another name; to replace the service: ", command("service.rm", taken)
            )
            raise Conflict(f"service {taken} already exists", hint=hint)
        if max(len(self._rows) + len(own), len(self.groups) + 1) > SERVICES_MAX:
            raise Conflict(f"a cluster can have at most {SERVICES_MAX} services")
        for unknown in sorted({*settings.depends_on} - known | {*settings.group} - {*self._rows}):
            raise BadRequest(
                f"service {name} depends on {unknown}, which does not exist",
                hint=command("service.ls"),
            )

    async def remove(self, group: Group) -> None:
        """End a service, and remove it from the cluster. Its logs are kept, and so are the services
        of a `group`."""
        replicas = group.own_replicas
        await group.stop_recording()
        await asyncio.gather(*(self._dismiss(service, REMOVE_MS) for service in replicas))
        if self.groups.get(group.name) is not group:
            return  # another command was faster
        del self.groups[group.name]
        for service in replicas:
            service.removed = True
            del self._rows[service.name]
            release_ports(service, self._ports)
        self._save()
        for name in dict.fromkeys([*(service.name for service in replicas), group.name]):
            self.events.append("service.removed", name)
        await group.end()
        for service in replicas:
            if service.settings.trace and service.name not in self:
                await self.taps.close(service.name, also_for_containers=False)

    def _admit(self, stored: StoredService, *, known: bool) -> Group:
        """Register a service. `known`: it is from an earlier run, and keeps its ports."""
        for service in make_replicas(stored, self._host, self._ports, known=known):
            self._rows[service.name], service.recalled = service, known
        group = self.groups[stored.settings.name] = Group(stored.settings, self._around)
        return group

    def _save(self) -> None:
        rows = (ports_of(group.settings, group.own_replicas) for group in self.groups.values())
        write_services(self._folder / STORED, rows)

    # Processes.

    async def _fork(self, process: Service) -> ForkedChild:
        log = self.log(process.name)
        try:
            inner_folder(log.parent.parent)
            inner_folder(log.parent)
        except OSError as error:
            reason = f"cannot use {log.parent}: {error.strerror}"
            raise StartFailed(f"cannot start {process.name}: {reason}") from error
        if process.settings.trace:
            await self._open_tap(process)
        process.log_offset = size_of(log)
        if process.outside:
            return await self._fork_attendant(process, log)
        # Another program could answer the checks.
        reserve_port(self._host, process.port)
        order = ServiceOrder(
            name=process.name,
            command=filled(process.settings.run, process.port, process.places),
            directory=process.settings.directory,
            environment=self.environment(process, traced=process.settings.trace),
            log_path=str(log),
            open_files=given_open_files(),
        )
        return await self._fork_runner(process.name, msgspec.msgpack.encode(order), enter)

    async def _open_tap(self, service: Service) -> None:
        settings = service.settings
        own = {
            name: os.path.join(settings.directory, path)
            for name, path in settings.environment.items()
            if name in TLS_VARIABLES
        }
        try:
            await self.taps.open(service.name, for_containers=service.outside, tls=own)
        except ClusterError as error:
            text = f"cannot start {service.name}: {error.message}"
            raise StartFailed(text, hint=error.advice) from error

    async def _fork_attendant(self, service: Service, log: Path) -> ForkedChild:
        environment = self.environment(service)
        if service.container is None:
            # Not again for a second attendant: the first one may have left the container paused.
            service.container = await find_container(service.settings.container, environment)
        service.port = service.settings.port or service.container.port
        order = OutsideOrder(
            name=service.name,
            outside=commands_of(service.container),
            directory=service.settings.directory,
            environment=environment,
            log_path=str(log),
        )
        return await self._fork_runner(service.name, msgspec.msgpack.encode(order), attend)

    async def _dismiss(self, service: Service, timeout_ms: float) -> None:
        """Stop a program. Of a container, only give up the control."""
        if service.outside:
            await self.leave(service)
        else:
            await self.end(service, timeout_ms)

    def _take_report(self, process: Service, kind: str, report: dict[str, Any]) -> None:
        if kind == "spawned":
            process.program = report["pid"]
            self.tell(process, "spawned", pid=process.program)
            process.checking = self._spawn(self._check(process))
        elif kind == "paused" and process.state is State.RUNNING:
            process.owner_paused = True
            process.move(Trigger.PAUSE)
            self.tell(process, "paused", for_ms=None)
        elif kind == "ended":
            process.exit_status, process.exit_message = int(report["status"]), str(report["reason"])

    def tell(self, process: Service, change: str, **facts: Any) -> None:
        """Append the event. An exit gets `log_offset`, so that drills can show the log around
        it."""
        if change == "exited":
            process.program = None
            facts["log_offset"] = size_of(self.log(process.name))
        super().tell(process, change, **facts)

    def _changed(self, process: Service, change: str, facts: dict[str, Any]) -> None:
        match change:
            case "ready":
                for group in self.groups.values():
                    if process.name in group.names and all(each.starts for each in group.replicas):
                        group.begin()
            case "paused" if not process.owner_paused:
                self._faults.paused(process.name, CLIENTS, facts["for_ms"])
            case "resumed" | "stopping" | "exited":
                process.owner_paused = False
                self._faults.resumed(process.name)
        if change == "exited" and process.checking is not None:
            process.checking.cancel()

    def _exit(self, process: Service, status: int) -> Exit:
        reason = process.exit_message
        if process.exit_status is None:
            reason = OWN.change() or RUNNER_KILLED
        found = exit_document(min(status, CRASHED), process.expected_exit, reason)
        return {**found, "code": status if status >= 0 else None}

    def _decide(self, process: Service, status: int, failures: int, *, killed: bool) -> Decision:
        policy = process.settings.restart
        if process.attendant is not None and not process.attendant.alive:
            policy = "always"  # the container probably runs; a new attendant will see
        return decide(policy, min(status, CRASHED), failures, killed=killed)

    async def _check(self, service: Service) -> None:
        """Wait until a program is ready."""
        check = service.settings.ready
        if service.container is not None and not service.settings.port:
            port = await present_port(service.container, self.environment(service))
            service.port = port or service.port
        began_s = time.monotonic()
        while True:
            pause_s = min(READY_EVERY_MAX_S, (time.monotonic() - began_s) / 20)
            # Without a check, a program that ends at once must not count as ready.
            await asyncio.sleep(SETTLE_S if check is None else max(READY_EVERY_S, pause_s))
            try:
                if check is not None:
                    await self._ask(check, service)
            except CheckFailed as failure:
                service.unready = str(failure)
            else:
                self._ready(service)
                return

    async def ready(self, process: Service) -> None:
        """Wait until a starting service is ready.

        Raises:
            StartFailed: it has ended. WaitTimeout: it is not ready in time; data: `log`, its last
                lines.
        """
        name = process.name
        try:
            await super().ready(process)
        except WaitTimeout:
            timeout_s = process.settings.ready_timeout_ms / 1e3
            raise WaitTimeout(
                f"service {name} was not ready within {timeout_s:g} s: {process.unready}",
                hint="check its address, or increase the timeout: `conclave service add "
                "--ready-timeout`, `ready-timeout` in conclave.toml, or `timeout` under `ready` "
                "in a drill file",
                data={"log": self._log_end(process)},
            ) from None
        except ClusterError as error:
            log = self._log_end(process)
            reason = process.exit_message or "stopped"
            if process.exit:
                reason = exit_reason(process.exit)
            if process.outside:
                hint = then("start its container", command("start", name))
            elif log:
                hint = command("logs", name)
            else:
                hint = Hint("check its command and directory")
            raise StartFailed(
                f"service {name} exited before it was ready: {reason}",
                hint=hint,
                data={"log": log},
            ) from error

    def _start_timeout_ms(self, process: Service) -> float:
        return process.settings.ready_timeout_ms

    async def close(self, timeout_ms: int) -> None:
        """Stop all services, and start none again."""
        self.closing = True
        await asyncio.gather(*(group.end() for group in self.groups.values()))
        waves = self.in_waves()[::-1]
        deadline = time.monotonic() + timeout_ms / 1e3

        async def end(service: Service) -> None:
            await self._dismiss(service, max(0.0, (deadline - time.monotonic()) * 1e3))

        await in_waves(waves, end, timeout_ms / 1e3 / max(1, len(waves)))
        with suppress(TimeoutError):
            await asyncio.wait_for(self.taps.flush(), FLUSH_S)

    # Environment and logs.

    def environment(
        self, service: Service, more: Mapping[str, str] | None = None, *, traced: bool = False
    ) -> dict[str, str]:
        """The environment variables of a service and of its checks.

        Args:
            more: those of a group that checks the service. The cluster's variables override them.
            traced: with the endpoints of its tap. Checks are not traced.
        """
        groups = (
            group for group in self.groups.values() if group.plural and service.name in group.names
        )
        peers = [(each.name, each.port, each.ports) for group in groups for each in group.replicas]
        own = {
            **port_variables(peers),
            "PORT": str(service.port),
            "CONCLAVE_SERVICE": service.name,
            "CONCLAVE_REPLICA": str(service.replica),
            "PWD": service.settings.directory,
        }
        # Otherwise, what a Python program prints is in the log only when a buffer is full.
        caller = backup_credentials.of_caller(service.caller)  # the destination may have changed
        usual = {"PYTHONUNBUFFERED": "1", **backup_credentials.inheritable(), **caller}
        if more:
            given = {**usual, **service.settings.environment, **more}
            return with_cluster(given, self._variables()) | own
        tap = self.taps.variables(service.name) if traced else {}
        return {
            **with_cluster(usual, self._variables()),
            **tap,
            **own,
            **service.settings.environment,
        }

    def log(self, name: str) -> Path:
        """The path of a service's log."""
        return self._folder / "services" / name / "log"

    def has_log(self, name: str) -> bool:
        """Whether there is a log of this service. The service may have been removed."""
        if name in self.groups and self.groups[name].plural:
            return False
        return name in self or (NAME.fullmatch(name) is not None and self.log(name).exists())

    def _log_end(self, service: Service) -> list[str]:
        """The last lines that its current process has written. A longer search would block."""
        return failure_lines(self.log(service.name), LOG_LINES, service.log_offset, TAIL_BYTES_MAX)

    async def _ask(self, check: Check, service: Service) -> None:
        environment = partial(self.environment, service)
        await ask(
            check, service.port, service.settings.directory, environment, None, service.places
        )
