"""Shares the count of a fault, such as "the next 3 writes", between the processes of a host.

Each permitted use of the fault is a *ticket*: the name of an abstract unix socket. Only one process
can bind a name, and that process keeps it until the fault ends.
"""

from __future__ import annotations

import socket
from collections.abc import Iterable
from typing import Final

from conclave.node.faults.schema import LinkFault

TICKETS_MAX: Final = 100


class Tickets:
    """One ticket for each time that a fault may act."""

    def __init__(self, name: str, count: int) -> None:
        """`count` 0 = no limit."""
        self._unlimited = not count
        self._names = [f"\0conclave-ticket-{name}-{number}" for number in range(count)]
        self._held: list[socket.socket] = []

    def take(self) -> bool:
        """Use the fault once; False = it is used up."""
        while self._names:
            ticket = socket.socket(socket.AF_UNIX)
            try:
                ticket.bind(self._names.pop())
            except OSError:  # another process has it
                ticket.close()
            else:
                self._held.append(ticket)
                return True
        return self._unlimited

    def close(self) -> None:
        """Release the names."""
        for ticket in self._held:
            ticket.close()


class TicketBook:
    """The tickets of all active faults, in one process."""

    def __init__(self) -> None:
        self._tickets: dict[str, Tickets] = {}

    def update(self, faults: Iterable[LinkFault]) -> None:
        """Add the tickets of new faults, and release those of faults that have ended."""
        counts = {fault.tickets: fault.impairment.count for fault in faults}
        for name in self._tickets.keys() - counts.keys():
            self._tickets.pop(name).close()
        for name in counts.keys() - self._tickets.keys():
            self._tickets[name] = Tickets(name, counts[name])

    def take(self, fault: LinkFault) -> bool:
        """Use a fault once; False = it is used up."""
        return self._tickets[fault.tickets].take()
