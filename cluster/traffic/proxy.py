"""The proxy's process: opens the ports of its `Plan`, and carries their connections.

A port listens only while its member does, so a service gets "connection refused" from a dead member
as it would without the proxy. The supervisor keeps the ports reserved in the meantime.

A service reconnects faster than the supervisor reports an exit. So before a connection passes on a
sign of an exit, the proxy asks the kernel for the member's port, and closes its own (`_check`).
"""

from __future__ import annotations

import asyncio
import gc
import json
import os
import time
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from itertools import count
from socket import SOMAXCONN
from typing import Final, NoReturn
from weakref import WeakSet

import uvloop

from conclave.cluster.probes.tasks import Tasks
from conclave.cluster.traffic.call import Origin
from conclave.cluster.traffic.chain.inject import Injector
from conclave.cluster.traffic.chain.permit import Guard
from conclave.cluster.traffic.chain.stages import Chain
from conclave.cluster.traffic.chain.traces import Traces
from conclave.cluster.traffic.chain.trap import Kept, Trapper
from conclave.cluster.traffic.connection import Connection
from conclave.cluster.traffic.contexts import Contexts
from conclave.cluster.traffic.delivery import Delivery
from conclave.cluster.traffic.gate import Gate, Rules
from conclave.cluster.traffic.plan import Member, Order, Tap, decode_plan
from conclave.node.api.handshake import RefusedClients
from conclave.node.client.connection import Address
from conclave.node.faults.active import ActiveFaults
from conclave.node.metrics.event_log import EventLog
from conclave.transport.local_socket import is_listening
from conclave.transport.shared_memory.document import DocumentReader
from conclave.transport.tcp_socket import bind_shared

STDERR: Final = 2
FLUSH_S: Final = 0.1
"""Time between two writes of the traces."""
RETRY_S: Final = 0.02
"""Time between two attempts to reach a member that has refused."""
KNOCK_S: Final = 0.2
"""A member that neither accepts nor refuses in this time counts as listening."""
EXIT_S: Final = 0.05
"""Time in which a process that exits closes its port, if it closes its connections first."""
Place = tuple[str, str, str, int]
"""A listening socket: tap, member, address, port."""


