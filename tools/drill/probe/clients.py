"""The clients that put load on the cluster in one run, and the order in which they start and stop.

The clients of each kind are spread over the endpoints. With three endpoints:

    kind           endpoint 0           endpoint 1   endpoint 2   all, the next after an error
    write          writer-0, writer-3   writer-1     writer-2     failover
    read           reader-0             reader-1     reader-2     failover
    serializable   local-0              local-1      local-2
    lease          lease-0              lease-1
    watch                                                         watcher-0, watcher-1
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import partial
from itertools import count
from time import monotonic, monotonic_ns, time_ns
from typing import Final

from conclave.cluster.client.permission import LOAD_KEYS
from conclave.node.client.async_connection import Endpoint
from conclave.node.proto import rpc
from conclave.tools.check.convert import message_of
from conclave.tools.check.history import Baseline, Range, Request
from conclave.tools.drill.errors import NoLoad
from conclave.tools.drill.probe.connection import CONNECT_S, Login, ProbeConnection
from conclave.tools.drill.probe.final_read import FinalRead
from conclave.tools.drill.probe.lease import LeaseClient
from conclave.tools.drill.probe.operations import RequestGenerator
from conclave.tools.drill.probe.rate import OpenLoopClient
from conclave.tools.drill.probe.recorder import PATHS, Recorder
from conclave.tools.drill.probe.watcher import Watcher
from conclave.tools.drill.report.document import FAILOVER
from conclave.tools.scenario.plan.drill import Workload

PATIENCE_S: Final = 10.0
"""Time limit of the first connections."""
ABANDON_S: Final = 60.0
"""After the drill's process was killed, the probe tries for this long to delete its keys."""
CALM_POLLS: Final = 2
"""The keys are gone when so many deletions in a row have found none."""
ENDING_TIMEOUT_MS: Final = 5_000.0
IDLE_S: Final = 0.01
LEASE_MAX: Final = (1 << 62) - 1
LEASES_EACH: Final = 1 << 20
"""Lease IDs reserved for each lease client."""
SECOND_NS: Final = 1_000_000_000


