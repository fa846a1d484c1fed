"""Watches which processes connect to a cluster while a drill runs. The programs notice nothing.

A thread lists the connections to the members and to kube-apiserver, and finds the process of each
new one. A container is recognised by its addresses. A traced program connects to the proxy, so its
trace is the evidence.
"""

from __future__ import annotations

import os
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack, closing, suppress
from dataclasses import dataclass, field
from ipaddress import IPv4Address
from itertools import count
from pathlib import Path
from threading import Event, Thread
from typing import Final, Self

import psutil

from conclave.cluster.client.client import ClusterClient
from conclave.cluster.client.permission import without_proxy
from conclave.cluster.host.trace_file import read_trace
from conclave.cluster.model.capabilities import capabilities_of
from conclave.cluster.model.document import StatusDocument, service_rows
from conclave.cluster.model.errors import ClusterError
from conclave.cluster.model.trace import CONNECT, DISCONNECT, Record
from conclave.node.faults.service_sockets import (
    IPAddress,
    addresses_of,
    children_of,
    processes_below,
    sockets_in,
)
from conclave.tools.drill.usage.command_file import read_command
from conclave.tools.drill.usage.connections import Connection, Connections, Missed
from conclave.tools.drill.usage.evidence import ProgramUsage, Usage
from conclave.tools.kube.control_plane.part import APISERVER
from conclave.tools.kube.control_plane.plane import part_names
from conclave.tools.scenario.plan.service import ServicePlan, part_of
from conclave.transport.local_socket import kernel_answers
from conclave.transport.own_source import OWN_SOURCE, end_own_source, use_own_source

OWN_ADDRESS: Final = IPv4Address(OWN_SOURCE).packed
POLL_S: Final = 0.05
POLLS_PER_STATUS: Final = 10
CLOSING_MS: Final = 1_000.0
"""The kernel announces a closed connection within this time."""
PROBES: Final = ("create", "get", "list", "watch", "reconcile")
"""The kinds of `conclave kube probe` that only measure. They are not the user's programs."""


@dataclass(slots=True, eq=False)
class Client:
    """Some processes that may connect, and when they were last seen to."""

    pids: list[int] = field(default_factory=list)
    """Their descendants belong to them."""
    addresses: frozenset[IPAddress] = frozenset()
    connected_ms: float | None = None
    active_ms: float | None = None
    switches: dict[int, int] | None = None
    """The context switches of each process, at the last look."""
    has_hidden_parts: bool = False
    may_be_unidentified: bool = True

    def processes(self) -> list[int]:
        """Return the processes with their descendants."""
        return [each for pid in self.pids for each in (pid, *processes_below(pid))]


