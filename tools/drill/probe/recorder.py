"""Sends the requests of a drill's probe, and writes one record to the history when each ends.

The recorder keeps only figures of the last seconds in memory, so a probe may run for days.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Callable
from functools import partial
from time import monotonic_ns
from typing import IO, Final, NamedTuple

from google.protobuf.message import DecodeError

from conclave.node.client.async_connection import CallResult, resolve
from conclave.percentile import percentile
from conclave.tools.check import HistoryWriter, Operation, Record
from conclave.tools.check.convert import message_of, outcome_of, response_of
from conclave.tools.check.history import (
    Compact,
    DeleteRange,
    LeaseGrant,
    LeaseKeepAlive,
    LeaseRevoke,
    LeaseTimeToLive,
    Outcome,
    Put,
    Range,
    Request,
    Response,
    Txn,
)
from conclave.tools.drill.probe.connection import ProbeConnection
from conclave.tools.drill.probe.message import Live
from conclave.tools.drill.report.document import FAILOVER

PATHS: Final[dict[type[Request], str]] = {
    Put: "/etcdserverpb.KV/Put",
    Range: "/etcdserverpb.KV/Range",
    DeleteRange: "/etcdserverpb.KV/DeleteRange",
    Txn: "/etcdserverpb.KV/Txn",
    Compact: "/etcdserverpb.KV/Compact",
    LeaseGrant: "/etcdserverpb.Lease/LeaseGrant",
    LeaseRevoke: "/etcdserverpb.Lease/LeaseRevoke",
    LeaseKeepAlive: "/etcdserverpb.Lease/LeaseKeepAlive",
    LeaseTimeToLive: "/etcdserverpb.Lease/LeaseTimeToLive",
}
LIVE_NS: Final = 2_000_000_000
"""Time span of the live figures."""
LIVE_MAX: Final = 50_000
SERVED: Final = 4
"""A client counts as served after this many successful writes in a row."""
Then = Callable[[Operation], None]


class Recorder:
    """Records the history of one run. The caller closes the file."""

    def __init__(self, file: IO[bytes]) -> None:
        self.write: Callable[[Record], None] = HistoryWriter(file).write
        self.open = 0
        """Operations without an answer so far."""
        self._next_id = 0
        self._recent = RecentFigures()

    def send(
        self,
        client: str,
        connection: ProbeConnection,
        request: Request,
        then: Then,
        intended_ns: int = 0,
    ) -> None:
        """Send a request. `then` receives the operation when it ends. `intended_ns` 0 = due now."""
        self._next_id += 1
        self.open += 1
        start_ns = monotonic_ns()
        sent = SentOperation(
            self._next_id, client, connection.endpoint, intended_ns or start_ns, start_ns
        )
        done = partial(self._answered, sent, request, then)
        connection.call(PATHS[type(request)], message_of(request).SerializeToString(), done)

    def refuse(
        self, client: str, connection: ProbeConnection, request: Request, intended_ns: int
    ) -> None:
        """Record an operation that could not be sent."""
        self._next_id += 1
        self.open += 1
        now_ns = monotonic_ns()
        sent = SentOperation(self._next_id, client, connection.endpoint, intended_ns, now_ns)
        answer = CallResult(None, "too many requests in flight", sent=False, at_ns=now_ns)
        self._answered(sent, request, lambda _: None, answer)

    async def request(
        self, client: str, connection: ProbeConnection, request: Request
    ) -> Operation:
        """Send a request, and return the operation when it has ended."""
        future: asyncio.Future[Operation] = asyncio.get_running_loop().create_future()
        self.send(client, connection, request, partial(resolve, future))
        return await future

    def live(self) -> Live:
        """Return the figures of the last seconds."""
        return self._recent.sum_up(monotonic_ns())

    def _answered(
        self, sent: SentOperation, request: Request, then: Then, answer: CallResult
    ) -> None:
        self.open -= 1
        outcome, response = _outcome_of(request, answer)
        operation = Operation(
            *sent, answer.at_ns, outcome, request, response, "" if response else answer.error
        )
        self.write(operation)
        self._recent.add(operation)
        then(operation)


class SentOperation(NamedTuple):
    """What is known when an operation is sent, in the order of the record's fields."""

    id: int
    client: str
    endpoint: str
    intended_ns: int
    start_ns: int


def _outcome_of(request: Request, answer: CallResult) -> tuple[Outcome, Response | None]:
    if answer.message is None:
        return ("unknown" if answer.sent and not _refused(answer) else "failed"), None
    try:
        return "ok", response_of(request, answer.message)
    except DecodeError:
        return "unknown", None


def _refused(answer: CallResult) -> bool:
    return outcome_of(answer.error) == "failed"


class RecentFigures:
    """Computes the live figures of a drill from the operations of the last seconds."""

    def __init__(self) -> None:
        self._ended: deque[tuple[int, int, bool, int]] = deque(maxlen=LIVE_MAX)
        """For each operation: end, latency (-1 = failed), whether it was a write, send delay."""
        self._failover_latencies_ns: deque[int | None] = deque([None], maxlen=SERVED)
        """Latencies of the last writes of the client that fails over; None = failed, or no write
        yet."""
        self._last_write_ns = self._last_ack_ns = monotonic_ns()

    def add(self, operation: Operation) -> None:
        """Add an operation that has ended."""
        intended_ns = operation.intended_ns
        end_ns = operation.end_ns or monotonic_ns()
        latency_ns = end_ns - intended_ns if operation.outcome == "ok" else -1
        writes = isinstance(operation.request, Put | DeleteRange | Txn)
        self._ended.append((end_ns, latency_ns, writes, operation.start_ns - intended_ns))
        if writes and operation.client == FAILOVER:
            self._failover_latencies_ns.append(
                end_ns - operation.start_ns if latency_ns >= 0 else None
            )
            self._last_write_ns = end_ns
            if latency_ns >= 0:
                self._last_ack_ns = end_ns

    def sum_up(self, now_ns: int) -> Live:
        """Return the figures, and drop older operations."""
        ended = self._ended
        while ended and ended[0][0] < now_ns - LIVE_NS:
            ended.popleft()
        late = sorted(late for *_, late in ended)
        acked = sum(latency >= 0 for _, latency, _, _ in ended)
        writes = [latency for _, latency, writes, _ in ended if writes and latency >= 0]
        return Live(
            acked_per_s=acked * 1e9 / LIVE_NS,
            write_p99_ms=percentile(sorted(writes), 0.99) / 1e6 if writes else None,
            failed_per_s=(len(ended) - acked) * 1e9 / LIVE_NS,
            late_p99_ms=percentile(late, 0.99) / 1e6 if late else 0.0,
            served_ms=None
            if None in self._failover_latencies_ns
            else max(filter(None, self._failover_latencies_ns)) / 1e6,
            silent_ms=(now_ns - self._last_write_ns) / 1e6,
            unavailable_ms=(now_ns - self._last_ack_ns) / 1e6,
        )