class Clients:
    """The clients of one run."""

    def __init__(
        self,
        workload: Workload,
        endpoints: Sequence[Endpoint],
        recorder: Recorder,
        seed: int,
        login: tuple[str, str] | None = None,
    ) -> None:
        # Each run has its own keys, even if an earlier run had the same seed.
        mark = time_ns()
        prefix = b"%s%x/" % (LOAD_KEYS, mark)
        self._interval = (prefix, prefix[:-1] + b"0")
        self._first_lease = mark & LEASE_MAX
        self._login = Login(*login) if login is not None else None
        self._workload = workload
        self._endpoints = endpoints
        self._recorder = recorder
        self._mix = RequestGenerator(workload, prefix, seed)
        self._connections: list[ProbeConnection] = []
        self._open_loops: list[OpenLoopClient] = []
        self._watchers: list[Watcher] = []
        self._lease_clients: list[asyncio.Task[None]] = []
        self._final_read = FinalRead((), recorder, self._interval, 0)

    async def start(self) -> int:
        """Connect and start all clients. Returns when the load began, in nanoseconds.

        Raises:
            NoLoad: no endpoint answers.
        """
        everywhere = self._connect_all(ENDING_TIMEOUT_MS)
        revision = await self._revision(everywhere)
        self._start_writers()
        self._start_readers()
        await self._wait_connections()
        self._start_watchers(revision)
        await self._wait_watches()
        # The run begins when the watches exist. Earlier writes of other programs do not belong to
        # it.
        revision = await self._revision(everywhere)
        self._recorder.write(Baseline(revision, shared=True))
        self._final_read = FinalRead(everywhere, self._recorder, self._interval, revision)
        self._start_lease_clients()
        began_ns = monotonic_ns()
        for number, client in enumerate(self._open_loops):
            client.start(began_ns + client.interval_ns * number // len(self._open_loops))
        return began_ns

    async def finish(self, patience_s: float) -> tuple[bool, list[str]]:
        """Stop the load, and read the final state. Returns whether it is known, and what is
        missing."""
        self.stop_load()
        while self._recorder.open:  # every acknowledged write has to be older than the last write
            await asyncio.sleep(IDLE_S)
        known = await self._final_read.look(self._watchers, self._mix.value(), patience_s)
        for connection in self._connections:
            connection.close()
        return known, self._final_read.missing

    async def abandon(self) -> None:
        """Stop the load, and delete its keys. A cluster that others run may have to recover first;
        one that has ended is not waited for."""
        self.stop_load()
        until_s, calm = monotonic() + ABANDON_S, 0
        while calm < CALM_POLLS and monotonic() < until_s:
            # A write without an answer may still take effect.
            await asyncio.sleep(self._workload.timeout_ms / 1e3)
            deleted = await self._final_read.delete_keys()
            calm = calm + 1 if deleted == 0 else 0
            if not any(connection.connected for connection in self._connections):
                return

    def stop_load(self) -> None:
        """Send no more requests. The watches go on."""
        for client in self._open_loops:
            client.stop()
        for lease_client in self._lease_clients:
            lease_client.cancel()

    def _connect(self, number: int, timeout_ms: float | None = None) -> ProbeConnection:
        """Open a connection to one endpoint. Numbers beyond the last endpoint start again with the
        first."""
        endpoint = self._endpoints[number % len(self._endpoints)]
        connection = ProbeConnection(endpoint, timeout_ms or self._workload.timeout_ms, self._login)
        self._connections.append(connection)
        return connection

    def _connect_all(
        self, timeout_ms: float | None = None, first: int = 0
    ) -> list[ProbeConnection]:
        return [self._connect(first + number, timeout_ms) for number in range(len(self._endpoints))]

    def _start_client(
        self,
        name: str,
        connections: Sequence[ProbeConnection],
        rate: float,
        draw: Callable[[], Request],
    ) -> None:
        interval_ns = round(SECOND_NS / rate)
        learn = self._mix.learn
        self._open_loops.append(
            OpenLoopClient(name, connections, interval_ns, draw, self._recorder, learn)
        )

    def _start_writers(self) -> None:
        workload, write = self._workload, self._mix.write
        if workload.rate:
            rate = workload.rate / (workload.writers + 1)
            for number in range(workload.writers):
                self._start_client(f"writer-{number}", [self._connect(number)], rate, write)
            self._start_client(FAILOVER, self._connect_all(), rate, write)

    def _start_readers(self) -> None:
        workload, read, size = self._workload, self._mix.read, len(self._endpoints)
        if workload.linearizable:
            rate = workload.linearizable / (size + 1)
            for number in range(size):
                self._start_client(f"reader-{number}", [self._connect(number)], rate, read)
            self._start_client(FAILOVER, self._connect_all(), rate, read)
        if workload.serializable:
            rate, old = workload.serializable / size, partial(read, serializable=True)
            for number in range(size):
                self._start_client(f"local-{number}", [self._connect(number)], rate, old)

    def _start_watchers(self, revision: int) -> None:
        quiet_s = 2 * self._workload.timeout_ms / 1e3
        for number in range(self._workload.watchers):
            connections = self._connect_all(first=number)
            name = f"watcher-{number}"
            watcher = Watcher(name, connections, self._interval, revision, self._recorder, quiet_s)
            self._watchers.append(watcher)

    def _start_lease_clients(self) -> None:
        for number in range(self._workload.leases):
            ids = count(self._first_lease + number * LEASES_EACH)
            lease_client = LeaseClient(
                f"lease-{number}", self._connect(number), self._recorder, ids, self._mix
            )
            self._lease_clients.append(asyncio.create_task(lease_client.run()))

    async def _revision(self, connections: Sequence[ProbeConnection]) -> int:
        """Wait for the first answer, and return the revision of the store."""
        request = message_of(Range(*self._interval, count_only=True)).SerializeToString()
        deadline_s = monotonic() + PATIENCE_S
        while monotonic() < deadline_s:
            for connection in connections:
                answer = await connection.request(PATHS[Range], request)
                if answer.message is not None:
                    return rpc.RangeResponse.FromString(answer.message).header.revision
            await asyncio.sleep(IDLE_S)
        raise NoLoad(f"failed to read from any endpoint: {answer.error}")

    async def _wait_watches(self) -> None:
        """Wait a short time for all watches."""
        with suppress(TimeoutError):
            async with asyncio.timeout(CONNECT_S):
                await asyncio.gather(*(watcher.wait_created() for watcher in self._watchers))

    async def _wait_connections(self) -> None:
        """Wait a short time for all connections. A member may be down on purpose."""
        with suppress(TimeoutError):
            async with asyncio.timeout(CONNECT_S):
                await asyncio.gather(*(connection.ready() for connection in self._connections))
