"""Compares conclave with a real etcd under two load generators: etcd's `benchmark`, and our own.

    python -m tests.bench.load_generators BENCHMARK [--rounds 5] [--etcd PATH]

BENCHMARK is the program of the Go package go.etcd.io/etcd/v3/tools/benchmark. The generator shares
the CPUs with the members, so the output also has the CPU time that each of them needs per request.
"""

from __future__ import annotations

import argparse
import os
import re
import subprocess
from collections.abc import Callable
from functools import partial
from itertools import product
from statistics import median
from typing import NamedTuple

from conclave.tools.bench.etcd import newest_etcd
from conclave.tools.bench.load import measure
from conclave.tools.bench.plan import Plan, Workload
from conclave.tools.bench.side import ConclaveSide, EtcdSide, Side

COMMANDS: dict[Workload, list[str]] = {
    "range": ["range", "absent"],
    "range-serializable": ["range", "absent", "--consistency=s"],
    "put": ["put", "--val-size=256", "--key-space-size=1000"],
}


class Size(NamedTuple):
    clients: int
    connections: int
    requests: int


SIZES = (Size(1, 1, 2_000), Size(100, 10, 20_000), Size(100, 100, 20_000), Size(1000, 100, 30_000))
Generator = Callable[[Side, Workload, Size], float]
"""Sends a load, and returns the requests per second."""


class Result(NamedTuple):
    rate: float
    members_us: float
    """CPU time of all members for one request."""
    generator_us: float


def run_benchmark(program: str, side: Side, workload: Workload, size: Size) -> float:
    command = [
        program,
        *COMMANDS[workload],
        f"--endpoints={','.join(side.endpoints)}",
        f"--clients={size.clients}",
        f"--conns={size.connections}",
        f"--total={size.requests}",
    ]
    output = subprocess.run(command, capture_output=True, text=True, check=True, timeout=300).stdout
    assert "Error distribution" not in output, output
    return float(re.findall(r"Requests/sec:\s*([\d.]+)", output)[0])


def run_own(side: Side, workload: Workload, size: Size) -> float:
    plan = Plan(
        endpoints=side.endpoints,
        workload=workload,
        clients=size.clients,
        connections=size.connections,
        total=size.requests,
    )
    report = measure(plan)
    assert not report.errors, report
    return report.rate


def run_once(generate: Generator, side: Side, workload: Workload, size: Size) -> Result:
    def cpu_us() -> tuple[float, float]:
        return 1e6 * side.cost().cpu_s / size.requests, 1e6 * sum(os.times()[:4]) / size.requests

    before = cpu_us()
    rate = generate(side, workload, size)
    after = cpu_us()
    return Result(rate, after[0] - before[0], after[1] - before[1])


def summary(rounds: list[list[Result]]) -> str:
    """The ratio of the rates, and the medians of both sides."""
    ratios = [ours.rate / theirs.rate for ours, theirs in rounds]
    ours, theirs = (
        Result(*map(median, zip(*side, strict=True))) for side in zip(*rounds, strict=True)
    )
    pairs = zip(Result._fields, ours, theirs, strict=True)
    medians = "  ".join(f"{name} {one:,.0f} : {other:,.0f}" for name, one, other in pairs)
    return f"{median(ratios):.2f} ({min(ratios):.2f}–{max(ratios):.2f})  {medians}"


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("benchmark", help="the program `benchmark` of etcd")
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--etcd", action="append", default=[], help="etcd binary")
    chosen = parser.parse_args()
    generators = {"etcd's": partial(run_benchmark, chosen.benchmark), "own": run_own}
    print("work, clients/connections, generator: ratio of the rates, medians of conclave : etcd")
    with ConclaveSide() as ours, EtcdSide(binary=newest_etcd(chosen.etcd)[0]) as theirs:
        for workload, size, name in product(COMMANDS, SIZES, generators):
            rounds = [
                [run_once(generators[name], side, workload, size) for side in (ours, theirs)]
                for _ in range(chosen.rounds)
            ]
            title = f"{workload}, {size.clients}/{size.connections}, {name}:"
            print(f"{title:<40}{summary(rounds)}", flush=True)


if __name__ == "__main__":
    main()
