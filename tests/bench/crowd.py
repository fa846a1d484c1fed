"""Measures a put with many watchers, and checks that each watcher receives every event.

    python -m tests.bench.crowd [--watchers 10000] [--connections 100] [--puts 50] [--json]

It alternates between conclave and a real etcd. As in etcd's own client, all watchers of a
connection share a stream. Each put waits until all watchers have received the last one. The run
fails if a watcher misses an event, or receives it twice or out of order.
"""

from __future__ import annotations

import argparse
import asyncio
import gc
import sys
import time
from collections.abc import Sequence
from functools import partial
from statistics import median
from typing import Final

import msgspec
import uvloop

from conclave.node.client.async_connection import AsyncConnection, CallResult
from conclave.node.proto import rpc
from conclave.tools.bench.endpoint import answer_of, parse_endpoints
from conclave.tools.bench.errors import BenchFailed
from conclave.tools.bench.plan import PATHS
from conclave.tools.bench.report import percentile_ms
from tests.bench.compare import figure_rows, rendered
from tests.bench.parts.side import ConclaveSide, EtcdSide, Side

SCHEMA: Final = "conclave/crowd.v1"
_PATIENCE_S: Final = 120.0
_PREFIX: Final = b"crowd/"
_VALUE: Final = bytes(256)


class Figures(msgspec.Struct, frozen=True, kw_only=True):
    """The results of one cluster."""

    unwatched_ms: float
    """Median time of a put without watchers."""
    watched_ms: float
    """Median time of a put with all watchers."""
    watched_p99_ms: float
    delivered_ms: float
    """Median time from sending a put to the last watcher's event."""
    growth_bytes: int
    """Memory of all members that the idle watchers need."""


