"""A load generator for any etcd endpoint, based on conclave's HTTP/2 codec.

It uses one process and one event loop. Each client sends its next request when the last one was
answered (closed loop). To save processor time, requests are encoded beforehand, answers are not
decoded, and each connection writes once for each turn of the event loop.

Keep-alives use one stream for each client, as in etcd's client. All other requests are unary calls.

Failed requests are counted by their text, and the client continues after a short pause. A lost
connection fails its requests in flight, and reconnects to the same endpoint.
"""

from __future__ import annotations

import asyncio
import gc
import time
from collections import Counter
from collections.abc import Callable
from typing import Final

from msgspec.structs import replace

from conclave.node.client.async_connection import AsyncConnection, Endpoint
from conclave.node.client.etcd_client import ClientError, EtcdClient
from conclave.tools.bench.endpoint import endpoints_of_plan
from conclave.tools.bench.errors import BenchFailed
from conclave.tools.bench.kubernetes_load import measure_kubernetes
from conclave.tools.bench.plan import MIXED_PUTS, PATHS, Plan, Requests
from conclave.tools.bench.report import Report, make_report
from conclave.tools.bench.watch_load import measure_watch
from conclave.transport.errors import ConnectionLost, StreamsExhausted
from conclave.transport.grpc import CallEnded, ConnectionClosed, MessageReceived, UnaryReply

_PROGRESS_S: Final = 0.25
_LEASE_S: Final = 600
_PAUSE_S: Final = 0.02
"""Pause of a client after a failed request."""


class Run:
    """State that all connections of a run share: requests, clock and results."""

    def __init__(self, plan: Plan, done: Callable[[], None]) -> None:
        self.streams = plan.workload == "keep-alive"
        """Whether each client sends its requests on a stream."""
        self.latencies: list[float] = []
        self.errors: Counter[str] = Counter()
        self.started = 0.0
        self.ended = 0.0
        self._path = PATHS[plan.workload]
        self._requests = Requests(plan)
        self._puts = Requests(replace(plan, workload="put")) if plan.workload == "mixed" else None
        self._made = 0
        self._left = plan.total or -1
        self._duration = plan.duration_s
        self._active = plan.clients
        self._done = done

    def start(self) -> None:
        """Start the clock."""
        self.started = self.ended = time.perf_counter()

    def next_request(self) -> tuple[str, bytes] | None:
        """Return the method and the bytes of the next request; None = enough were sent."""
        if self._left == 0:
            return None
        if self._duration and time.perf_counter() - self.started >= self._duration:
            return None
        self._left -= 1
        self._made += 1
        if self._puts is not None and self._made % MIXED_PUTS == 0:
            return PATHS["put"], self._puts.encode_next()
        return self._path, self._requests.encode_next()

    def leave(self) -> None:
        """Count a client that has finished. The last one ends the run."""
        self._active -= 1
        if self._active == 0:
            self._done()