class UsageWatch:
    """Watches while its context is entered. Without a program of the user, it does nothing.

    Args:
        command_file: describes the command of `conclave run --drill`.
        now_ms: the clock of the report.
    """

    def __init__(
        self,
        client: ClusterClient,
        services: Mapping[str, ServicePlan],
        command_file: Path | None,
        now_ms: Callable[[], float],
    ) -> None:
        self._client, self._command_file, self._now_ms = client, command_file, now_ms
        self._plans = services
        self._programs: dict[str | None, Client] = {None: Client()} if command_file else {}
        status = client.status()
        parts = part_names(status)
        for name, plan in services.items():
            if not (
                name in parts
                or _is_conclaves(plan)
                or (plan.group and {*plan.group} <= {*services})
            ):
                self._programs[name] = Client()
        self._own, self._other, self._unidentified = Client(), Client(), Client()
        self._daemons: list[int] = []
        """The supervisor and the zygote's children. Services are among their descendants."""
        self._ports: set[int] = set()
        self._has_remote_members = not capabilities_of(status).runs_members
        self._holders: dict[bytes, Client] = {}
        """The clients of the connections, by cookie, until they close their sockets."""
        self._has_kernel_list = True
        self._began, self._stopped = Event(), Event()
        self._thread = Thread(target=self._watch, daemon=True)

    def __enter__(self) -> Self:
        if self._programs:
            if not self._has_remote_members:
                use_own_source()
            self._thread.start()
            self._began.wait()  # else a first fault could precede the first look
        return self

    def __exit__(self, *_: object) -> None:
        self._stopped.set()
        if self._programs:
            self._thread.join()
            end_own_source()

    def usage(self, began_at_ms: float, started_ms: float) -> Usage:
        """Return all evidence, with that of the traces. The services must still exist.

        Args:
            began_at_ms: when the load began, in milliseconds since the epoch.
            started_ms: when the supervisor started, on the report's clock.
        """
        if not self._programs:
            return Usage()
        status, traces = self._client.status(), self._client.traces()
        owners = {
            replica: self._programs.get(name, self._own)
            for name in sorted(self._plans, key=self._programs.__contains__)
            for replica in _replicas(name, status)
        }
        if self._command_file and (tap := read_command(self._command_file).tap):
            owners[tap] = self._programs[None]
        for name, path in traces["paths"].items():
            owner = owners.get(name, self._other)
            if owner is not self._own and name not in traces["untraced"]:
                owner.may_be_unidentified = False
                records = read_trace(Path(path))
                last_ms = last_use_ms(
                    records, began_at_ms + started_ms, began_at_ms + self._now_ms()
                )
                if last_ms is not None:
                    seen = (last_ms - began_at_ms, owner.connected_ms)
                    owner.connected_ms = max(each for each in seen if each is not None)
        return Usage(
            programs=tuple(
                ProgramUsage(
                    service=name,
                    connected_ms=it.connected_ms,
                    active_ms=it.active_ms,
                    has_hidden_parts=it.has_hidden_parts,
                    may_be_unidentified=it.may_be_unidentified,
                )
                for name, it in self._programs.items()
            ),
            other_ms=self._other.connected_ms,
            unidentified_ms=self._unidentified.connected_ms,
            has_kernel_list=self._has_kernel_list,
        )

    def _watch(self) -> None:
        self._has_kernel_list = False  # unless it watches until the end
        with ExitStack() as exits, suppress(OSError):
            exits.callback(self._began.set)
            connections = exits.enter_context(closing(Connections()))
            if not kernel_answers():
                return
            for number in count():
                is_last = self._stopped.is_set()
                is_thorough = is_last or number % POLLS_PER_STATUS == 0
                if is_thorough:
                    with suppress(ClusterError):  # the supervisor is busy, or has ended
                        self._find_processes(self._client.status())
                    self._note_activity()
                self._poll(connections, is_thorough=is_thorough)
                self._began.set()
                if is_last:
                    break
                self._stopped.wait(POLL_S)
            self._has_kernel_list = True

    def _find_processes(self, status: StatusDocument) -> None:
        """Update the ports and the processes, which change when members and services restart."""
        rows, parts = service_rows(status), part_names(status)
        endpoints = [*status["endpoints"], *without_proxy(status)["endpoints"]]
        endpoints += [node["client"] for node in status["nodes"]]
        ports = (each.rstrip("/").rpartition(":")[2] for each in endpoints)
        self._ports |= {int(port) for port in ports if port.isdecimal()}
        servers = [name for name, plan in self._plans.items() if part_of(plan) == APISERVER.name]
        servers += [APISERVER.name] if APISERVER.name in parts else []
        self._ports |= {rows[name]["port"] for name in servers if name in rows}
        supervisor, zygote = status["supervisor"]["pid"], status["supervisor"]["zygote_pid"]
        self._daemons = [supervisor, *(children_of(zygote) if zygote else ())]
        supervised = {*processes_below(supervisor)}

        def pids_of(name: str) -> list[int]:
            pids = (rows[each]["pid"] for each in _replicas(name, status) if each in rows)
            # The parent of a supervised program is its runner, which also has its orphans.
            return [each for pid in filter(None, pids) for each in _with_siblings(pid, supervised)]

        own = [*parts, *(name for name, plan in self._plans.items() if _is_conclaves(plan))]
        self._own.pids = [os.getpid(), *(pid for name in own for pid in pids_of(name))]
        for name, program in self._programs.items():
            if name is None:
                pid = read_command(self._command_file).pid if self._command_file else None
                program.pids = [pid] if pid else []
            else:
                program.pids = pids_of(name)
                program.addresses = frozenset().union(*map(addresses_of, program.pids))
                # A container may be hidden from us, and the commands of checks act for a service.
                row = rows.get(name)
                has_checks = row is not None and bool(row.get("promises") or row["probes"])
                if has_checks or not (program.pids and supervised.issuperset(program.pids)):
                    program.active_ms = self._now_ms()
                program.has_hidden_parts |= not supervised.issuperset(program.pids) or (
                    has_checks and _may_check_with_commands(self._plans[name])
                )

    def _note_activity(self) -> None:
        for program in self._programs.values():
            pids, switches = program.processes(), None
            with suppress(psutil.Error):  # a process has just exited, or is another account's
                processes = [psutil.Process(pid) for pid in pids]
                if all(each.num_threads() == 1 for each in processes) and not sockets_in(pids):
                    switches = {each.pid: sum(each.num_ctx_switches()) for each in processes}
            if switches is None or switches != program.switches:
                program.active_ms = self._now_ms()
            elif (self._unidentified.connected_ms or 0) > (program.active_ms or 0) + CLOSING_MS:
                program.may_be_unidentified = False
            program.switches = switches

    def _poll(self, connections: Connections, *, is_thorough: bool) -> None:
        """Note all clients that have or had a connection since the last poll.

        Args:
            is_thorough: the processes are up to date, so a socket of none of them is another's.
        """
        listed = {it.cookie: it for it in connections.established() if self._is_relevant(it)}
        unknown = [
            each
            for cookie, each in listed.items()
            if cookie not in self._holders
            or (is_thorough and self._holders[cookie] is self._unidentified)
        ]
        self._holders |= self._identify(unknown)
        seen = {*self._holders.values()} - {self._unidentified}
        if is_thorough and any(self._holders[cookie] is self._unidentified for cookie in listed):
            # A connection that is still open was open throughout the search for its process.
            holders = [self._holders.get(each.cookie) for each in connections.established()]
            seen |= {self._other} if self._unidentified in holders else set()
        try:
            for each in connections.closed():
                holder = self._holders.pop(each.cookie, None)
                if holder or (each.has_sent and self._is_relevant(each)):
                    seen.add(holder or self._by_address(each) or self._unidentified)
        except Missed:
            seen.add(self._unidentified)
            self._holders = {cookie: it for cookie, it in self._holders.items() if cookie in listed}
        now_ms = self._now_ms()
        for client in seen:
            client.connected_ms = now_ms

    def _is_relevant(self, connection: Connection) -> bool:
        """A client of this network namespace counts by its own end, any other by the server's."""
        if connection.address == OWN_ADDRESS:
            return False
        if connection.peer_port in self._ports:
            return self._has_remote_members or connection.is_local
        return connection.port in self._ports and not connection.is_local

    def _identify(self, connections: Sequence[Connection]) -> Iterator[tuple[bytes, Client]]:
        if not connections:
            return
        holders = {
            inode: program
            for program in self._programs.values()
            for inode in sockets_in(program.processes())
        }
        if any(each.inode not in holders for each in connections):
            own = sockets_in([*self._daemons, *self._own.processes()])
            holders = dict.fromkeys(own, self._own) | holders
        for each in connections:
            holder = self._by_address(each) or holders.get(each.inode, self._unidentified)
            yield each.cookie, holder

    def _by_address(self, connection: Connection) -> Client | None:
        """Return the client of a server's end; None = it is a client's end."""
        if connection.peer_port in self._ports:
            return None
        programs = self._programs.values()
        return next((it for it in programs if connection.peer in it.addresses), self._other)


