"""Applies the active faults to the parts of a member: peer links, client connections, disk, clocks.

Each class selects the faults of one kind that concern this member, and sets up one part. A *hit* is
one occasion on which a fault acts.
"""

from __future__ import annotations

import time
from collections.abc import Callable
from math import prod

from conclave.node.faults.client_links import ClientLinks
from conclave.node.faults.schema import ClockFault, DiskFault, FaultSet, LinkFault
from conclave.node.faults.skewed_clock import SkewedClock
from conclave.store.fault import FaultyDisk
from conclave.transport.impaired_transport import ImpairedConnections
from conclave.transport.mesh.fault_mesh import ActiveImpairment, ActiveImpairments

Hit = Callable[[int], None]
"""Counts a hit of the fault with this ID."""


class LinkFaults:
    """Faults on the links from this member to others."""

    def __init__(
        self, member: int, hits: dict[int, int], impair: Callable[[ActiveImpairments], None]
    ) -> None:
        """`hits` by fault ID include those before a restart. `impair` sets up the mesh."""
        self._member = member
        self._hits = hits
        self._impair = impair
        self._links: dict[int, ActiveImpairment] = {}

    def update(self, active: FaultSet) -> None:
        """Set the impairments of all links. A fault that stays active keeps its state, such as the
        number of its hits."""
        before, self._links = self._links, {}
        links: dict[int, list[ActiveImpairment]] = {}
        for fault in active:
            if isinstance(fault, LinkFault) and fault.sender == self._member and fault.to:
                link = before.get(fault.id) or ActiveImpairment(
                    fault.id, fault.impairment, self._hits.get(fault.id, 0)
                )
                self._links[fault.id] = link
                links.setdefault(fault.to, []).append(link)
        self._impair(links)


class ClientFaults:
    """Faults on the links between this member and its clients."""

    def __init__(self, member: int, connections: ImpairedConnections, hit: Hit) -> None:
        """Impair `connections`."""
        self._links = ClientLinks(member, hit)
        self._connections = connections

    def update(self, active: FaultSet) -> None:
        """Set the faults of each connection."""
        found = self._links.update(active)
        self._connections.impair(self._links.faults_of if found else None)


class DiskFaults:
    """Slow or failing writes."""

    def __init__(self, member: int, disk: FaultyDisk, hit: Hit) -> None:
        """Impair `disk`."""
        self._member = member
        self._disk = disk
        self._hit = hit

    def update(self, active: FaultSet) -> None:
        """Add up the delays of all faults. If any fault lets writes fail, they fail."""
        faults = [f for f in active if isinstance(f, DiskFault) and f.member == self._member]

        def count_hits() -> None:
            for fault in faults:
                self._hit(fault.id)

        troubles = [fault.trouble for fault in faults if fault.trouble]
        delay_seconds = sum(fault.delay_ms for fault in faults) / 1000
        self._disk.impair(delay_seconds, troubles[0] if troubles else "", count_hits)


class ClockFaults:
    """A shifted wall clock of the process, and a member's monotonic clock with another rate."""

    def __init__(self, member: int, clock: SkewedClock, hit: Hit) -> None:
        """Change the rate of `clock`."""
        self._member = member
        self._clock = clock
        self._hit = hit
        self._active: set[int] = set()

    def update(self, active: FaultSet) -> None:
        """Add up the offsets and multiply the rates of all faults."""
        faults = [f for f in active if isinstance(f, ClockFault) and f.member == self._member]
        self._clock.set_rate(prod(fault.rate for fault in faults))
        set_wall_clock(round(sum(fault.offset_ms for fault in faults) * 1e6))
        before, self._active = self._active, {fault.id for fault in faults}
        for fault in self._active - before:
            self._hit(fault)


_time, _time_ns = time.time, time.time_ns


def set_wall_clock(offset_ns: int) -> None:
    """Shift `time.time` and `time.time_ns` for the whole process."""
    time.time, time.time_ns = _time, _time_ns
    if offset_ns:
        time.time = lambda: _time() + offset_ns / 1e9
        time.time_ns = lambda: _time_ns() + offset_ns