class Proxy:
    """All ports and connections. `report` sends a report to the supervisor."""

    def __init__(self, order: Order, report: Callable[..., None]) -> None:
        self._plans = DocumentReader(order.plan_path)
        self._report = report
        self._faults = ActiveFaults(DocumentReader(order.faults_path), {}, _ignore, _ignore)
        self._contexts = Contexts(order.tls, of_members=order.permission is None)
        self._audience, self._gate = order.audience, Gate()
        self._refusals = RefusedClients(EventLog(STDERR, None).log, time.monotonic)
        guard = None
        if order.permission is not None:
            guard = Guard(order.permission, lambda why: report("refused", why=why))
        injector = Injector(self._faults, lambda fault: report("hit", fault=fault))
        scheme = "https" if order.tls else "http"
        self._chain = Chain(Traces(), guard, Trapper(report, self._send_kept), injector, scheme)
        self._servers: dict[Place, asyncio.Server] = {}
        self._listening: dict[str, Member] = {}
        """The members that accept connections, as far as is known."""
        self._refused = set[str]()
        """Members that have refused a connection since then."""
        self._doubted = set[str]()
        """Members that may have stopped listening."""
        self._rechecked = set[str]()
        """Members that are checked again after `EXIT_S`."""
        self._connections = WeakSet[Connection]()
        self._numbers = count(1)
        self._tasks = Tasks()
        self.news = asyncio.Event()
        """Set when there may be a new plan."""

    async def work(self) -> None:
        """Follow the plans and write the traces, until cancelled."""
        try:
            await asyncio.gather(self._follow_plans(), self._write_traces())
        finally:
            for server in self._servers.values():
                server.close()
            await self._chain.traces.flush(everything=True)

    async def _write_traces(self) -> None:
        while True:
            await asyncio.sleep(FLUSH_S)
            self._faults.check()  # frees the tickets of a fault that has ended
            await self._chain.traces.flush()

    async def _follow_plans(self) -> None:
        chain = self._chain
        while True:
            self.news.clear()
            known = chain.plan
            if self._plans.changed() and (document := self._plans.read()) is not None:
                chain.plan = decode_plan(document)
                chain.trapper.update(chain.plan.trap)
                if chain.plan.deliveries != known.deliveries:
                    self._tasks.spawn(self._deliver(chain.plan.deliveries))
                if chain.plan.members != known.members:
                    chain.versions.forget()
                if chain.guard is not None:
                    chain.guard.objection = chain.plan.objection
            waits = await self._find_listening_members()
            await self._open_ports()
            if chain.plan.number != known.number:
                self._report("applied", number=chain.plan.number)
            if chain.plan.flushes != known.flushes:
                self._tasks.spawn(self._flush(chain.plan.flushes))
            with suppress(TimeoutError):
                await asyncio.wait_for(self.news.wait(), RETRY_S if waits else None)

    async def _deliver(self, number: int) -> None:
        self._report("delivered", number=number, responded=await self._chain.trapper.deliver())

    def _send_kept(self, kept: Kept) -> asyncio.Task[bool]:
        return self._tasks.spawn(Delivery(kept, self._chain, self._contexts).run())

    async def _flush(self, number: int) -> None:
        await self._chain.traces.flush(everything=True)
        for tap in self._chain.plan.taps:
            if not os.path.exists(tap.trace_path):  # a search deletes it before each run
                self._chain.seen.forget(tap.source)
        self._report("flushed", number=number)

    async def _find_listening_members(self) -> bool:
        """Returns whether a member has to be tried again."""
        live = [member for member in self._chain.plan.members if member.state != "down"]
        self._refused |= self._doubted
        self._doubted.clear()
        self._refused &= {member.name for member in live}
        doubted = [
            member
            for member in live
            if member.name in self._refused
            or (member.state == "unsure" and self._listening.get(member.name) != member)
        ]
        unknown = [member for member in doubted if self._listens(member) is None]
        accepted = await asyncio.gather(*map(_knock, unknown))
        knocked = dict(zip(unknown, accepted, strict=True))
        for member in doubted:
            listens = knocked.get(member) or self._listens(member)
            (self._refused.discard if listens else self._refused.add)(member.name)
        self._listening = {each.name: each for each in live if each.name not in self._refused}
        return bool(self._refused)

    def _listens(self, member: Member) -> bool | None:
        """None = only a connection can tell. A target's port may be elsewhere, or forwarded."""
        address = Address.parse(member.endpoint)
        return is_listening(address.host, address.port) if self._chain.guard is None else None

    def _wanted_ports(self) -> set[Place]:
        return {
            (tap.name, name, address, port)
            for tap in self._chain.plan.taps
            for name, port in tap.ports.items()
            if (member := self._listening.get(name))
            for address in (
                [Address.parse(member.endpoint).host] if member.plane else tap.addresses
            )
        }

    def _close_ports(self) -> None:
        unwanted = self._servers.keys() - self._wanted_ports()
        for place in unwanted:
            self._servers.pop(place).close()
        for connection in list(self._connections) if unwanted else ():
            if connection.member_name not in self._listening:
                connection.close_if_silent()

    async def _open_ports(self) -> None:
        self._close_ports()
        for place in self._wanted_ports() - self._servers.keys():
            name, member, address, port = place
            self._servers[place] = await asyncio.get_running_loop().create_server(
                partial(self._accept, name, member),
                sock=bind_shared(address, port),
                backlog=SOMAXCONN,
            )

    def _accept(self, tap_name: str, member_name: str) -> asyncio.Protocol:
        plan = self._chain.plan
        tap = next((each for each in plan.taps if each.name == tap_name), None)
        member = next((each for each in plan.members if each.name == member_name), None)
        if tap is None or member is None:
            return _Refusal()
        if member.plane:  # the API server requires a token, and the proxy adds none
            return self._connection(tap, member)
        # A target's port may be a tunnel of the operator, which its users do not open to others.
        asked = member.endpoint if self._chain.guard is None else ""
        rules = Rules(self._audience, self._refusals.note, asked, tap.tls)
        return self._gate.protocol(rules, partial(self._connection, tap, member))

    def _connection(self, tap: Tap, member: Member) -> Connection:
        origin = Origin(tap=tap, member=member, number=next(self._numbers))
        connection = Connection(origin, self._chain, self._contexts, partial(self._check, member))
        self._connections.add(connection)
        return connection

    def _check(self, member: Member) -> None:
        """Close the ports of a member at once if it no longer listens."""
        listens = self._listens(self._listening.get(member.name, member))
        if listens is False:
            self._listening.pop(member.name, None)
            self._refused.add(member.name)
            self._close_ports()
            self.news.set()
        elif (listens is None or member.plane) and member.name not in self._rechecked:
            self._rechecked.add(member.name)
            asyncio.get_running_loop().call_later(EXIT_S, self._doubt, member.name)

    def _doubt(self, member: str) -> None:
        self._rechecked.discard(member)
        self._doubted.add(member)
        self.news.set()


class _Refusal(asyncio.Protocol):
    """A connection to a port that is about to close."""

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        transport.close()


async def _knock(member: Member) -> bool:
    """Return False if a member refuses connections."""
    address, loop = Address.parse(member.endpoint), asyncio.get_running_loop()
    try:
        async with asyncio.timeout(KNOCK_S):
            await loop.create_connection(_Refusal, address.host, address.port)
    except OSError as error:
        return not isinstance(error, ConnectionRefusedError)
    return True


def _ignore(*_: object, **__: object) -> None:
    """The supervisor counts the hits."""


def run(order: Order, lifeline: int, reports: int) -> NoReturn:
    """Carry connections until the supervisor ends. It writes to the lifeline after each plan."""
    os.set_blocking(reports, False)

    def report(event: str, **facts: object) -> None:
        with suppress(BlockingIOError, BrokenPipeError):
            os.write(reports, json.dumps({"event": event, **facts}).encode() + b"\n")

    async def main() -> None:
        proxy, loop = Proxy(order, report), asyncio.get_running_loop()
        working = asyncio.create_task(proxy.work())

        def on_lifeline() -> None:
            proxy.news.set()
            if not os.read(lifeline, 4_096):
                loop.remove_reader(lifeline)
                working.cancel()

        loop.add_reader(lifeline, on_lifeline)
        with suppress(asyncio.CancelledError):
            await working
        os._exit(0)

    gc.freeze()
    uvloop.run(main())
    os._exit(0)