def last_use_ms(records: Sequence[Record], since_ms: float, now_ms: float) -> float | None:
    """Return the last moment at which a trace has an open connection; None = it has none. Pure.

    Args:
        since_ms: older records are those of an earlier supervisor.
    """
    own = [each for each in records if each.connection and each.time_ms >= since_ms]
    closed = {
        each.connection
        for each in own
        if each.verb == DISCONNECT
        or (each.verb == CONNECT and each.outcome not in ("ok", "pending"))
    }
    if any(each.connection not in closed for each in own):
        return now_ms
    return max((min(each.ended_ms, now_ms) for each in own), default=None)


def _is_conclaves(plan: ServicePlan) -> bool:
    match plan.run.split():
        case ["conclave", "kube", "probe", kind, *_]:
            return kind in PROBES
        case _:
            return bool(part_of(plan))


def _may_check_with_commands(plan: ServicePlan) -> bool:
    """The status does not show the checks of a service that the drill has not added."""
    checks = (plan.probe, plan.leads, plan.fresh, *plan.probes.values())
    return not plan.run or plan.writes is not None or any(it and it.command for it in checks)


def _replicas(name: str, status: StatusDocument) -> Sequence[str]:
    row = service_rows(status).get(name)
    return () if row is None else row.get("replicas", [name])


def _with_siblings(pid: int, supervised: set[int]) -> list[int]:
    with suppress(psutil.Error):
        if pid in supervised:
            return children_of(psutil.Process(pid).ppid())
    return [pid]
