"""The relay: a TCP proxy process in front of real etcds, which checks clients and applies faults.

A real etcd serves every account of the machine. So a member listens on unix sockets in a private
directory, and the relay has its ports. For the member n2:

    caller       the relay listens at   and connects to      with the faults of
    n1           n2's peer URL          n2's peer socket     n1:n2 and n2:n1
    client       n2's client URL        n2's client socket   client:n2 and n2:client
    lockd        the same               the same             also lockd:n2 and n2:lockd
    supervisor   a hidden port          n2's client socket   none

If the cluster admits all accounts, a member listens at its client URL itself, so clients have no
overhead and no faults. Services (programs of the user) then get another port of the relay.

A port for clients listens only while its member does. It closes before a client learns that its
connection has ended, so the next one is refused.

Two documents in shared memory control the relay: the members' addresses, written by `EtcdEngine`,
and the faults. The relay reports *hits*: how often each fault has acted.
"""

from __future__ import annotations

import asyncio
import json
import os
import time
from collections.abc import Iterable, Mapping
from contextlib import suppress
from functools import partial
from socket import SOMAXCONN
from typing import Final, Literal, NoReturn

import msgspec
import uvloop

from conclave.cluster.probes.tasks import Tasks
from conclave.cluster.process.child import wait_exit
from conclave.cluster.traffic.gate import Gate, Rules
from conclave.cluster.traffic.relay_connection import End, RelayedConnection
from conclave.node.access.audience import EVERYONE, Audience
from conclave.node.api.browser import HINT_OF_CLUSTER, PageRules
from conclave.node.api.handshake import RefusedClients
from conclave.node.faults.active import ActiveFaults
from conclave.node.faults.client_links import ClientLinks, combined
from conclave.node.faults.schema import CLIENTS, FaultSet, LinkFault
from conclave.node.faults.service_sockets import is_exiting, state_of
from conclave.node.metrics.event_log import EventLog
from conclave.node.options.settings import LOOPBACK
from conclave.transport.impaired_stream import StreamFaults
from conclave.transport.impaired_transport import BothWays
from conclave.transport.local_socket import is_listening
from conclave.transport.shared_memory.document import DocumentReader
from conclave.transport.tcp_socket import bind_shared
from conclave.transport.tls import ClientFiles

POLL_S: Final = 0.02
"""Time between two reads of the shared documents."""
NOTHING: Final = b"\x90"
"""An empty list in msgpack."""


class Route(msgspec.Struct, frozen=True, kw_only=True):
    """A port of the relay, and where it leads."""

    host: str
    port: int
    callers: Literal["peers", "clients", "supervisor"]
    member: int
    to: str | int
    """Where the member listens: a unix socket, or a port at `host`."""
    pid: int = 0
    """The last process of the member; 0 = unknown."""
    audience: Audience = EVERYONE
    hidden_endpoint: str = ""
    """The supervisor's port, at which the relay asks whether authentication is enabled."""
    page_origins: tuple[str, ...] | None = None
    """Web origins that may use the port, besides those of loopback; None = any."""
    log_path: str = os.devnull
    """The member's log, which gets the refusals."""

    def is_open(self) -> bool:
        """Whether the port should listen. A killed etcd closes its own after its connections, and
        leaves the file of a unix socket behind."""
        if self.callers == "peers":
            return True
        if is_exiting(self.pid):
            return False
        if isinstance(self.to, int):
            return is_listening(self.host, self.to) is not False
        return os.path.exists(self.to) and bool(state_of(self.pid))

    def log(self, event: str, **facts: object) -> None:
        """Add a line to the member's log."""
        with suppress(OSError), open(self.log_path, "ab", buffering=0) as file:
            EventLog(file.fileno(), None).log(event, **facts)


encode_routes: Final = msgspec.msgpack.Encoder().encode
decode_routes: Final = msgspec.msgpack.Decoder(tuple[Route, ...]).decode


