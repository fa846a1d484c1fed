"""Measures the time from a put to the events of its watchers.

One writer puts a key that `clients` watchers watch. The next put is sent when all of them have
received the last one.
"""

from __future__ import annotations

import asyncio
import time
from collections import Counter

from conclave.node.client.async_connection import AsyncConnection, CallResult, Endpoint
from conclave.node.proto import rpc
from conclave.tools.bench.endpoint import endpoints_of_plan
from conclave.tools.bench.errors import BenchFailed
from conclave.tools.bench.plan import PATHS, Plan, Requests
from conclave.tools.bench.report import Report, make_report
from conclave.transport.grpc import Status


class Stage:
    """State that the writer and the watchers share."""

    def __init__(self, watchers: int) -> None:
        self.latencies: list[float] = []
        self.errors: Counter[str] = Counter()
        self.sent = 0.0
        self._watchers = watchers
        self._expected = watchers
        self._seen = asyncio.Event()

    def arrived(self, _: bytes, at_ns: int) -> None:
        """Count a response: a created watcher, or an event."""
        if self.sent:
            self.latencies.append(at_ns / 1e9 - self.sent)
        self._expected -= 1
        if self._expected == 0:
            self._seen.set()

    def ended(self, result: CallResult) -> None:
        """Handle the result of a watch or put call that has ended. An error ends the run."""
        if result.status != Status.OK:
            self.errors[result.error] += 1
            self._seen.set()

    async def all_seen(self) -> None:
        """Wait until every watcher has its response, and prepare the next round."""
        async with asyncio.timeout(30.0):
            await self._seen.wait()
        self._expected = self._watchers
        self._seen.clear()


async def measure_watch(plan: Plan) -> Report:
    """Run a plan with the workload "watch".

    Raises:
        BenchFailed: the watchers could not be created.
    """
    endpoints = endpoints_of_plan(plan)
    stage = Stage(plan.clients)
    requests = Requests(plan, bytes(plan.key_bytes))
    key = plan.prefix + bytes(plan.key_bytes)
    create = rpc.WatchRequest(create_request=rpc.WatchCreateRequest(key=key)).SerializeToString()
    connections: list[AsyncConnection] = []

    async def connect(endpoint: Endpoint, watchers: int) -> AsyncConnection:
        connection = AsyncConnection(endpoint)
        await connection.connect()
        connections.append(connection)
        for _ in range(watchers):
            stream = connection.open_stream(PATHS["watch"], stage.arrived, stage.ended)
            if stream is not None:
                connection.send(stream, create)
        return connection

    started = ended = time.monotonic()
    try:
        for number, share in enumerate(plan.shares):
            await connect(endpoints[number % len(endpoints)], share)
        writer = await connect(endpoints[0], 0)
        await stage.all_seen()
        started = time.monotonic()
        rounds = 0
        while not stage.errors and _should_continue(plan, rounds, started):
            stage.sent = time.monotonic()
            writer.call(PATHS["put"], requests.encode_next(), stage.ended)
            writer.flush()
            await stage.all_seen()
            rounds += 1
        ended = time.monotonic()
    except (OSError, TimeoutError) as error:
        raise BenchFailed(f"cannot watch: {str(error) or 'timed out'}") from error
    finally:
        for connection in connections:
            connection.drop()
    return make_report(plan, stage.latencies, stage.errors, ended - started)


def _should_continue(plan: Plan, rounds: int, started: float) -> bool:
    if plan.total and rounds >= plan.total:
        return False
    return not plan.duration_s or time.monotonic() - started < plan.duration_s
