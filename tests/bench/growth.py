"""Measures whether puts become slower when the store grows.

    python -m tests.bench.growth [--keys 10000 100000 1000000] [--rounds 3] [--seconds 3]
                                 [--json]

conclave and a real etcd are filled to each size. Then 100 clients put random existing keys,
alternating between the two clusters.
"""

from __future__ import annotations

import argparse
import sys
from collections.abc import Iterator, Sequence
from itertools import pairwise
from statistics import median
from typing import Final

from conclave.node.client.etcd_client import ClientError
from conclave.tools.bench.errors import BenchFailed
from conclave.tools.bench.load import measure
from conclave.tools.bench.plan import Plan
from tests.bench.compare import Row, rendered
from tests.bench.parts.side import ConclaveSide, EtcdSide, Side
from tests.bench.volume import KEY_BYTES, PREFIX, fill

SCHEMA: Final = "conclave/growth.v1"
SIZES: Final = (10_000, 100_000, 1_000_000)
CLIENTS: Final = 100
_QUOTA: Final = f"--quota-backend-bytes={16 << 30}"
"""Five million keys exceed etcd's default quota of 2 GB."""
_MIB: Final = 1 << 20


def grow(
    sides: tuple[Side, Side], sizes: Sequence[int], seconds: float, rounds: int, value_bytes: int
) -> Iterator[Row]:
    """Measure both clusters at each size, in ascending order; the first one is conclave.

    Raises:
        BenchFailed: a cluster refused writes.
    """
    for before, size in pairwise([0, *sizes]):
        for side in sides:
            took = fill(side, range(before, size), value_bytes)
            print(f"  {side.name:<9} has {size:,} keys after {took:.0f} s", file=sys.stderr)
        pairs = [
            [_put(side, size, seconds, value_bytes, seed) for side in sides]
            for seed in range(rounds)
        ]
        memory = [median(side.memory_bytes()) / _MIB for side in sides]
        for title, unit, column in (("put", "1/s", 0), ("put, p99", "ms", 1)):
            yield Row(
                title=f"{size:,} keys, {title}",
                unit=unit,
                conclave=median(ours[column] for ours, _ in pairs),
                etcd=median(theirs[column] for _, theirs in pairs),
                ratios=tuple(round(ours[column] / theirs[column], 3) for ours, theirs in pairs),
            )
        yield Row(title=f"{size:,} keys, memory", unit="MiB", conclave=memory[0], etcd=memory[1])


def _put(side: Side, size: int, seconds: float, value_bytes: int, seed: int) -> tuple[float, float]:
    """Return the rate, and the p99 latency in milliseconds."""
    report = measure(
        Plan(
            endpoints=side.endpoints,
            clients=CLIENTS,
            total=0,
            duration_s=seconds,
            key_bytes=KEY_BYTES,
            key_space=size,
            value_bytes=value_bytes,
            prefix=PREFIX,
            seed=seed,
        )
    )
    if report.errors:
        raise BenchFailed(f"{side.name} failed with {size} keys: {dict(report.errors)}")
    print(f"  {side.name:<9} {report.line()}", file=sys.stderr)
    return report.rate, report.p99_ms


def main(arguments: Sequence[str] | None = None) -> int:
    """Run the comparison from the command line, and return the exit code."""
    parser = argparse.ArgumentParser(
        prog="tests.bench.growth",
        description=__doc__,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.add_argument("--keys", type=int, nargs="+", default=SIZES, help="key counts, ascending")
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--seconds", type=float, default=3.0, help="duration of each measurement")
    parser.add_argument("--value-bytes", type=int, default=100)
    parser.add_argument("--json", action="store_true")
    options = parser.parse_args(arguments)
    try:
        with ConclaveSide(options=[_QUOTA]) as conclave, EtcdSide([_QUOTA]) as etcd:
            table = grow(
                (conclave, etcd),
                sorted(options.keys),
                options.seconds,
                options.rounds,
                options.value_bytes,
            )
            rows = list(table)
    except (BenchFailed, ClientError) as error:
        print(f"bench: {error}", file=sys.stderr)
        return 1
    print(rendered(rows, {"schema": SCHEMA, "rounds": options.rounds} if options.json else None))
    return 0


if __name__ == "__main__":
    sys.exit(main())