class Relay:
    """The ports and connections of all members."""

    def __init__(
        self,
        routes: DocumentReader,
        faults: DocumentReader,
        report: int,
        tls: ClientFiles | None = None,
    ) -> None:
        """`report` is the non-blocking end of a pipe, which gets hit counts as JSON lines. `tls`
        has the files for the relay's own requests."""
        self._tls = tls
        self._gate = Gate()
        self._refusals: dict[tuple[str, int], RefusedClients] = {}
        self._routes = routes
        self._faults = ActiveFaults(faults, {}, self._publish, _ignore)
        self._faults.subscribe(self._update)
        self._report = report
        self._links: dict[tuple[int, int], StreamFaults] = {}
        """The faults between members, by their IDs: from, to."""
        self._reporters: dict[int, int] = {}
        """Fault ID → the member whose status page shows its hits."""
        self._members: dict[tuple[str, int], Route] = {}
        self._clients: dict[int, ClientLinks] = {}
        """The faults of clients, by member."""
        self._open: dict[RelayedConnection, int] = {}
        """Open connections, with the member to which they lead."""
        self._servers: dict[tuple[str, int], asyncio.Server] = {}
        self._tasks = Tasks()

    async def work(self) -> None:
        """Follow the shared documents until cancelled."""
        while True:
            routes = decode_routes(self._routes.read() or NOTHING) if self._routes.changed() else ()
            self._take_routes(routes)
            await self._follow_members()
            if routes:
                self._publish({})  # the engine waits for it
            self._faults.tick()
            await asyncio.sleep(POLL_S)

    def _update(self, faults: FaultSet) -> None:
        found: dict[tuple[int, int], list[LinkFault]] = {}
        links = [fault for fault in faults if isinstance(fault, LinkFault)]
        for fault in links:
            if CLIENTS not in (fault.sender, fault.to):
                found.setdefault((fault.sender, fault.to), []).append(fault)
        self._links = {link: combined(on_link, self._faults.hit) for link, on_link in found.items()}
        self._reporters = {fault.id: fault.sender or fault.to for fault in links}
        for member, client_links in self._clients.items():
            client_links.update(faults)
            # All at once, because each call may search the services' processes.
            client_links.faults_of(
                [
                    connection.dialler.transport
                    for connection, to in self._open.items()
                    if to == member and connection.dialler.transport is not None
                ]
            )
        for connection in list(self._open):
            connection.impair()

    def _publish(self, hits: Mapping[int, int]) -> None:
        """Write the hit count of each fault, with the member that shows it."""
        reporters = self._reporters
        rows = [[reporters[fault], fault, met] for fault, met in hits.items() if fault in reporters]
        with suppress(BlockingIOError, BrokenPipeError):
            os.write(self._report, json.dumps(rows).encode() + b"\n")

    def _take_routes(self, routes: Iterable[Route]) -> None:
        """The ports of a removed member are kept for its successor."""
        for route in routes:
            place = route.host, route.port
            if route.pid and route != self._members.get(place):
                self._tasks.spawn(self._close_at_exit(place, route.pid))
            self._members[place] = route
            self._refusals[place] = RefusedClients(route.log, time.monotonic)

    async def _follow_members(self) -> None:
        for place, route in self._members.items():
            if place in self._servers:
                self._check_member(place)
            elif route.is_open():
                # As many clients may connect at once as to etcd itself.
                self._servers[place] = await asyncio.get_running_loop().create_server(
                    partial(self._accept, place), sock=bind_shared(*place), backlog=SOMAXCONN
                )

    async def _close_at_exit(self, place: tuple[str, int], pid: int) -> None:
        await wait_exit(pid)
        self._check_member(place)

    def _check_member(self, place: tuple[str, int]) -> None:
        """Close a port if its member no longer listens."""
        if place in self._servers and not self._members[place].is_open():
            self._servers.pop(place).close()

    def _accept(self, place: tuple[str, int]) -> asyncio.Protocol:
        route = self._members[place]
        rules = Rules(route.audience, self._refusals[place].note, route.hidden_endpoint, self._tls)
        return self._gate.protocol(rules, partial(self._connection, place, route))

    def _connection(self, place: tuple[str, int], route: Route) -> End:
        faults_of = {"peers": self._peer_faults, "clients": self._client_faults}.get(
            route.callers, lambda *_: (None, None)
        )
        connection = RelayedConnection(
            partial(faults_of, route.member), named=route.callers == "peers"
        )
        if route.page_origins is not None:
            connection.check_pages(PageRules((LOOPBACK, *route.page_origins), (), HINT_OF_CLUSTER))
        connection.dialler.on_connected = partial(self._on_connected, connection, route)
        connection.dialler.on_closed = partial(self._open.pop, connection, None)
        connection.listener.on_ending = partial(self._check_member, place)
        return connection.dialler

    def _peer_faults(self, member: int, connection: RelayedConnection) -> BothWays:
        sender = connection.sender
        return self._links.get((sender, member)), self._links.get((member, sender))

    def _client_faults(self, member: int, connection: RelayedConnection) -> BothWays:
        if member not in self._clients:
            self._clients[member] = ClientLinks(member, self._faults.hit)
            self._clients[member].update(self._faults.active)
        assert connection.dialler.transport is not None
        (faults,) = self._clients[member].faults_of([connection.dialler.transport])
        return faults

    def _on_connected(self, connection: RelayedConnection, route: Route) -> None:
        self._open[connection] = route.member
        connection.impair(new=True)
        self._tasks.spawn(self._dial(connection, route))

    async def _dial(self, connection: RelayedConnection, route: Route) -> None:
        """Connect to the member. If it does not listen, close both ends."""
        loop, listener = asyncio.get_running_loop(), lambda: connection.listener
        with suppress(OSError):
            if isinstance(route.to, str):
                await loop.create_unix_connection(listener, route.to)
            else:
                await loop.create_connection(listener, route.host, route.to)
        connection.join()


def _ignore(*_: object, **__: object) -> None:
    """The supervisor reports the first hit of a fault, so the relay need not."""


def run(
    routes_path: str, faults_path: str, tls: ClientFiles | None, lifeline: int, report: int
) -> NoReturn:
    """Relay connections until the supervisor ends."""
    os.set_blocking(report, False)

    async def main() -> None:
        asyncio.get_running_loop().add_reader(lifeline, os._exit, 0)
        await Relay(DocumentReader(routes_path), DocumentReader(faults_path), report, tls).work()

    uvloop.run(main())
    os._exit(0)
