"""Sends the writes of a Kubernetes API server.

Each client creates an object, updates it four times and deletes it, as happens to a pod. Each write
is a transaction that succeeds only if the object still has the revision that the client knows.
"""

from __future__ import annotations

import asyncio
import time
from collections import Counter
from typing import Final

from conclave.node.client.async_connection import AsyncConnection
from conclave.node.proto import rpc
from conclave.tools.bench.endpoint import answer_of, endpoints_of_plan
from conclave.tools.bench.errors import BenchFailed
from conclave.tools.bench.plan import PATHS, Plan, keys_of, put_request
from conclave.tools.bench.report import Report, make_report

UPDATES: Final = 4
"""Of a pod: its node, its conditions, its addresses, and the time of its deletion."""

FOLDER: Final = b"pods/"
"""Keeps the objects apart from the keys of other workloads with the same prefix."""


def create(put: rpc.PutRequest) -> rpc.TxnRequest:
    """Put an object that must not exist."""
    return _write(put.key, 0, rpc.RequestOp(request_put=put))


def update(put: rpc.PutRequest, revision: int) -> rpc.TxnRequest:
    """Put an object that must have this revision; otherwise return it."""
    return _write(put.key, revision, rpc.RequestOp(request_put=put), _get(put.key))


def delete(key: bytes, revision: int) -> rpc.TxnRequest:
    """Delete an object that must have this revision; otherwise return it."""
    removal = rpc.RequestOp(request_delete_range=rpc.DeleteRangeRequest(key=key))
    return _write(key, revision, removal, _get(key))


def _write(
    key: bytes, revision: int, success: rpc.RequestOp, *failure: rpc.RequestOp
) -> rpc.TxnRequest:
    unchanged = rpc.Compare(key=key, target=rpc.Compare.MOD, mod_revision=revision)
    return rpc.TxnRequest(compare=[unchanged], success=[success], failure=failure)


def _get(key: bytes) -> rpc.RequestOp:
    return rpc.RequestOp(request_range=rpc.RangeRequest(key=key))


class Run:
    """State that all clients of a run share."""

    def __init__(self, plan: Plan) -> None:
        self.latencies: list[float] = []
        self.errors: Counter[str] = Counter()
        self.started = self.ended = time.perf_counter()
        self._plan = plan
        self._keys = keys_of(plan)
        self._left = plan.total or -1

    async def write_objects(self, connection: AsyncConnection) -> None:
        """Write one object after the other, as one client. An error ends the client."""
        try:
            while self._should_continue():
                key = self._plan.prefix + FOLDER + next(self._keys)
                put = put_request(key, self._plan.value_bytes)
                revision = await self._write(connection, create(put))
                for _ in range(UPDATES):
                    if self._should_continue():
                        revision = await self._write(connection, update(put, revision))
                await self._write(connection, delete(key, revision))
        except TimeoutError:
            self.errors["timed out"] += 1
        except BenchFailed as error:
            self.errors[str(error)] += 1

    def _should_continue(self) -> bool:
        duration = self._plan.duration_s
        return self._left != 0 and (not duration or time.perf_counter() - self.started < duration)

    async def _write(self, connection: AsyncConnection, request: rpc.TxnRequest) -> int:
        """Send a transaction, and return its revision. The deletions after the end of the run are
        not measured."""
        measured = self._should_continue()
        self._left -= measured
        sent = time.perf_counter()
        async with asyncio.timeout(self._plan.patience_s):
            result = await connection.request(PATHS["kubernetes"], request.SerializeToString())
        answer = rpc.TxnResponse.FromString(answer_of(result)[0])
        if not answer.succeeded:
            raise BenchFailed(
                "a transaction's comparison failed: its key is left over from an earlier run or "
                "was written by another client"
            )
        if measured:
            self.ended = time.perf_counter()
            self.latencies.append(self.ended - sent)
        return answer.header.revision


async def measure_kubernetes(plan: Plan) -> Report:
    """Run a plan with the workload "kubernetes".

    Raises:
        BenchFailed: the connections could not be opened.
    """
    endpoints = endpoints_of_plan(plan)
    connections: list[tuple[AsyncConnection, int]] = []
    try:
        async with asyncio.timeout(plan.patience_s):
            for number, share in enumerate(plan.shares):
                connection = AsyncConnection(endpoints[number % len(endpoints)])
                await connection.connect()
                connections.append((connection, share))
        run = Run(plan)
        await asyncio.gather(
            *(run.write_objects(one) for one, share in connections for _ in range(share))
        )
    except (OSError, TimeoutError) as error:
        raise BenchFailed(f"cannot connect: {str(error) or 'timed out'}") from error
    finally:
        for connection, _ in connections:
            connection.drop()
    return make_report(plan, run.latencies, run.errors, run.ended - run.started)
