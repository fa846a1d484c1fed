"""Compares how long clients wait after the death of a leader, with a real etcd.

    python -m tests.bench.leader_loss [--kills 20] [--nodes 3] [--json] [--etcd PATH]

Three clusters lose their leaders in turns: conclave with `--leader-loss fast`, conclave with
`--leader-loss etcd`, and a real etcd. The output has the distribution of the times from the kill to
the next committed write.
"""

from __future__ import annotations

import argparse
import json
import sys
from collections.abc import Mapping, Sequence
from contextlib import ExitStack
from statistics import median, quantiles
from typing import Final

from tests.bench.parts.side import NODES, ConclaveSide, EtcdSide, Side
from tests.support.etcd_cluster import newest_etcd

SCHEMA: Final = "conclave/leader-loss.v1"
FAST: Final = "conclave, fast"
LIKE_ETCD: Final = "conclave, etcd"
ETCD: Final = "a real etcd"


def sample(sides: Mapping[str, Side], kills: int) -> dict[str, list[float]]:
    """Kill the leader of each cluster in turn. Return the seconds until the next write."""
    times: dict[str, list[float]] = {title: [] for title in sides}
    with ExitStack() as running:
        for side in sides.values():
            running.enter_context(side)
        for _ in range(kills):
            for title, side in sides.items():
                times[title].append(side.fail_over())
                print(f"  {title:<16} {times[title][-1]:.2f} s", file=sys.stderr)
    return times


def table(times: Mapping[str, Sequence[float]]) -> list[str]:
    """Return one line for each cluster: the distribution, and its median beside a real etcd's."""
    lines = [
        f"{'killed leader to the next write':<32}"
        + "".join(f"{title:>8}" for title in ("min", "p25", "p50", "p75", "max", "ratio"))
    ]
    for title, found in times.items():
        low, middle, high = quantiles(found, method="inclusive")
        figures = (min(found), low, middle, high, max(found))
        ratio = middle / median(times[ETCD])
        lines.append(
            f"{title:<32}" + "".join(f"{one:>7.2f}s" for one in figures) + f"{ratio:>8.2f}"
        )
    return lines


def main(arguments: Sequence[str] | None = None) -> int:
    """Run the comparison from the command line, and return the exit code."""
    parser = argparse.ArgumentParser(
        prog="tests.bench.leader_loss",
        description=__doc__,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.add_argument("--kills", type=int, default=20, help="number of leader kills per cluster")
    parser.add_argument("--nodes", type=int, default=NODES, help="number of members per cluster")
    parser.add_argument(
        "--etcd", action="append", default=[], help="etcd binary, as in tests.bench.compare"
    )
    parser.add_argument("--json", action="store_true")
    chosen = parser.parse_args(arguments)
    binary, _ = newest_etcd(chosen.etcd)
    sides = {
        FAST: ConclaveSide(chosen.nodes, ["--leader-loss", "fast"]),
        LIKE_ETCD: ConclaveSide(chosen.nodes, ["--leader-loss", "etcd"]),
        ETCD: EtcdSide(nodes=chosen.nodes, binary=binary),
    }
    times = sample(sides, max(2, chosen.kills))
    if chosen.json:
        print(json.dumps({"schema": SCHEMA, "seconds": times}))
    else:
        print(*table(times), sep="\n")
    return 0


if __name__ == "__main__":
    sys.exit(main())