class Crowd:
    """Watchers on several connections, and one more connection for puts."""

    def __init__(self) -> None:
        self.received: list[tuple[int, bytes]] = []
        """Messages of watch streams since the last put, with the number of their connection."""
        self._connections: list[AsyncConnection] = []
        self._watchers = 0
        self._changed = asyncio.Event()
        self._failure = ""

    async def open(self, endpoints: Sequence[str], connections: int, watchers: int) -> None:
        """Connect, and create all watchers.

        Raises:
            BenchFailed: a watcher could not be created.
        """
        self._writer = await self._connect(endpoints[0])
        # Begin at the current revision, because a member that lags would send older events.
        revision, _ = await self._write(b"unwatched")
        create = rpc.WatchCreateRequest(
            key=_PREFIX, range_end=_PREFIX[:-1] + b"0", start_revision=revision + 1
        )
        request = rpc.WatchRequest(create_request=create).SerializeToString()
        for number in range(connections):
            connection = await self._connect(endpoints[number % len(endpoints)])
            stream = connection.open_stream(PATHS["watch"], partial(self._take, number), self._fail)
            if stream is not None:
                for _ in range(watchers // connections + (number < watchers % connections)):
                    connection.send(stream, request)
        self._watchers = watchers
        await self._await_messages(watchers)

    async def put(self, number: int) -> tuple[float, float]:
        """Put a key, and wait for all watchers.

        Returns: seconds until the answer, and until the last watcher's event.

        Raises:
            BenchFailed: a watcher received another event, or none.
        """
        self.received.clear()
        began = time.monotonic()
        revision, at = await self._write(_PREFIX + b"%d" % number)
        await self._await_messages(self._watchers)
        last = time.monotonic()
        self._verify(revision)
        return at - began, last - began

    def close(self) -> None:
        """Disconnect."""
        for connection in self._connections:
            connection.drop()

    def _take(self, connection: int, message: bytes, _: int) -> None:
        self.received.append((connection, message))
        self._changed.set()

    def _fail(self, end: CallResult) -> None:
        self._failure = self._failure or end.error
        self._changed.set()

    async def _write(self, key: bytes) -> tuple[int, float]:
        request = rpc.PutRequest(key=key, value=_VALUE).SerializeToString()
        async with asyncio.timeout(_PATIENCE_S):
            message, at = answer_of(await self._writer.request(PATHS["put"], request))
        return rpc.PutResponse.FromString(message).header.revision, at

    async def _connect(self, address: str) -> AsyncConnection:
        connection = AsyncConnection(*parse_endpoints([address]))
        await connection.connect()
        self._connections.append(connection)
        return connection

    async def _await_messages(self, messages: int) -> None:
        """Wait until the watchers have received this many messages."""
        try:
            async with asyncio.timeout(_PATIENCE_S):
                while len(self.received) < messages and not self._failure:
                    self._changed.clear()
                    await self._changed.wait()
        except TimeoutError as error:
            missing = messages - len(self.received)
            raise BenchFailed(f"{missing} of {messages} watchers received no event") from error
        if self._failure:
            raise BenchFailed(self._failure)

    def _verify(self, revision: int) -> None:
        seen = set()
        for connection, message in self.received:
            response = rpc.WatchResponse.FromString(message)
            if [event.kv.mod_revision for event in response.events] != [revision]:
                raise BenchFailed(
                    f"a watcher received an event other than revision {revision}: {response}"
                )
            seen.add((connection, response.watch_id))
        if len(seen) != len(self.received):
            raise BenchFailed(f"some watchers received revision {revision} twice")


async def measure_crowd(side: Side, watchers: int, connections: int, puts: int) -> Figures:
    """Measure puts without watchers, and then with all of them.

    Raises:
        BenchFailed: a watcher missed an event, or could not be created.
    """
    empty = Crowd()
    await empty.open(side.endpoints, 0, 0)
    unwatched = [(await empty.put(number))[0] for number in range(max(puts, 20))]
    empty.close()
    before = sum(side.memory_bytes())
    crowd = Crowd()
    try:
        await crowd.open(side.endpoints, connections, watchers)
        growth = sum(side.memory_bytes()) - before
        rounds = [await crowd.put(number) for number in range(puts)]
    finally:
        crowd.close()
    answers = sorted(answered for answered, _ in rounds)
    return Figures(
        unwatched_ms=percentile_ms(sorted(unwatched), 0.5),
        watched_ms=percentile_ms(answers, 0.5),
        watched_p99_ms=percentile_ms(answers, 0.99),
        delivered_ms=round(median(last for _, last in rounds) * 1e3, 3),
        growth_bytes=growth,
    )


def main(arguments: Sequence[str] | None = None) -> int:
    """Run the comparison from the command line, and return the exit code."""
    parser = argparse.ArgumentParser(prog="tests.bench.crowd", description=__doc__)
    parser.add_argument("--watchers", type=int, default=10_000)
    parser.add_argument("--connections", type=int, default=100)
    parser.add_argument("--puts", type=int, default=50)
    parser.add_argument("--json", action="store_true")
    options = parser.parse_args(arguments)
    gc.disable()
    figures = []
    try:
        for make in (ConclaveSide, EtcdSide):
            with make() as side, asyncio.Runner(loop_factory=uvloop.new_event_loop) as runner:
                crowd = measure_crowd(side, options.watchers, options.connections, options.puts)
                figures.append(runner.run(crowd))
    except (BenchFailed, OSError) as error:
        print(f"bench: {str(error) or 'timed out'}", file=sys.stderr)
        return 1
    crowd_title = f"put with {options.watchers} watchers"
    titles = (
        ("put without watchers, p50", "ms", "unwatched_ms"),
        (f"{crowd_title}, p50", "ms", "watched_ms"),
        (f"{crowd_title}, p99", "ms", "watched_p99_ms"),
        ("put to the last watcher's event, p50", "ms", "delivered_ms"),
        ("memory of all members for the watchers", "MiB", "growth_bytes"),
    )
    table = figure_rows(figures, titles)
    facts = {"schema": SCHEMA, "watchers": options.watchers} if options.json else None
    print(rendered(table, facts))
    return 0


if __name__ == "__main__":
    sys.exit(main())
