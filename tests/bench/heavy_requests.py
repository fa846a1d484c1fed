"""Compares two heavy loads with a real etcd, and what they do to another client.

    python -m tests.bench.heavy_requests [--rounds 3] [--json] [--etcd PATH]

    burst         100 puts at once to a key with 10,000 watchers, until each watcher has all events
    transaction   one nested transaction of 1.5 MB, with a put of a new key in each leaf

Each measurement has a new cluster of three members, and sends to its leader. Another client puts
and reads a key meanwhile. The run fails if conclave fails one of its requests, or has an election.
"""

from __future__ import annotations

import argparse
import asyncio
import sys
import time
from collections.abc import Awaitable, Callable, Sequence
from typing import Final, NamedTuple

import uvloop

from conclave.node.client.etcd_client import EtcdClient
from conclave.node.proto import rpc
from tests.bench.compare import Row, paired_row, rendered
from tests.bench.parts.side import ConclaveSide, EtcdSide, Side
from tests.sequences.stalls.client import KV, Client, LoadFailed, Watchers
from tests.support.etcd_cluster import newest_etcd
from tests.support.large_requests import field, nested_txn

SCHEMA: Final = "conclave/heavy-requests.v1"
WATCHERS: Final = 10_000
STREAMS: Final = 50
PUTS: Final = 100
TXN_BYTES: Final = 1_500_000
DEADLINE_S: Final = 300

Work = Callable[[], Awaitable[object]]
Prepare = Callable[[Client, Client], Awaitable[Work]]
"""Sets up a load with two clients, and returns the work that is timed."""


class Measured(NamedTuple):
    """One load on one cluster."""

    seconds: float
    failed: int
    """Requests that failed, of the load and of the other client."""
    elections: int


async def prepare_burst(writer: Client, reader: Client) -> Work:
    watchers = Watchers()
    for _ in range(STREAMS):
        watchers.open(reader, [rpc.WatchCreateRequest(key=b"k")] * (WATCHERS // STREAMS))
    await watchers.created.reach(WATCHERS)

    async def burst() -> None:
        await writer.burst(f"{KV}/Put", [rpc.PutRequest(key=b"k", value=b"x")] * PUTS)
        await watchers.events.reach(WATCHERS * PUTS)

    return burst


async def prepare_txn(writer: Client, _: Client) -> Work:
    txn = nested_txn(TXN_BYTES, lambda key: field(2, field(1, key)))
    return lambda: writer.call(f"{KV}/Txn", txn)


LOADS: Final[dict[str, Prepare]] = {
    "100 puts to 10,000 watchers": prepare_burst,
    "nested txn of 1.5 MB": prepare_txn,
}


async def time_beside_client(endpoint: str, prepare: Prepare) -> tuple[float, int]:
    """Return the seconds of the load, and the number of failed requests."""
    writer, reader, other = clients = [Client(endpoint) for _ in range(3)]
    for client in clients:
        await client.connection.connect()
    work = await prepare(writer, reader)
    failed, running = 0, True

    async def attempt(call: Awaitable[object]) -> None:
        nonlocal failed
        try:
            await call
        except LoadFailed as error:
            print(f"    {error}", file=sys.stderr)
            failed += 1

    async def keep_asking(method: str, request: rpc.PutRequest | rpc.RangeRequest) -> None:
        while running:
            await attempt(other.call(f"{KV}/{method}", request))
            await asyncio.sleep(0.02)

    async with asyncio.timeout(DEADLINE_S), asyncio.TaskGroup() as tasks:
        tasks.create_task(keep_asking("Put", rpc.PutRequest(key=b"other")))
        tasks.create_task(keep_asking("Range", rpc.RangeRequest(key=b"other")))
        began = time.perf_counter()
        await attempt(work())
        seconds, running = time.perf_counter() - began, False
    for client in clients:
        client.connection.drop()
    return seconds, failed


def measure(side: Side, prepare: Prepare) -> Measured:
    """Start the cluster, and run the load on its leader."""
    with side:
        statuses = {endpoint: status_of(endpoint) for endpoint in side.endpoints}
        leader = next(at for at, its in statuses.items() if its.leader == its.header.member_id)
        seconds, failed = uvloop.run(time_beside_client(leader, prepare))
        elections = status_of(leader).raftTerm - statuses[leader].raftTerm
    print(
        f"  {side.name:<9} {seconds:6.2f} s, {failed} failed requests, {elections} elections",
        file=sys.stderr,
    )
    return Measured(seconds, failed, elections)


def status_of(endpoint: str) -> rpc.StatusResponse:
    with EtcdClient([endpoint], timeout_s=DEADLINE_S) as client:
        return client.status()


def main(arguments: Sequence[str] | None = None) -> int:
    """Run the comparison from the command line, and return the exit code."""
    parser = argparse.ArgumentParser(
        prog="tests.bench.heavy_requests",
        description=__doc__,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--only", default="", help="run only loads whose title has this prefix")
    parser.add_argument(
        "--etcd", action="append", default=[], help="etcd binary, as in tests.bench.compare"
    )
    parser.add_argument("--json", action="store_true")
    chosen = parser.parse_args(arguments)
    binary, version = newest_etcd(chosen.etcd)
    rows: list[Row] = []
    disturbed = False
    for title, prepare in LOADS.items():
        if not title.startswith(chosen.only):
            continue
        pairs = []
        for _ in range(chosen.rounds):
            ours = measure(ConclaveSide(), prepare)
            theirs = measure(EtcdSide(binary=binary), prepare)
            pairs.append((ours.seconds, theirs.seconds))
            disturbed = disturbed or bool(ours.failed or ours.elections)
        rows.append(paired_row(title, "s", pairs))
    print(rendered(rows, {"schema": SCHEMA, "etcd": version} if chosen.json else None))
    if disturbed:
        print("bench: conclave failed a request, or had an election", file=sys.stderr)
    return int(disturbed)


if __name__ == "__main__":
    sys.exit(main())
