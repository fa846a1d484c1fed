"""Connects the parts of a member to the faults that its supervisor injects.

The supervisor publishes the active faults in shared memory. This module subscribes the member's
clock, disk, peer links, client connections and failpoints to them. It is loaded only if that memory
is configured (`NodeConfig.faults_path`).
"""

from __future__ import annotations

import random
from asyncio import AbstractEventLoop, Protocol, TimerHandle
from collections.abc import Iterator
from contextlib import closing, contextmanager
from functools import partial
from math import inf
from time import monotonic_ns
from typing import Any

from conclave.node.api.member import Member
from conclave.node.api.server import ClientPort, ListeningSocket
from conclave.node.api.wrong_answers import WrongAnswers
from conclave.node.config import NodeConfig
from conclave.node.faults.active import CHECK_SECONDS, ActiveFaults
from conclave.node.faults.effects import ClientFaults, ClockFaults, DiskFaults, LinkFaults
from conclave.node.faults.failpoint_list import COPY_POINTS
from conclave.node.faults.failpoints import Failpoints
from conclave.node.faults.schema import FaultSet, PointFault
from conclave.node.faults.skewed_clock import SkewedClock
from conclave.node.member.loop import Loop
from conclave.node.metrics.event_log import Reporter
from conclave.node.metrics.status_page import StatusPage
from conclave.node.peers.messages import repeatable
from conclave.store.boot import Store
from conclave.store.fault import FaultyDisk
from conclave.store.leveldb import LevelDBEngine
from conclave.store.power import expect_power_cuts
from conclave.transport.impaired_transport import ImpairedConnections
from conclave.transport.mesh.fault_mesh import FaultMesh
from conclave.transport.mesh.mesh import MeshPort
from conclave.transport.shared_memory.document import DocumentReader

CATCH_UP_SECONDS = 1.0
"""After a fault on client connections, idle and keep-alive checks pause for this time, so that the
member first reads what the fault has delayed."""


class ImpairedClientPort(ClientPort):
    """A client port whose connections can be impaired."""

    def __init__(self, connections: ImpairedConnections, member: Member, **options: Any) -> None:
        """`options` are those of `ClientPort`."""
        super().__init__(member, **options)
        self._connections = connections
        self._impaired_at = -inf

    def _create_protocol(self, listener: ListeningSocket) -> Protocol:
        return self._connections.impairable(partial(super()._create_protocol, listener))()

    def _disconnect_silent(self, now: float) -> None:
        if self._clients_unimpaired(now):
            super()._disconnect_silent(now)

    def _check_keep_alives(self, now: float) -> None:
        if self._clients_unimpaired(now):
            super()._check_keep_alives(now)

    def _clients_unimpaired(self, now: float) -> bool:
        if self._connections.impaired:
            self._impaired_at = now
        return now - self._impaired_at > CATCH_UP_SECONDS


@contextmanager
def copy_failpoints(config: NodeConfig, reporter: Reporter) -> Iterator[None]:
    """Arm the donor's `COPY_POINTS` in this process during a block."""
    with closing(StatusPage(config.page_path)) as page:
        document = DocumentReader(config.faults_path)
        faults = ActiveFaults(document, page.hits, page.publish_hits, reporter.report)
        faults.check()
        failpoints = Failpoints(config.donor_id, faults)
        failpoints.update(
            tuple(f for f in faults.active if isinstance(f, PointFault) and f.point in COPY_POINTS)
        )
        try:
            yield
        finally:
            failpoints.update(())
            faults.publish_hits()


class FaultWiring:
    """The faults of one member, and the parts that they act on."""

    def __init__(
        self, config: NodeConfig, page: StatusPage, events: AbstractEventLoop, reporter: Reporter
    ) -> None:
        """Open the shared memory in which the supervisor publishes faults.

        Raises:
            RegionUnusable: it does not exist.
        """
        self.clock = SkewedClock()
        """Replaces `time.monotonic` for everything that this member does by itself."""
        self._member = config.member_id
        self._events = events
        self._faults = ActiveFaults(
            DocumentReader(config.faults_path), page.hits, page.publish_hits, reporter.report
        )
        self._client_connections = ImpairedConnections()
        self._loop: Loop | None = None
        self._timer: TimerHandle | None = None

    def client_port(self, member: Member, **options: Any) -> ClientPort:
        """Create a client port whose connections and answers can be impaired. `options` are those
        of `ClientPort`."""
        port = ImpairedClientPort(self._client_connections, member, **options)
        answers = WrongAnswers(self._member, port.services, self._faults.hit)
        self._faults.subscribe(answers.update)
        return port

    def wrap_mesh(self, mesh: MeshPort) -> MeshPort:
        """Return `mesh`, the connections to the peers, with links that can be impaired."""
        faults = self._faults
        impaired = FaultMesh(
            mesh,
            look=faults.check,
            hit=faults.hit,
            later=self._events.call_later,
            wake=self._wake,
            clock_ns=monotonic_ns,
            chance=random.Random().random,  # noqa: S311
            repeatable=repeatable,
        )
        faults.subscribe(LinkFaults(self._member, faults.hits, impaired.impair).update)
        return impaired

    def start(self, loop: Loop, store: Store) -> None:
        """Apply the published faults, and check for new ones from now on.

        Raises:
            OSError: the record of synced data, which power cuts need, cannot be written.
        """
        member, faults = self._member, self._faults
        self._loop = loop
        faults.subscribe(ClockFaults(member, self.clock, faults.hit).update)
        if isinstance(store.engine, LevelDBEngine):
            expect_power_cuts(store.engine, store.directory)
            faults.subscribe(DiskFaults(member, FaultyDisk(store.engine), faults.hit).update)
        clients = ClientFaults(member, self._client_connections, faults.hit)
        faults.subscribe(clients.update)
        faults.subscribe(Failpoints(member, faults).update)
        faults.subscribe(self._poll_while_active)
        self.look()

    def look(self) -> None:
        """Check for new faults now."""
        self._faults.check()

    def _poll_while_active(self, active: FaultSet) -> None:
        if active and self._timer is None:
            self._timer = self._events.call_later(CHECK_SECONDS, self._tick)

    def _tick(self) -> None:
        self._timer = None
        self._faults.tick()
        self._poll_while_active(self._faults.active)

    def _wake(self) -> None:
        if self._loop is not None:
            self._loop.wake()
