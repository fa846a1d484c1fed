"""Measures a store with many keys: memory, reads, and the restart of a member.

    python -m tests.bench.volume [--keys 1000000] [--value-bytes 100] [--json]

conclave and a real etcd are measured one after the other, with the same data. The measurement
reads ranges of a thousand keys from one member, then kills and restarts the last member. Memory is
measured before and after.
"""

from __future__ import annotations

import argparse
import sys
import time
from collections.abc import Callable, Iterable, Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from itertools import islice
from statistics import median
from typing import Final

import msgspec

from conclave.node.client.etcd_client import ClientError, EtcdClient
from conclave.node.proto import rpc
from conclave.tools.bench.errors import BenchFailed
from conclave.tools.bench.report import percentile_ms
from tests.bench.compare import figure_rows, rendered
from tests.bench.parts.side import ConclaveSide, EtcdSide, Side

SCHEMA: Final = "conclave/volume.v1"
PREFIX: Final = b"volume/"
KEY_BYTES: Final = 8
RANGE_KEYS: Final = 1_000
_TXN_KEYS: Final = 128
_WRITERS: Final = 4
_RANGES: Final = 100
_RESTARTS: Final = 3
_PATIENCE_S: Final = 60.0
_FIGURES: Final = (
    ("filled in", "s", "filled_s"),
    ("memory of a member", "MiB", "memory_bytes"),
    (f"range of {RANGE_KEYS} keys, p50", "ms", "range_ms"),
    (f"first {RANGE_KEYS} of all, counted, p50", "ms", "limited_ms"),
    ("killed member restarted to serving", "s", "restart_s"),
    ("memory of the restarted member", "MiB", "restarted_bytes"),
)
"""The rows of the output, for `figure_rows`."""


class Figures(msgspec.Struct, frozen=True, kw_only=True):
    """The results of one cluster."""

    filled_s: float
    memory_bytes: float
    """Of one member; the median of all."""
    range_ms: float
    """Median time of a linearizable range of `RANGE_KEYS` keys."""
    limited_ms: float
    """Median time of a range over the whole store with the same limit."""
    restart_s: float
    """From the start of a killed member to its first answer that names a leader."""
    restarted_bytes: float
    """Memory of the restarted member."""


def measure_volume(side: Side, keys: int, value_bytes: int) -> Figures:
    """Fill a cluster, and measure it.

    Raises:
        BenchFailed: a request failed, or a range had the wrong keys.
    """
    filled_s = fill(side, range(keys), value_bytes)
    memory = median(side.memory_bytes())
    with EtcdClient([side.endpoints[0]], timeout_s=_PATIENCE_S) as client:
        firsts = range(0, keys - RANGE_KEYS, max(1, (keys - RANGE_KEYS) // _RANGES))
        slices = [_timed(partial(_read, client, first, keys)) for first in firsts]
        wholes = [_timed(partial(_read, client, 0, keys, limited=True)) for _ in range(5)]
    restart_s = median(side.restart_member() for _ in range(_RESTARTS))
    return Figures(
        filled_s=round(filled_s, 2),
        memory_bytes=memory,
        range_ms=percentile_ms(sorted(slices), 0.5),
        limited_ms=percentile_ms(sorted(wholes), 0.5),
        restart_s=restart_s,
        restarted_bytes=side.memory_bytes()[-1],
    )


def key(number: int) -> bytes:
    """Return a key, in the order in which a Plan with `PREFIX` writes them."""
    return PREFIX + number.to_bytes(KEY_BYTES, "big")


def fill(side: Side, numbers: range, value_bytes: int) -> float:
    """Put keys, and return how many seconds it took."""
    began = time.perf_counter()
    shares = [numbers[writer::_WRITERS] for writer in range(_WRITERS)]
    with ThreadPoolExecutor(_WRITERS) as pool:
        for done in [pool.submit(_put, side, share, value_bytes) for share in shares]:
            done.result()
    return time.perf_counter() - began


def _put(side: Side, numbers: Iterable[int], value_bytes: int) -> None:
    value = bytes(value_bytes)
    with EtcdClient(side.endpoints, timeout_s=_PATIENCE_S) as client:
        rest = iter(numbers)
        while group := list(islice(rest, _TXN_KEYS)):
            puts = (rpc.PutRequest(key=key(number), value=value) for number in group)
            client.txn(rpc.TxnRequest(success=[rpc.RequestOp(request_put=put) for put in puts]))


def _read(client: EtcdClient, first: int, keys: int, *, limited: bool = False) -> None:
    end = key(keys if limited else first + RANGE_KEYS)
    limit = RANGE_KEYS if limited else 0
    answer = client.range(rpc.RangeRequest(key=key(first), range_end=end, limit=limit))
    counted = keys - first if limited else RANGE_KEYS
    if len(answer.kvs) != RANGE_KEYS or answer.count != counted or answer.more != limited:
        raise BenchFailed(f"a range from {first} returned {len(answer.kvs)} of {answer.count} keys")


def _timed(act: Callable[[], None]) -> float:
    began = time.perf_counter()
    act()
    return time.perf_counter() - began


def main(arguments: Sequence[str] | None = None) -> int:
    """Run the comparison from the command line, and return the exit code."""
    parser = argparse.ArgumentParser(prog="tests.bench.volume", description=__doc__)
    parser.add_argument("--keys", type=int, default=1_000_000)
    parser.add_argument("--value-bytes", type=int, default=100)
    parser.add_argument("--json", action="store_true")
    options = parser.parse_args(arguments)
    figures = []
    try:
        for make in (ConclaveSide, EtcdSide):
            with make() as side:
                figures.append(measure_volume(side, options.keys, options.value_bytes))
                print(f"  {side.name}: {figures[-1]}", file=sys.stderr)
    except (BenchFailed, ClientError) as error:
        print(f"bench: {error}", file=sys.stderr)
        return 1
    table = figure_rows(figures, _FIGURES)
    facts = {"schema": SCHEMA, "keys": options.keys} if options.json else None
    print(rendered(table, facts))
    return 0


if __name__ == "__main__":
    sys.exit(main())
