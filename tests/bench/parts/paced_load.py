"""Sends requests at a fixed rate, however fast the responses come (open loop)."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Sequence
from typing import Final

from conclave.node.client.async_connection import AsyncConnection, CallResult, Endpoint
from conclave.node.proto import rpc
from conclave.tools.bench.endpoint import answer_of, parse_endpoints
from conclave.tools.bench.errors import BenchFailed
from conclave.tools.bench.plan import PATHS, Plan, Requests
from conclave.transport.grpc import Status

PATIENCE_S: Final = 30.0
TICK_S: Final = 0.002
WAITING_MAX: Final = 500
"""Puts without a response. At this number the load falls behind its rate."""
KEYS: Final = 1_000
PREFIX: Final = b"paced/"
PUTS_PER_SESSION: Final = 50
_GRANT: Final = "/etcdserverpb.Lease/LeaseGrant"


class Puts:
    """Puts to a fixed set of keys, over the members in turn."""

    def __init__(self, members: Sequence[AsyncConnection], requests: Requests) -> None:
        self.sent = self.done = 0
        self._members = members
        self._requests = requests
        self._failure = ""

    def send_up_to(self, total: int) -> None:
        """Send puts until `total` are sent, or too many wait.

        Raises:
            BenchFailed: an earlier put has failed.
        """
        if self._failure:
            raise BenchFailed(self._failure)
        while self.sent < min(total, self.done + WAITING_MAX) and not self._failure:
            member = self._members[self.sent % len(self._members)]
            member.call(PATHS["put"], self._requests.encode_next(), self._end)
            self.sent += 1

    def _end(self, result: CallResult) -> None:
        if result.status == Status.OK:
            self.done += 1
        else:
            self._failure = result.error


def run_paced(
    endpoints: Sequence[str], rate: float, seconds: float, *, sessions: bool = False
) -> float:
    """Send `rate` puts a second. Returns the rate of their responses.

    Args:
        sessions: add what services do besides: a watch of these puts, and short connections that
            renew a lease and create a watcher.

    Raises:
        BenchFailed: a request has failed, or there was no response.
    """
    import uvloop  # imported here, because only the load generator needs it

    with asyncio.Runner(loop_factory=uvloop.new_event_loop) as runner:
        try:
            return runner.run(_load(endpoints, rate, seconds, sessions=sessions))
        except (OSError, TimeoutError) as error:
            raise BenchFailed(f"no response: {str(error) or 'timed out'}") from error


async def _load(endpoints: Sequence[str], rate: float, seconds: float, *, sessions: bool) -> float:
    parsed = parse_endpoints(endpoints)
    members = [AsyncConnection(endpoint) for endpoint in parsed]
    plan = Plan(endpoints=tuple(endpoints), key_space=KEYS, prefix=PREFIX)
    puts, total = Puts(members, Requests(plan)), max(1, round(rate * seconds))
    try:
        async with asyncio.timeout(2 * seconds + PATIENCE_S):
            for member in members:
                await member.connect()
            if not sessions:
                return await _pace(puts, rate, total)
            reached, _ = await asyncio.gather(
                _pace(puts, rate, total), _sessions(members[0], parsed, puts, total)
            )
            return reached
    finally:
        for member in members:
            member.drop()


async def _pace(puts: Puts, rate: float, total: int) -> float:
    began = time.monotonic()
    while puts.done < total:
        puts.send_up_to(min(total, int((time.monotonic() - began) * rate)))
        await asyncio.sleep(TICK_S)
    return total / (time.monotonic() - began)


async def _sessions(
    lasting: AsyncConnection, endpoints: Sequence[Endpoint], puts: Puts, total: int
) -> None:
    grant = rpc.LeaseGrantRequest(TTL=int(PATIENCE_S)).SerializeToString()
    lease = rpc.LeaseGrantResponse.FromString(answer_of(await lasting.request(_GRANT, grant))[0]).ID
    keep_alive = rpc.LeaseKeepAliveRequest(ID=lease).SerializeToString()
    everything = rpc.WatchCreateRequest(key=PREFIX, range_end=PREFIX + b"\xff")
    watch = rpc.WatchRequest(create_request=everything).SerializeToString()
    await _open_stream(lasting, PATHS["watch"], watch)
    for number in range(total // PUTS_PER_SESSION):
        while puts.done < number * PUTS_PER_SESSION:
            await asyncio.sleep(TICK_S)
        short = AsyncConnection(endpoints[number % len(endpoints)])
        try:
            await short.connect()
            await _open_stream(short, PATHS["keep-alive"], keep_alive)
            await _open_stream(short, PATHS["watch"], watch)
        finally:
            short.drop()


async def _open_stream(connection: AsyncConnection, path: str, message: bytes) -> None:
    """Send one message on a new stream, and wait for the first response. The stream stays open."""
    ends, responded = list[CallResult](), asyncio.Event()

    def on_end(result: CallResult) -> None:
        ends.append(result)
        responded.set()

    stream = connection.open_stream(path, lambda _message, _at_ns: responded.set(), on_end)
    if stream is not None:
        connection.send(stream, message)
    await responded.wait()
    if ends:
        raise BenchFailed(f"{path}: {ends[0].error}")
