"""A TCP proxy between services, so that a partition can cut their connections without root.

    db-2 ──► relay, on {announce.pg} of db-1 ──► db-1, on its {port.pg}

A service listens on `{port.NAME}`, but tells other services `{announce.NAME}`, where the relay
listens. In the example, the relay applies the faults of the links db-2:db-1 and db-1:db-2.

The relay runs in the supervisor. The kernel tells which service has opened a connection
(`node.faults.service_sockets`). Connections of other programs get no faults.
"""

from __future__ import annotations

import asyncio
from contextlib import suppress
from functools import partial
from socket import SOMAXCONN

from conclave.cluster.faults.active import ActiveFaults
from conclave.cluster.model.document import Event
from conclave.cluster.probes.tasks import Tasks
from conclave.cluster.services.services import Services
from conclave.cluster.traffic.relay_connection import End, RelayedConnection
from conclave.node.faults.client_links import combined
from conclave.node.faults.schema import LinkFault
from conclave.node.faults.service_sockets import sockets_of
from conclave.transport.impaired_transport import BothWays
from conclave.transport.local_socket import other_end


class ServiceRelay:
    """Listens on the announced ports of all services. It follows the events of the cluster."""

    def __init__(self, services: Services, faults: ActiveFaults, host: str) -> None:
        self._services = services
        self._faults = faults
        self._host = host
        self._servers: dict[str, list[asyncio.Server]] = {}
        self._open: dict[RelayedConnection, str] = {}
        """Open connections, with the service to which they lead."""
        self._sockets: dict[str, frozenset[int]] = {}
        """Cache of each service's sockets. A new connection or a change of faults clears it."""
        self._tasks = Tasks()
        services.events.follow(self._on_event)

    def _on_event(self, event: Event) -> None:
        kind, name = event["type"], event.get("node", "")
        if kind == "service.starting" and name not in self._servers:
            self._servers[name] = []
            self._tasks.spawn(self._listen(name))
        elif kind == "service.removed":
            for server in self._servers.pop(name, ()):
                server.close()
            for connection in [each for each, to in self._open.items() if to == name]:
                connection.dialler.close()
        elif kind in ("fault.set", "fault.cleared", "fault.expired") and self._open:
            # Deferred: a fault that acts appends an event, which an event handler must not do.
            asyncio.get_running_loop().call_soon(self._impair_all)

    async def _listen(self, name: str) -> None:
        loop = asyncio.get_running_loop()
        for port in self._services[name].ports.values() if name in self._services else ():
            accept = partial(self._accept, name, port["listen"])
            try:
                server = await loop.create_server(
                    accept, self._host, port["announce"], backlog=SOMAXCONN
                )
            except OSError as error:
                reason = f"cannot listen on port {port['announce']}: {error.strerror}"
                self._services.events.append("service.failed", name, reason=reason)
                continue
            if name in self._servers:
                self._servers[name].append(server)
            else:  # removed in the meantime
                server.close()

    def _accept(self, name: str, port: int) -> End:
        connection = RelayedConnection(partial(self._faults_of, name), named=False)
        connection.dialler.on_connected = partial(self._on_connected, connection, name, port)
        connection.dialler.on_closed = partial(self._open.pop, connection, None)
        return connection.dialler

    def _on_connected(self, connection: RelayedConnection, name: str, port: int) -> None:
        self._open[connection] = name
        self._sockets = {}
        connection.impair(new=True)
        self._tasks.spawn(self._dial(connection, port))

    async def _dial(self, connection: RelayedConnection, port: int) -> None:
        """Connect to the service. If it does not listen, close both ends."""
        with suppress(OSError):
            loop = asyncio.get_running_loop()
            await loop.create_connection(lambda: connection.listener, self._host, port)
        connection.join()

    def _impair_all(self) -> None:
        self._sockets = {}
        for connection in list(self._open):
            connection.impair()

    def _faults_of(self, name: str, connection: RelayedConnection) -> BothWays:
        """Return the faults of a connection to the service `name`: towards it, and back."""
        ways = list[LinkFault](), list[LinkFault]()  # [0] towards `name`, [1] from it
        for entry in self._faults:
            sender, _, to = entry.target.partition(":")
            if isinstance(entry.fault, LinkFault) and name in (sender, to):
                other = sender if to == name else to
                if other in self._services and self._has_opened(other, connection):
                    ways[sender == name].append(entry.fault)
        there, back = (combined(way, self._faults.hit) if way else None for way in ways)
        return there, back

    def _has_opened(self, name: str, connection: RelayedConnection) -> bool:
        if name not in self._sockets:
            self._sockets[name] = sockets_of(self._services.process_of(name))
        assert connection.dialler.transport is not None
        with suppress(OSError):  # the kernel does not answer
            return other_end(connection.dialler.transport) in self._sockets[name]
        return False
