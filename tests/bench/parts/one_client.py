"""Measures how long a single client waits.

The client sends each request to the next member, as a Kubernetes API server does. So most writes
arrive at a follower. With watchers, each member has one, and the delay of an event is the time from
the answer of its write to the last of these watchers.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Sequence
from itertools import count, cycle
from typing import Final, Literal

import msgspec

from conclave.node.client.async_connection import AsyncConnection, CallResult
from conclave.node.proto import rpc
from conclave.tools.bench.endpoint import answer_of, parse_endpoints
from conclave.tools.bench.errors import BenchFailed
from conclave.tools.bench.kubernetes_load import UPDATES, create, update
from conclave.tools.bench.plan import PATHS, put_request
from conclave.tools.bench.report import percentile_ms

PATIENCE_S: Final = 30.0
VALUE_BYTES: Final = 256

Work = Literal["put", "transaction"]
"""A transaction creates or updates an object, on the condition that it has not changed."""


class Waits(msgspec.Struct, frozen=True):
    """The results of one run."""

    writes: int
    answer_ms: float
    """Median time from a request to its answer."""
    rate: float
    """Writes per second of waiting for answers."""
    event_ms: float
    """Median delay of the last event; 0 = it came before the answer, or there are no watchers."""


class Watchers:
    """One watcher at each member, for one write at a time."""

    def __init__(self) -> None:
        self._count = 0
        self._missing = 0
        """Messages that are due. Negative while events are ahead of the answer of their write."""
        self._seen_at = 0.0
        self._failure = ""
        self._changed = asyncio.Event()

    def add(self, member: AsyncConnection, prefix: bytes) -> None:
        """Create a watcher. Its "created" response counts as one message for `all_seen`."""
        self._count += 1
        request = rpc.WatchCreateRequest(key=prefix, range_end=prefix + b"\xff")
        stream = member.open_stream(PATHS["watch"], self._see, self._fail)
        if stream is not None:
            member.send(stream, rpc.WatchRequest(create_request=request).SerializeToString())

    async def all_seen(self) -> float:
        """Wait for one more message of each watcher. Returns the time of the last one.

        Raises:
            BenchFailed: the server has ended a watcher, or closed a connection.
        """
        self._missing += self._count
        while self._missing > 0 and not self._failure:
            self._changed.clear()
            await self._changed.wait()
        if self._failure:
            raise BenchFailed(self._failure)
        return self._seen_at

    def _see(self, _: bytes, at_ns: int) -> None:
        self._missing -= 1
        self._seen_at = at_ns / 1e9
        self._changed.set()

    def _fail(self, end: CallResult) -> None:
        self._failure = end.error
        self._changed.set()


def run_one_client(
    endpoints: Sequence[str], work: Work, seconds: float, prefix: bytes, *, watched: bool = False
) -> Waits:
    """Run `measure_one_client` in a new event loop."""
    import uvloop  # imported here, because only the load generator needs it

    with asyncio.Runner(loop_factory=uvloop.new_event_loop) as runner:
        return runner.run(measure_one_client(endpoints, work, seconds, prefix, watched=watched))


async def measure_one_client(
    endpoints: Sequence[str], work: Work, seconds: float, prefix: bytes, *, watched: bool = False
) -> Waits:
    """Write one key after the other for some time.

    Raises:
        BenchFailed: a request failed, or there was no answer.
    """
    members = [AsyncConnection(endpoint) for endpoint in parse_endpoints(endpoints)]
    watchers = Watchers()
    try:
        for member in members:
            await member.connect()
            if watched:
                watchers.add(member, prefix)
        async with asyncio.timeout(PATIENCE_S):
            await watchers.all_seen()
        return await _write(members, work, seconds, prefix, watchers)
    except (OSError, TimeoutError) as error:
        raise BenchFailed(f"no response: {str(error) or 'timed out'}") from error
    finally:
        for member in members:
            member.drop()


async def _write(
    members: list[AsyncConnection], work: Work, seconds: float, prefix: bytes, watchers: Watchers
) -> Waits:
    answers, events = [], []
    revision, turns = 0, cycle(members)
    until = time.monotonic() + seconds
    for number in count():
        put = put_request(prefix + b"%08d" % (number // (1 + UPDATES)), VALUE_BYTES)
        if work == "put":
            path, request = PATHS["put"], put.SerializeToString()
        else:
            first = number % (1 + UPDATES) == 0
            txn = create(put) if first else update(put, revision)
            path, request = PATHS["kubernetes"], txn.SerializeToString()
        if time.monotonic() > until and number >= len(members):
            break
        async with asyncio.timeout(PATIENCE_S):
            sent = time.monotonic()
            message, answered_at = answer_of(await next(turns).request(path, request))
            seen_at = await watchers.all_seen()
        answers.append(answered_at - sent)
        events.append(max(0.0, seen_at - answered_at))
        if work == "transaction":
            answer = rpc.TxnResponse.FromString(message)
            if not answer.succeeded:
                raise BenchFailed(
                    "a transaction's comparison failed: another client wrote to the benchmark's "
                    "keys"
                )
            revision = answer.header.revision
    return Waits(
        len(answers),
        percentile_ms(sorted(answers), 0.5),
        len(answers) / sum(answers),
        percentile_ms(sorted(events), 0.5),
    )
