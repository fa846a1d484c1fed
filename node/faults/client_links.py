"""Selects the faults that apply to each client connection of a member.

A fault concerns all clients, or the processes of one *service*, a program of the user that the
supervisor runs (`LinkFault.service`). A *hit* is one occasion on which a fault acts.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from contextlib import suppress
from weakref import WeakKeyDictionary

from conclave.node.faults.schema import CLIENTS, FaultSet, LinkFault
from conclave.node.faults.service_sockets import (
    IPAddress,
    address_of,
    addresses_of,
    sockets_of,
)
from conclave.transport.impaired_stream import StreamFaults, combine_impairments
from conclave.transport.impaired_transport import BothWays
from conclave.transport.local_socket import other_end


class ClientLinks:
    """Selects the faults of a member's client connections."""

    def __init__(self, member: int, hit: Callable[[int], None], *, answers: bool = False) -> None:
        """`hit` counts a hit of the fault with this ID. `answers`: select the faults that change
        answers, instead of those that impair streams."""
        self._answers = answers
        self._member = member
        self._hit = hit
        self._faults: list[LinkFault] = []
        self._sockets: dict[int, frozenset[int]] = {}
        """The sockets of each service, by `LinkFault.service`."""
        self._addresses: dict[int, frozenset[IPAddress]] = {}
        """The addresses of each service with a network of its own."""
        self._ends: WeakKeyDictionary[asyncio.Transport, int] = WeakKeyDictionary()
        """Inode number of the client's socket for each connection; 0 = unknown."""

    def update(self, active: FaultSet) -> bool:
        """Keep the faults that concern this member; returns whether there are any."""
        self._faults = [
            fault
            for fault in active
            if isinstance(fault, LinkFault)
            and {fault.sender, fault.to} == {CLIENTS, self._member}
            and (fault.answer is not None) is self._answers
        ]
        self._find_sockets()
        return bool(self._faults)

    def faults_of(self, connections: Sequence[asyncio.Transport]) -> list[BothWays]:
        """The faults of each connection: on the way from the client, and on the way to it."""
        self._refresh_sockets(connections)
        return [self._both_directions(connection) for connection in connections]

    def concerning(self, connection: asyncio.Transport) -> list[LinkFault]:
        """The faults of one connection."""
        self._refresh_sockets([connection])
        return [fault for fault in self._faults if self._concerns(fault, connection)]

    def _refresh_sockets(self, connections: Sequence[asyncio.Transport]) -> None:
        if self._sockets:
            new = {self._end_of(each) for each in connections if each not in self._ends}
            if not new <= frozenset().union(*self._sockets.values()):
                # The services may have connected after the last look.
                self._find_sockets()

    def _both_directions(self, connection: asyncio.Transport) -> BothWays:
        found = [fault for fault in self._faults if self._concerns(fault, connection)]
        incoming, outgoing = (
            [fault for fault in found if (fault.sender == CLIENTS) is to_member]
            for to_member in (True, False)
        )
        return (
            combined(incoming, self._hit) if incoming else None,
            combined(outgoing, self._hit) if outgoing else None,
        )

    def _concerns(self, fault: LinkFault, connection: asyncio.Transport) -> bool:
        return (
            not fault.service
            or self._end_of(connection) in self._sockets[fault.service]
            or (address := address_of(connection)) in self._addresses[fault.service]
            or (str(address) == fault.source and not self._answers)
        )

    def _find_sockets(self) -> None:
        services = {fault.service for fault in self._faults if fault.service}
        self._sockets = {pid: sockets_of(pid) for pid in services}
        self._addresses = {pid: addresses_of(pid) for pid in services}

    def _end_of(self, connection: asyncio.Transport) -> int:
        end = self._ends.get(connection)
        if end is None:
            end = 0
            with suppress(OSError):  # the kernel does not answer
                end = other_end(connection)
            self._ends[connection] = end
        return end


def combined(faults: Sequence[LinkFault], hit: Callable[[int], None]) -> StreamFaults:
    """Combine the faults of one link into one impairment of its stream."""
    ids = tuple(fault.id for fault in faults)
    return StreamFaults(combine_impairments(fault.impairment for fault in faults), ids, hit)
