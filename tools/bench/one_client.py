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

from conclave.node.proto import rpc
from conclave.tools.bench.endpoint import GrpcConnection, parse_endpoints
from conclave.tools.bench.errors import BenchFailed
from conclave.tools.bench.kubernetes_load import UPDATES, create, update
from conclave.tools.bench.plan import PATHS, put_request
from conclave.tools.bench.report import percentile_ms
from conclave.transport.grpc import CallEnded, ConnectionClosed, MessageReceived, UnaryReply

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


class Write:
    """The write in progress: its answer, and its events."""

    def __init__(self, watchers: int) -> None:
        self.answer: bytes | None = None
        self.answered_at = self.seen_at = 0.0
        self._events = watchers
        self._done: asyncio.Future[None] = asyncio.get_running_loop().create_future()

    async def wait(self) -> None:
        """Wait for the answer and all events.

        Raises:
            BenchFailed: the server refused the request, or closed a connection.
            TimeoutError: there is no answer.
        """
        async with asyncio.timeout(PATIENCE_S):
            await self._done

    def answered(self, answer: bytes, now: float) -> None:
        """Record the answer."""
        self.answer, self.answered_at = answer, now
        self._check()

    def seen(self, now: float) -> None:
        """Record the event at one watcher."""
        self._events -= 1
        self.seen_at = now
        self._check()

    def fail(self, reason: str) -> None:
        """End the wait with an error."""
        if not self._done.done():
            self._done.set_exception(BenchFailed(reason))

    def _check(self) -> None:
        if self.answer is not None and self._events <= 0 and not self._done.done():
            self._done.set_result(None)


class MemberConnection(GrpcConnection):
    """The client's connection to one member."""

    write: Write
    """The write in progress. Set it before a request is sent."""
    _watch = 0
    """The call with the watcher; 0 = none."""

    def watch(self, prefix: bytes) -> None:
        """Create a watcher, which answers once."""
        request = rpc.WatchCreateRequest(key=prefix, range_end=prefix + b"\xff")
        call_id = self._grpc.start(PATHS["watch"])
        self._grpc.send(call_id, rpc.WatchRequest(create_request=request).SerializeToString())
        self._watch = call_id
        self._flush()

    def request(self, path: str, request: bytes) -> None:
        """Send a request."""
        self._grpc.unary(path, request)
        self._flush()

    def data_received(self, data: bytes) -> None:
        """Handle answers and events."""
        now = time.perf_counter()
        for event in self._grpc.receive(data, now):
            match event:
                case MessageReceived(call_id, _) if call_id == self._watch:
                    self.write.seen(now)
                case UnaryReply(_, message) | MessageReceived(_, message):
                    self.write.answered(message, now)
                case CallEnded(_, status, text) if status:
                    self.write.fail(text)
                case ConnectionClosed():
                    self.write.fail("connection lost")
        self._flush()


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
    members: list[MemberConnection] = []
    try:
        write = Write(len(endpoints))
        for endpoint in parse_endpoints(endpoints):
            members.append(MemberConnection(endpoint))
            members[-1].write = write
            await endpoint.connect(members[-1])
        if watched:
            for member in members:
                member.watch(prefix)
            write.answered(b"", 0.0)
            await write.wait()
        return await _write(members, work, seconds, prefix, len(members) if watched else 0)
    except (OSError, TimeoutError) as error:
        raise BenchFailed(f"no answer: {error or 'timed out'}") from error
    finally:
        for member in members:
            member.close()


async def _write(
    members: list[MemberConnection], work: Work, seconds: float, prefix: bytes, watchers: int
) -> Waits:
    answers, events = [], []
    revision, turns = 0, cycle(members)
    until = time.perf_counter() + seconds
    for number in count():
        put = put_request(prefix + b"%08d" % (number // (1 + UPDATES)), VALUE_BYTES)
        if work == "put":
            path, request = PATHS["put"], put.SerializeToString()
        else:
            first = number % (1 + UPDATES) == 0
            txn = create(put) if first else update(put, revision)
            path, request = PATHS["kubernetes"], txn.SerializeToString()
        write = Write(watchers)
        for member in members:
            member.write = write
        sent = time.perf_counter()
        if sent > until and number >= len(members):
            break
        next(turns).request(path, request)
        await write.wait()
        answers.append(write.answered_at - sent)
        events.append(max(0.0, write.seen_at - write.answered_at))
        if work == "transaction":
            answer = rpc.TxnResponse.FromString(write.answer or b"")
            if not answer.succeeded:
                raise BenchFailed("an object was written by another client")
            revision = answer.header.revision
    return Waits(
        len(answers),
        percentile_ms(sorted(answers), 0.5),
        len(answers) / sum(answers),
        percentile_ms(sorted(events), 0.5),
    )