class LoadConnection(AsyncConnection):
    """One connection with its share of the clients.

    It handles the events of the codec itself: a callback and a result for each request would make
    the generator slower, and so lower the rates that it measures.
    """

    def __init__(self, run: Run, endpoint: Endpoint, clients: int) -> None:
        super().__init__(endpoint)
        self._run = run
        self._clients = clients
        self._in_flight: dict[int, float] = {}
        self._going = False

    @property
    def in_flight(self) -> int:
        """Requests without an answer so far."""
        return len(self._in_flight)

    def go(self) -> None:
        """Let all clients send their first request."""
        self._going = True
        if not self.connected:  # lost while the others were still connecting
            self._reopen(self._clients)
            return
        for _ in range(self._clients):
            self._send_next()
        self.flush()

    def close(self) -> None:
        """Close the connection for good."""
        self._going = False
        self.drop()

    def data_received(self, data: bytes) -> None:
        """Handle answers. After each one, a client sends its next request."""
        now = time.perf_counter()
        run, in_flight = self._run, self._in_flight
        for event in self._codec.receive(data, now):
            if type(event) is UnaryReply:
                run.latencies.append(now - in_flight.pop(event.call_id))
                self._send_next()
            elif run.streams and isinstance(event, MessageReceived):
                run.latencies.append(now - in_flight.pop(event.call_id))
                self._send_next(event.call_id)
            elif isinstance(event, CallEnded):
                self._end_call(event, now)
            elif isinstance(event, ConnectionClosed):
                self.drop()
        run.ended = now
        self.flush()

    def connection_lost(self, exc: Exception | None) -> None:
        """Fail the requests in flight, and reconnect."""
        super().connection_lost(exc)
        if not self._going:
            return
        lost = len(self._in_flight)
        self._in_flight.clear()
        if lost:
            self._run.errors["connection lost"] += lost
        self._loop.call_later(_PAUSE_S, self._reopen, lost)

    def _end_call(self, event: CallEnded, now: float) -> None:
        started = self._in_flight.pop(event.call_id)
        if event.status == 0:
            self._run.latencies.append(now - started)
            self._send_next()
            return
        self._run.errors[event.text] += 1
        self._loop.call_later(_PAUSE_S, self._retry, 1)

    def _send_next(self, stream: int = 0) -> None:
        """Send the next request, on a stream or as a unary call."""
        request = self._run.next_request()
        if request is None:
            self._run.leave()
            return
        try:
            if self._run.streams:
                call_id = stream or self._codec.start(request[0])
                self._codec.send(call_id, request[1])
            else:
                call_id = self._codec.unary(*request)
        except (ConnectionLost, StreamsExhausted) as error:
            self._run.errors[type(error).__name__] += 1
            self._loop.call_later(_PAUSE_S, self._retry, 1)
        else:
            self._in_flight[call_id] = time.perf_counter()

    def _retry(self, clients: int) -> None:
        if not self.connected:
            self._loop.call_later(_PAUSE_S, self._retry, clients)
            return
        for _ in range(clients):
            self._send_next()
        self.flush()

    def _reopen(self, clients: int) -> None:
        self._opening = self._loop.create_task(self._open_again(clients))

    async def _open_again(self, clients: int) -> None:
        while self._going:
            try:
                await self.connect()
            except OSError:
                await asyncio.sleep(_PAUSE_S)
            else:
                self._retry(clients)
                return


async def _measure(plan: Plan, on_progress: Callable[[int], object]) -> Report:
    finished = asyncio.Event()
    run = Run(plan, finished.set)
    endpoints = endpoints_of_plan(plan)
    connections = [
        LoadConnection(run, endpoints[number % len(endpoints)], share)
        for number, share in enumerate(plan.shares)
    ]
    try:
        async with asyncio.timeout(plan.patience_s):
            await asyncio.gather(*(connection.connect() for connection in connections))
        run.start()
        for connection in connections:
            connection.go()
        progress = asyncio.create_task(_report_progress(run, on_progress))
        answered = await _finish(run, finished, plan.patience_s)
        progress.cancel()
        if not answered:
            run.errors["timed out"] += sum(one.in_flight for one in connections)
    except (OSError, TimeoutError) as error:
        raise BenchFailed(f"cannot connect: {str(error) or 'timed out'}") from error
    finally:
        for connection in connections:
            connection.close()
    return make_report(plan, run.latencies, run.errors, run.ended - run.started)


async def _report_progress(run: Run, on_progress: Callable[[int], object]) -> None:
    while True:
        await asyncio.sleep(_PROGRESS_S)
        on_progress(len(run.latencies))


async def _finish(run: Run, finished: asyncio.Event, patience_s: float) -> bool:
    """Wait for the end of a run. Return False if there was no progress for `patience_s`."""
    while True:
        before = run.ended
        try:
            await asyncio.wait_for(finished.wait(), patience_s)
        except TimeoutError:
            if run.ended == before:
                return False
        else:
            return True


def _grant(plan: Plan) -> int:
    try:
        with EtcdClient(plan.endpoints, tls=plan.tls, token=plan.token) as client:
            return client.lease_grant(_LEASE_S)
    except ClientError as error:
        raise BenchFailed(f"failed to grant a lease: {error}") from error


def measure(plan: Plan, on_progress: Callable[[int], object] = lambda _: None) -> Report:
    """Run a plan in a new event loop, and return its report. Blocks.

    `on_progress` receives the number of answers from time to time.

    Raises:
        BenchFailed: the connections could not be opened.
    """
    import uvloop  # imported here, because only the load generator needs it

    if plan.workload == "keep-alive" and not plan.lease:
        plan = replace(plan, lease=_grant(plan))
    match plan.workload:
        case "watch":
            work = measure_watch(plan)
        case "kubernetes":
            work = measure_kubernetes(plan)
        case _:
            work = _measure(plan, on_progress)
    collecting = gc.isenabled()
    gc.disable()
    try:
        with asyncio.Runner(loop_factory=uvloop.new_event_loop) as runner:
            return runner.run(work)
    finally:
        if collecting:
            gc.enable()
